//! `ctl volume use`, `abandon`, `remove`, `share` and `allow-writer`: an operator's decisions about data.

use std::time::{Duration, Instant};

use proto::inventory::is_path;
use proto::states::VolumeState;
use proto::v1::{self, VolumeAction};

use super::choice::{ChosenVolume, choose, copies, inventory, project_of, say_still_awaited, split};
use super::users::warn_of_migrations;
use crate::args::{VolumeChoice, VolumeRemoveArgs, VolumeUseArgs};
use crate::command::delete::confirm;
use crate::command::set_aside::{deleted_names, say_deleted};
use crate::exit::{Exit, Failure};
use crate::name::object;
use crate::output::volumes::{describe_copy, host, size};
use crate::session::Session;

const REMOVED_WITHIN: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(100);

fn agrees(session: &mut Session, choice: &VolumeChoice, effect: &str) -> Result<bool, Failure> {
    Ok(choice.yes || confirm(session, &format!("{effect}. Continue?"), "nothing was changed")?)
}

pub(super) async fn abandon(session: &mut Session, choice: &VolumeChoice) -> Result<Exit, Failure> {
    let ChosenVolume { client, volume, title } = choose(session, choice, true).await?;
    let effect = format!(
        "{title}: the services that use this volume will start on another node without its data, \
             and will stay there even if the original node returns"
    );
    if !agrees(session, choice, &effect)? {
        return Ok(Exit::Refused);
    }
    client.change_volume(&volume, VolumeAction::Abandon, "").await?;
    session.terminal.line(&effect)?;
    if let Ok(snapshot) = client.snapshot("", 0).await {
        say_still_awaited(session, &snapshot, &volume);
    }
    warn_of_migrations(session, &client, &volume.project).await;
    Ok(Exit::Done)
}

pub(super) async fn use_copy(session: &mut Session, args: &VolumeUseArgs) -> Result<Exit, Failure> {
    let typed = &args.choice.volume;
    let client = session.client().await?;
    let (snapshot, _) = inventory(&client, "", false).await?;
    // With a node, there need not be a copy to choose from.
    let (volume, title) = match &args.choice.node {
        Some(node) => {
            let info = object::node(node, &snapshot)?.info.clone().unwrap_or_default();
            let (project, name) = (project_of(typed, &copies(&snapshot, typed))?.to_owned(), split(typed).1.to_owned());
            (v1::Volume { project, name, node: info.id, ..Default::default() }, format!("{typed} on {}", info.hostname))
        }
        None => choose(session, &args.choice, true).await.map(|chosen| (chosen.volume, chosen.title))?,
    };
    let (action, effect) = match args.empty {
        true => (
            VolumeAction::UseEmpty,
            format!("{title}: the services that use this volume will start on that node with an empty volume"),
        ),
        false => (
            VolumeAction::Use,
            format!(
                "{title}: the services that use this volume will run on this copy; \
                 other copies are kept but not used"
            ),
        ),
    };
    session.terminal.notes(outdated_note(&snapshot, typed, &volume.node).filter(|_| !args.empty));
    session.terminal.notes(companions_note(&snapshot, typed, &volume.node).filter(|_| !args.empty));
    if !agrees(session, &args.choice, &effect)? {
        return Ok(Exit::Refused);
    }
    client.change_volume(&volume, action, "").await?;
    session.terminal.line(&effect)?;
    warn_of_migrations(session, &client, &volume.project).await;
    Ok(Exit::Done)
}

/// The volumes of a service are from one moment, so the servers apply the choice of a reverted one to all of them.
fn companions_note(snapshot: &v1::Snapshot, typed: &str, node: &str) -> Option<String> {
    let is_reverted = |volume: &&v1::Volume| volume.node == node && volume.state() == Some(VolumeState::Reverted);
    let copies = copies(snapshot, typed);
    let chosen = copies.iter().copied().find(is_reverted)?;
    let others = snapshot.volumes.iter().filter(is_reverted).filter(|other| {
        other.docker_name != chosen.docker_name && other.services.iter().any(|user| chosen.services.contains(user))
    });
    let names = Vec::from_iter(others.map(proto::copies::title));
    (!names.is_empty())
        .then(|| format!("this also keeps the reverted data of {}, which the same services use", names.join(", ")))
}

/// A copy that a move or a restore has left behind looks complete, but it lacks what was written since.
fn outdated_note(snapshot: &v1::Snapshot, typed: &str, node: &str) -> Option<String> {
    let copies = copies(snapshot, typed);
    let old = copies.iter().find(|copy| copy.node == node && copy.state() == Some(VolumeState::Abandoned))?;
    let current = copies.iter().find(|copy| matches!(copy.state(), Some(VolumeState::InUse | VolumeState::Idle)))?;
    Some(format!(
        "the copy on {} was abandoned earlier. Unless you have updated it, it lacks the data that was since written \
         on {}",
        host(snapshot, old),
        host(snapshot, current)
    ))
}

