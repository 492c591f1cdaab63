//! Which snapshots `ctl backup restore` takes: for each volume the newest one of the cluster itself, else of a cluster
//! that it was restored from, else of one other cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto::command;
use proto::states::VolumeState;
use proto::v1::{self, BackupProvenance, BackupSnapshot};

use super::list::origin;
use crate::args::BackupRestoreArgs;
use crate::command::volume::is_lost;
use crate::exit::Failure;
use crate::session::Session;
use crate::time::ago;

/// The snapshots to restore, each with only the volumes that are taken from it.
pub(super) fn choose(
    session: &mut Session,
    args: &BackupRestoreArgs,
    listed: &v1::ListBackupsResponse,
    cluster: &v1::Snapshot,
) -> Result<Vec<BackupSnapshot>, Failure> {
    let mut found = candidates(args, listed)?;
    if args.snapshot.is_some() {
        return Ok(newest_of_each(found, None));
    }
    if args.from.is_none() {
        doubt_inherited(&mut found);
        prefer_own(&mut found);
    }
    prefer_same_name(&mut found, cluster);
    if args.subject.volume.is_empty() {
        let has_own = args.from.is_none() && found.iter().any(|backup| !is_foreign(backup));
        let notes = leave_alone(session, &mut found, cluster, has_own);
        session.terminal.notes(notes);
    }
    if let Some(chosen) = ask_for_origin(session, &found, cluster.at_unix_ms)? {
        let (before, wanted) = (keys(&found), with_predecessors(&found, &chosen));
        found.retain(|backup| !is_foreign(backup) || wanted.contains(origin(backup)));
        let project = &args.subject.project;
        let note = |key| format!("{project}/{key} is not restored: cluster {chosen} has no snapshot of it");
        session.terminal.notes(before.difference(&keys(&found)).map(note));
    }
    match newest_of_each(found, args.from.as_deref()) {
        chosen if chosen.is_empty() => Err(Failure::refused(format!("no volume of {} was restored", args.subject))),
        chosen => Ok(chosen),
    }
}

fn candidates(args: &BackupRestoreArgs, listed: &v1::ListBackupsResponse) -> Result<Vec<BackupSnapshot>, Failure> {
    let (subject, prefix) = (&args.subject, args.snapshot.as_deref().unwrap_or_default());
    if prefix.is_empty() && !listed.problems.is_empty() {
        let failure = Failure::refused("cannot determine the newest backup, because a backup target could not be read");
        return Err(failure
            .lines(listed.problems.clone())
            .hint("fix the backup target, or choose a backup with --target or --snapshot"));
    }
    let origins = args.from.as_ref().map(|from| with_predecessors(&listed.backups, from));
    let mut found = listed.backups.clone();
    found.retain_mut(|backup| {
        backup.volumes.retain(|key, _| subject.volume.is_empty() || subject.volume == *key);
        let is_of_origin = origins.as_ref().is_none_or(|origins| origins.contains(origin(backup)));
        subject.is_in(backup) && !backup.volumes.is_empty() && backup.id.starts_with(prefix) && is_of_origin
    });
    if !prefix.is_empty() && found.iter().any(|backup| backup.id != found[0].id) {
        let failure = Failure::refused(format!("the ids of several snapshots begin with `{prefix}`"));
        return Err(failure
            .lines(found.into_iter().map(|backup| backup.id))
            .hint("specify more characters of the snapshot id"));
    }
    if found.is_empty() {
        let what = if prefix.is_empty() { "backup".to_owned() } else { format!("snapshot `{prefix}`") };
        let from = args.from.as_ref().map(|from| format!(" from cluster `{from}`")).unwrap_or_default();
        let failure = Failure::refused(format!("there is no {what} of {subject}{from}")).lines(listed.problems.clone());
        return Err(failure.hint("see `ctl backup list -o wide` and `ctl backup target list`"));
    }
    Ok(found)
}

