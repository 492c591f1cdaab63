//! `ctl volume recover`: brings back data that was deleted, replaced or abandoned.

use proto::states::VolumeState;
use proto::v1;

use super::choice::{inventory, split};
use super::copy_progress;
use super::users::until_users_run;
use crate::args::VolumeChoice;
use crate::client::copies::CopyCall;
use crate::command::delete::agree;
use crate::command::set_aside::{is_deleted, lines};
use crate::exit::{Exit, Failure};
use crate::name::object;
use crate::output::table::one_line;
use crate::output::volumes::host;
use crate::session::Session;

pub(super) async fn run(session: &mut Session, choice: &VolumeChoice) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let (before, _) = inventory(&client, "", false).await?;
    let node =
        choice.node.as_deref().map(|name| object::node(name, &before)).transpose()?.and_then(|n| n.info.as_ref());
    let (project, name) = split(&choice.volume);
    let all = before.volumes.iter().filter_map(|volume| Some((volume, volume.set_aside.as_ref()?)));
    let all = Vec::from_iter(all.filter(|(volume, _)| {
        node.is_none_or(|node| node.id == volume.node) && project.is_none_or(|project| project == volume.project)
    }));
    let versions = all.iter().filter(|(volume, data)| volume.docker_name == name || split(&data.was).1 == name);
    let versions = Vec::from_iter(versions);
    // Only a deleted volume goes by its former name. Otherwise repeating a recovery would undo it.
    let is_exact = |volume: &v1::Volume| volume.name == name && (node.is_some() || volume.docker_name == name);
    let mut found = Vec::from_iter(all.iter().filter(|(volume, _)| is_exact(volume)));
    if found.is_empty() {
        found.extend(versions.iter().filter(|(volume, _)| is_deleted(volume)));
    }
    let &[&(volume, data)] = &found[..] else {
        if versions.is_empty() {
            let failure = Failure::refused(format!("no data of `{}` is listed as set aside", choice.volume));
            return Err(failure.hint(format!(
                "`{} volume list` shows whether it is back already. Only an admin sees all deleted volumes, and can \
                 recover them",
                session.ctl()
            )));
        }
        let (sized, _) = inventory(&client, "", true).await?;
        let is_version = |v: &&v1::Volume| {
            versions.iter().any(|(one, _)| (&one.node, &one.docker_name) == (&v.node, &v.docker_name))
        };
        let failure = Failure::refused(format!("choose a version of `{}` by its command", choice.volume));
        return Err(failure.lines(lines(session, &sized, sized.volumes.iter().filter(is_version))));
    };
    let question = format!(
        "Bring back the {} data of {} on {}? Services that use the volume are stopped meanwhile, and their present \
         data is set aside.",
        data.kind,
        one_line(&data.was),
        host(&before, volume)
    );
    agree(session, choice.yes, &question)?;
    let (project, docker_name, node) = (volume.project.clone(), volume.docker_name.clone(), volume.node.clone());
    let request = v1::RecoverVolumeRequest { project: project.clone(), docker_name, node };
    copy_progress::follow(session, &client, CopyCall::Recover(request)).await?;
    let now = client.snapshot(&project, 0).await?;
    if now.projects.iter().all(|known| known.name != project) {
        let is_current = now.volumes.iter().any(|volume| volume.state() != Some(VolumeState::Abandoned));
        let next = format!("apply the Compose file of {project} to start its services on this data");
        session.terminal.notes(is_current.then_some(next));
        return Ok(Exit::Done);
    }
    let is_new =
        |new: &&v1::Volume| before.volumes.iter().all(|old| (&old.name, &old.content) != (&new.name, &new.content));
    let keys = Vec::from_iter(now.volumes.iter().filter(is_new).map(|volume| volume.name.clone()));
    until_users_run(session, &client, &before, &project, &keys).await
}
