//! `ctl backup restore`: shows the snapshots that `choice` has chosen, asks, and has the cluster restore one after the other.

use proto::command;
use proto::v1::{self, BackupProvenance, BackupSnapshot};

use super::choice::{choose, live_volume};
use super::list::{origin, short_id, table};
use crate::args::BackupRestoreArgs;
use crate::client::copies::CopyCall;
use crate::command::delete::agree;
use crate::command::volume::copy_progress::{follow, warn};
use crate::command::volume::{ready_node, until_users_run};
use crate::exit::{Exit, Failure};
use crate::output::size::with_unit;
use crate::session::Session;

/// A snapshot that is so many times smaller than the one before may be of a volume that had lost its data.
const SUSPICIOUS_SHRINKAGE: u64 = 2;

pub(super) async fn run(session: &mut Session, args: &BackupRestoreArgs) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let before = client.snapshot("", 0).await?;
    let to_node = args.to.as_deref().map(|name| ready_node(name, &before)).transpose()?.unwrap_or_default().id;
    let snapshot = args.snapshot.clone().unwrap_or_default();
    let listed = client
        .backups(v1::ListBackupsRequest { snapshot, ..args.subject.list_request(args.target.as_deref()) })
        .await?;
    let chosen = choose(session, args, &listed, &before)?;
    let (project, keys) = destination(args, &chosen)?;
    session.terminal.say(table(&chosen, false).render(None).trim_end());
    let doubts = Vec::from_iter(chosen.iter().flat_map(empty_starts));
    if !doubts.is_empty() && args.snapshot.is_none() {
        let failure = Failure::refused("the newest backup might not contain your data; nothing was changed");
        return Err(failure.lines(doubts).hint("choose a snapshot with --snapshot"));
    }
    doubts.iter().for_each(|doubt| warn(session, doubt));
    for warning in chosen.iter().flat_map(|one| warnings(one, &listed.backups, args.snapshot.is_none())) {
        warn(session, &warning);
    }
    for warning in chosen.iter().filter(|_| args.rename.is_none()).flat_map(|one| other_data(one, args, &before)) {
        warn(session, &warning);
    }
    let names = Vec::from_iter(keys.iter().map(|key| format!("{project}/{key}"))).join(", ");
    agree(
        session,
        args.yes,
        &format!(
            "Restore into {names}? Containers are stopped during the restore, and the replaced data is kept in \
             separate volumes."
        ),
    )?;
    let rename = args.rename.clone().unwrap_or_default();
    for (index, one) in chosen.iter().enumerate() {
        let request = v1::RestoreBackupRequest {
            project: one.project.clone(),
            target: one.target.clone(),
            snapshot: one.id.clone(),
            volumes: one.volumes.keys().cloned().collect(),
            to_node: to_node.clone(),
            as_project: rename.project.clone(),
            as_volume: rename.volume.clone(),
        };
        let restored = follow(session, &client, CopyCall::Restore(request)).await;
        let later = chosen[index + 1..].iter().flat_map(|later| later.volumes.keys());
        restored.map_err(|failure| failure.lines(later.map(|key| format!("{project}/{key} was not restored"))))?;
    }
    if args.snapshot.is_some() && args.rename.is_none() && chosen.iter().any(|one| is_superseded(one, &before)) {
        let save = command!("{} backup run {}", session.ctl(), project);
        warn(
            session,
            &format!(
                "the newest snapshot still has the data that you replaced, and a restore without --snapshot would bring \
                 that back. To keep the restored data, run `{save}`"
            ),
        );
    }
    if !before.projects.iter().any(|known| known.name == project) {
        session
            .terminal
            .say(&format!("next: run `{} apply` to start project {project} with the restored data", session.ctl()));
        return Ok(Exit::Done);
    }
    until_users_run(session, &client, &before, &project, &keys).await
}