fn is_foreign(backup: &BackupSnapshot) -> bool {
    backup.provenance() == BackupProvenance::Foreign
}

fn keys(found: &[BackupSnapshot]) -> BTreeSet<String> {
    found.iter().flat_map(|backup| backup.volumes.keys().cloned()).collect()
}

/// An origin, and those that it has replaced for good.
fn with_predecessors(all: &[BackupSnapshot], chosen: &str) -> BTreeSet<String> {
    let its = all.iter().filter(|backup| origin(backup) == chosen);
    its.flat_map(|backup| backup.succeeds.clone()).chain([chosen.to_owned()]).collect()
}

/// A cluster with the same id and newer snapshots may be a rehearsal, or the original after a recovery that this State
/// does not know. Then the inherited snapshots are only one of the choices.
fn doubt_inherited(found: &mut [BackupSnapshot]) {
    let mut best = BTreeMap::new();
    for backup in found.iter().filter(|backup| !is_foreign(backup)) {
        let rank = (backup.provenance() == BackupProvenance::Own, backup.at_unix_ms, &backup.cluster);
        for key in backup.volumes.keys() {
            let known = best.entry(key).or_insert(rank);
            *known = rank.max(*known);
        }
    }
    let is_rival = |other: &BackupSnapshot| {
        let mut ranks = other.volumes.keys().filter_map(|key| best.get(key));
        ranks.any(|(is_own, at, cluster)| !is_own && *at < other.at_unix_ms && **cluster == other.cluster)
    };
    if found.iter().any(|other| is_foreign(other) && is_rival(other)) {
        let inherited = found.iter_mut().filter(|backup| backup.provenance() == BackupProvenance::Inherited);
        inherited.for_each(|backup| backup.set_provenance(BackupProvenance::Foreign));
    }
}

/// A key may have meant several volumes in Docker. The snapshots of the one that it means now come first.
fn prefer_same_name(found: &mut Vec<BackupSnapshot>, cluster: &v1::Snapshot) {
    let mut present = BTreeMap::new();
    for backup in found.iter() {
        let is_present = |(key, name): &(&String, &String)| {
            live_volume(cluster, backup, key).is_some_and(|volume| volume.name == **key && volume.docker_name == **name)
        };
        present.extend(backup.volumes.iter().filter(is_present).map(|(key, name)| (key.clone(), name.clone())));
    }
    found.retain_mut(|backup| {
        backup.volumes.retain(|key, name| present.get(key).is_none_or(|present| present == name));
        !backup.volumes.is_empty()
    });
}

/// Takes the volumes that the cluster has backed up itself out of other clusters' snapshots.
fn prefer_own(found: &mut Vec<BackupSnapshot>) {
    let own = found.iter().filter(|backup| !is_foreign(backup)).flat_map(|backup| backup.volumes.clone());
    let (keys, names): (BTreeSet<_>, BTreeSet<_>) = own.unzip();
    found.retain_mut(|backup| {
        if is_foreign(backup) {
            backup.volumes.retain(|key, name| !keys.contains(key) && !names.contains(name));
        }
        !backup.volumes.is_empty()
    });
}

/// The cluster's current record of a snapshot's volume.
pub(super) fn live_volume<'a>(cluster: &'a v1::Snapshot, backup: &BackupSnapshot, key: &str) -> Option<&'a v1::Volume> {
    let name = backup.volumes.get(key)?;
    let live =
        cluster.volumes.iter().filter(|v| v.project == backup.project && v.state() != Some(VolumeState::Abandoned));
    live.filter(|volume| volume.name == key || volume.docker_name == *name).max_by_key(|volume| volume.name == key)
}