pub(super) async fn remove(session: &mut Session, args: &VolumeRemoveArgs) -> Result<Exit, Failure> {
    let ChosenVolume { client, volume, title } = choose(session, &args.choice, false).await?;
    // Other commands take `shop/data` for `shop_data`, even if that key is gone. A removal does not guess.
    if ![&volume.name, &volume.docker_name].iter().any(|name| *name == split(&args.choice.volume).1) {
        let failure = Failure::refused(format!("there is no volume `{}`", args.choice.volume));
        return Err(failure.hint(format!("did you mean {title}? `ctl volume list` shows what it contains")));
    }
    let is_it = |other: &&v1::Volume| (&other.node, &other.docker_name) == (&volume.node, &volume.docker_name);
    let is_purge = volume.state() == Some(VolumeState::Deleted);
    if !args.choice.yes && session.terminal.can_ask {
        let (snapshot, _) = inventory(&client, &volume.project, true).await?;
        let same_name = snapshot.volumes.iter().filter(|other| other.docker_name == volume.docker_name);
        let others =
            Vec::from_iter(same_name.filter(|other| !is_it(other)).map(|other| describe_copy(&snapshot, other)));
        let others = if others.is_empty() {
            "it is the only copy".to_owned()
        } else {
            format!("there is also {}", others.join(", "))
        };
        let holds = snapshot.volumes.iter().find(is_it).map(size).unwrap_or_default();
        let effect = match is_path(&volume.docker_name) {
            true => format!("{title}: the cluster will stop tracking this host path; its files are kept"),
            false if is_purge => format!("{title}: this deleted volume will be destroyed for good (size: {holds})"),
            false => format!("{title}: this volume will be deleted with all its data (size: {holds}); {others}"),
        };
        if !agrees(session, &args.choice, &effect)? {
            return Ok(Exit::Refused);
        }
    }
    let earlier = deleted_names(&client, &volume.project).await?;
    client
        .change_volume(&volume, if args.force { VolumeAction::ForceRemove } else { VolumeAction::Remove }, "")
        .await?;
    let end = Instant::now() + REMOVED_WITHIN;
    loop {
        let records = match is_purge {
            true => client.volumes(&volume.project, false).await?.unwrap_or_default().volumes,
            false => client.snapshot(&volume.project, 0).await?.volumes,
        };
        let mut own = records
            .iter()
            .filter(is_it)
            .filter(|v| v.name.trim_start_matches('@') == volume.name.trim_start_matches('@'));
        match own.next().map(v1::Volume::state) {
            None => break,
            Some(Some(VolumeState::Removing)) if Instant::now() < end => tokio::time::sleep(LOOK_EVERY).await,
            Some(Some(VolumeState::Removing)) => {
                return Err(Failure::new(Exit::TimedOut, format!("{title} is still being removed"))
                    .hint("see `ctl volume list`"));
            }
            Some(_) => {
                return Err(Failure::refused(format!(
                    "{title} was not removed, because a container mounts it; find the container with `ctl \
                     volume list`, remove it, and try again. If there is none, the agent's log says why it cannot be set aside"
                )));
            }
        }
    }
    let (snapshot, _) = inventory(&client, "", false).await?;
    let stays = is_path(&volume.docker_name) || snapshot.volumes.iter().any(|other| is_it(&other));
    session.terminal.line(&format!(
        "{title} is {}",
        match (stays, is_purge) {
            (true, _) => "no longer tracked by the cluster; its files are kept",
            (false, true) => "removed for good",
            (false, false) => "removed",
        }
    ))?;
    if !stays && !is_purge {
        say_deleted(session, &client, &[&volume], &earlier).await?;
    }
    Ok(Exit::Done)
}

pub(super) async fn grant(
    session: &mut Session,
    typed: &str,
    action: VolumeAction,
    grantee: &str,
) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let (snapshot, _) = inventory(&client, "", false).await?;
    let (project, name) = (project_of(typed, &copies(&snapshot, typed))?.to_owned(), split(typed).1.to_owned());
    let request = v1::ChangeVolumeRequest {
        project,
        name,
        action: action.into(),
        grantee: grantee.to_owned(),
        ..Default::default()
    };
    client.call(request).await?;
    session.terminal.line(&match action {
        VolumeAction::Share => format!("project {grantee} may mount {typed}"),
        VolumeAction::Unshare => format!("project {grantee} may no longer mount {typed}"),
        VolumeAction::AllowWriter => {
            format!("the container `{grantee}` may write to {typed} while tasks use the volume")
        }
        _ => format!("the container `{grantee}` may no longer write to {typed} while tasks use the volume"),
    })?;
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_choice_of_a_reverted_volume_names_the_others_of_its_service() {
        let volume = |name: &str, user: &str| v1::Volume {
            project: "p".to_owned(),
            name: name.to_owned(),
            docker_name: format!("p_{name}"),
            node: "n".to_owned(),
            state: VolumeState::Reverted.to_string(),
            services: vec![user.to_owned()],
            ..Default::default()
        };
        let volumes = vec![volume("a", "p/db"), volume("b", "p/db"), volume("c", "p/web")];
        let snapshot = v1::Snapshot { volumes, ..Default::default() };
        assert!(companions_note(&snapshot, "p/a", "n").is_some_and(|note| note.contains("data of p/b, which")));
        assert_eq!(companions_note(&snapshot, "p/c", "n"), None);
    }
}