/// The project and the keys of the volumes that are written.
fn destination(args: &BackupRestoreArgs, chosen: &[BackupSnapshot]) -> Result<(String, Vec<String>), Failure> {
    let keys = Vec::from_iter(chosen.iter().flat_map(|one| one.volumes.keys().cloned()));
    let project = &args.subject.project;
    let Some(new) = &args.rename else { return Ok((project.clone(), keys)) };
    if keys.len() > 1 {
        let failure = Failure::usage(format!("--as works with only one volume, but {project} has {}", keys.join(", ")));
        return Err(failure.hint(format!("specify one volume, such as {project}/{}", keys[0])));
    }
    Ok((if new.project.is_empty() { project } else { &new.project }.clone(), vec![new.volume.clone()]))
}

/// Whether the cluster has backed up one of its volumes since. Another cluster's data is saved at once anyway.
fn is_superseded(chosen: &BackupSnapshot, cluster: &v1::Snapshot) -> bool {
    let mut backups = chosen.volumes.keys().filter_map(|key| live_volume(cluster, chosen, key)?.backup.as_ref());
    chosen.provenance() != BackupProvenance::Foreign && backups.any(|last| last.taken_at_unix_ms() > chosen.at_unix_ms)
}

fn empty_starts(chosen: &BackupSnapshot) -> Vec<String> {
    let (id, project) = (short_id(chosen), &chosen.project);
    let taken = chosen.before_empty_start.iter().filter(|(key, _)| chosen.volumes.contains_key(*key));
    let sentence = |(key, before)| {
        format!(
            "snapshot {id} was taken after volume {project}/{key} was replaced by an empty one; {before} is the \
             last snapshot from before the replacement"
        )
    };
    taken.map(sentence).collect()
}

/// Warns if a snapshot does not continue the data that its volumes have in this cluster.
fn other_data(chosen: &BackupSnapshot, args: &BackupRestoreArgs, cluster: &v1::Snapshot) -> Vec<String> {
    let (id, project) = (short_id(chosen), &chosen.project);
    let present = chosen.volumes.keys().filter_map(|key| Some((key, live_volume(cluster, chosen, key)?)));
    let present = Vec::from_iter(present);
    if chosen.provenance() == BackupProvenance::Foreign && !present.is_empty() {
        return vec![format!("snapshot {id} was taken by another cluster, {}", origin(chosen))];
    }
    // An inherited snapshot may be newer than all that this cluster knows.
    let is_replaced = |(key, volume): &(&String, &v1::Volume)| {
        let is_unasked = args.snapshot.is_none() && chosen.provenance() == BackupProvenance::Own;
        is_unasked && chosen.contents.get(*key).is_some_and(|content| *content != volume.content)
    };
    let sentence = |(key, _)| {
        format!(
            "snapshot {id} was taken before the data of {project}/{key} was last replaced, by a restore, a promotion or \
             `ctl volume use`"
        )
    };
    present.into_iter().filter(is_replaced).map(sentence).collect()
}

fn warnings(chosen: &BackupSnapshot, all: &[BackupSnapshot], is_newest: bool) -> Vec<String> {
    let (id, mut warnings) = (short_id(chosen), Vec::new());
    let is_taken = |key: &str| chosen.volumes.contains_key(key);
    let whole = all.iter().find(|other| other.id == chosen.id).unwrap_or(chosen);
    let left = Vec::from_iter(whole.volumes.keys().map(String::as_str).filter(|key| !is_taken(key))).join("`, `");
    if !left.is_empty() {
        warnings.push(format!(
            "only part of snapshot {id} is restored. The current data in `{left}` stays as it is, and may not \
             match the restored data"
        ));
    }
    let is_related = |b: &&BackupSnapshot| b.provenance() != BackupProvenance::Foreign || origin(b) == origin(chosen);
    let earlier = all
        .iter()
        .filter(is_related)
        .filter(|b| b.at_unix_ms < chosen.at_unix_ms && b.volumes.keys().any(|key| is_taken(key)));
    if let Some(before) = earlier.max_by_key(|b| b.at_unix_ms)
        && is_newest
        && chosen.bytes < before.bytes / SUSPICIOUS_SHRINKAGE
    {
        let (now, then, other) = (with_unit(chosen.bytes), with_unit(before.bytes), short_id(before));
        warnings.push(format!(
            "snapshot {id} ({now}) is much smaller than the previous snapshot ({then}); to restore the previous \
             snapshot, use `{}`",
            command!("--snapshot {}", other)
        ));
    }
    warnings
}