/// In the restore of a whole project, a volume that exists gets no snapshot that is unlikely to be meant. Returns notes.
fn leave_alone(
    session: &Session,
    found: &mut Vec<BackupSnapshot>,
    cluster: &v1::Snapshot,
    has_own: bool,
) -> Vec<String> {
    let mut notes = BTreeMap::new();
    found.sort_by_key(|backup| backup.at_unix_ms);
    for backup in found.iter_mut().filter(|backup| cluster.projects.iter().any(|known| known.name == backup.project)) {
        for key in Vec::from_iter(backup.volumes.keys().cloned()) {
            let (volume, title) = (live_volume(cluster, backup, &key), format!("{}/{key}", backup.project));
            let exists = volume.is_some_and(|v| v.state() != Some(VolumeState::Missing) && !is_lost(cluster, v));
            let why = match volume.is_some_and(|volume| volume.backup.is_some()) {
                false => "is no longer backed up",
                true if has_own && is_foreign(backup) => "has only snapshots of another cluster",
                true => continue,
            };
            let taken = ago(cluster.at_unix_ms, backup.at_unix_ms);
            let note = match exists {
                true => format!(
                    "{title} is left as it is, because it {why}. To restore its last snapshot, taken {taken}, run `{}`",
                    command!("{} backup restore {}", session.ctl(), title)
                ),
                false => {
                    format!("{title} {why}. It is missing, so it is restored from its last snapshot, taken {taken}")
                }
            };
            notes.insert(title, note);
            backup.volumes.retain(|other, _| !exists || *other != key);
        }
    }
    found.retain(|backup| !backup.volumes.is_empty());
    notes.into_values().collect()
}

/// `None` unless the snapshots are of several other clusters.
fn ask_for_origin(session: &mut Session, found: &[BackupSnapshot], now_ms: u64) -> Result<Option<String>, Failure> {
    let replaced = BTreeSet::from_iter(found.iter().flat_map(|backup| &backup.succeeds).map(String::as_str));
    let mut times = BTreeMap::<&str, Vec<u64>>::new();
    for backup in found.iter().filter(|backup| is_foreign(backup) && !replaced.contains(origin(backup))) {
        times.entry(origin(backup)).or_default().push(backup.at_unix_ms);
    }
    if times.len() < 2 {
        return Ok(None);
    }
    let lines = Vec::from_iter((1..).zip(&times).map(|(number, (origin, times))| {
        let [first, last] = [times.iter().min(), times.iter().max()].map(|at| ago(now_ms, at.copied().unwrap_or(0)));
        format!("{number}. cluster {origin}: its first snapshot was taken {first}, and its last {last}")
    }));
    let refusal = Failure::refused("the snapshots are from several other clusters; nothing was changed");
    let refusal = refusal.hint("one may be a rehearsal or a staging cluster; choose the cluster with --from CLUSTER");
    if !session.terminal.can_ask {
        return Err(refusal.lines(lines));
    }
    session.terminal.say(&format!("The snapshots are from several other clusters:\n{}", lines.join("\n")));
    let number = session.ask("Restore the data of which one?").and_then(|answer| answer.parse::<usize>().ok());
    let chosen = number.and_then(|number| times.keys().nth(number.checked_sub(1)?));
    chosen.map(|origin| Some((*origin).to_owned())).ok_or(refusal)
}

/// The cluster that `from` names comes before its predecessors, even if this cluster is one of those.
fn newest_of_each(mut found: Vec<BackupSnapshot>, from: Option<&str>) -> Vec<BackupSnapshot> {
    found.reverse();
    match from {
        Some(from) => found.sort_by_key(|backup| (origin(backup) != from, Reverse(backup.at_unix_ms))),
        None => found.sort_by_key(|backup| (backup.provenance(), Reverse(backup.at_unix_ms))),
    }
    // A key that was renamed still means the same volume in Docker.
    let (mut keys, mut names) = (BTreeSet::new(), BTreeSet::new());
    found.retain_mut(|backup| {
        backup.volumes.retain(|key, name| keys.insert(key.clone()) & names.insert(name.clone()));
        !backup.volumes.is_empty()
    });
    found
}
