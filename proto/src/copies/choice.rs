//! Which snapshots a restore takes: for each volume the newest one of the cluster itself, else of a cluster
//! that it was restored from, else of one other cluster.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use proto_model::command;
use proto_model::duration::ago;
use proto_model::hint::CommandLine;
use proto_model::states::VolumeState;

use super::names::{is_lost, origin};
use crate::v1::{self, BackupProvenance, BackupSnapshot, PlanRestoreRequest};

/// The person who restores.
pub trait Operator {
    /// How they call ctl.
    fn ctl(&self) -> CommandLine;
    fn tell(&mut self, notes: Vec<String>);
    /// Asks for one of these clusters, each of which has a numbered line. Returns its index.
    fn choose_origin(&mut self, origins: &[&str], lines: &[String]) -> Option<usize>;
}

/// Why nothing is restored.
#[derive(Debug)]
pub struct Refusal {
    pub message: String,
    pub lines: Vec<String>,
    pub hint: Option<&'static str>,
}

impl Refusal {
    pub(super) fn new(message: impl Into<String>) -> Refusal {
        Refusal { message: message.into(), lines: Vec::new(), hint: None }
    }

    pub(super) fn lines(self, lines: impl IntoIterator<Item = String>) -> Refusal {
        Refusal { lines: lines.into_iter().collect(), ..self }
    }

    pub(super) fn hint(self, hint: &'static str) -> Refusal {
        Refusal { hint: Some(hint), ..self }
    }
}

impl PlanRestoreRequest {
    fn subject(&self) -> String {
        format!("{}{}{}", self.project, if self.volume.is_empty() { "" } else { "/" }, self.volume)
    }
}

/// The snapshots to restore, each with only the volumes that are taken from it.
pub fn choose(
    operator: &mut dyn Operator,
    asked: &PlanRestoreRequest,
    listed: &v1::ListBackupsResponse,
    cluster: &v1::Snapshot,
) -> Result<Vec<BackupSnapshot>, Refusal> {
    let mut found = candidates(asked, listed)?;
    if asked.snapshot.is_some() {
        return Ok(newest_of_each(found, None));
    }
    if asked.from.is_none() {
        mark_inherited_as_ambiguous(&mut found);
        prefer_own(&mut found);
    }
    prefer_same_name(&mut found, cluster);
    if asked.volume.is_empty() {
        let has_own = asked.from.is_none() && found.iter().any(|backup| !is_foreign(backup));
        let notes = skip_existing_volumes(operator, &mut found, cluster, has_own);
        operator.tell(notes);
    }
    if let Some(chosen) = ask_for_origin(operator, &found, cluster.at_unix_ms)? {
        let (before, wanted) = (keys(&found), with_predecessors(&found, &chosen));
        found.retain(|backup| !is_foreign(backup) || wanted.contains(origin(backup)));
        let project = &asked.project;
        let note = |key| format!("{project}/{key} is not restored: cluster {chosen} has no snapshot of it");
        operator.tell(before.difference(&keys(&found)).map(note).collect());
    }
    match newest_of_each(found, asked.from.as_deref()) {
        chosen if chosen.is_empty() => Err(Refusal::new(format!("no volume of {} was restored", asked.subject()))),
        chosen => Ok(chosen),
    }
}

fn candidates(asked: &PlanRestoreRequest, listed: &v1::ListBackupsResponse) -> Result<Vec<BackupSnapshot>, Refusal> {
    let (subject, prefix) = (asked.subject(), asked.snapshot.as_deref().unwrap_or_default());
    if prefix.is_empty() && !listed.problems.is_empty() {
        let refusal = Refusal::new("cannot determine the newest backup, because a backup target could not be read");
        return Err(refusal
            .lines(listed.problems.clone())
            .hint("fix the backup target, or choose a backup with --target or --snapshot"));
    }
    let origins = asked.from.as_ref().map(|from| with_predecessors(&listed.backups, from));
    let mut found = listed.backups.clone();
    found.retain_mut(|backup| {
        backup.volumes.retain(|key, _| asked.volume.is_empty() || asked.volume == *key);
        let is_of_origin = origins.as_ref().is_none_or(|origins| origins.contains(origin(backup)));
        backup.project == asked.project && !backup.volumes.is_empty() && backup.id.starts_with(prefix) && is_of_origin
    });
    if !prefix.is_empty() && found.iter().any(|backup| backup.id != found[0].id) {
        let refusal = Refusal::new(format!("the ids of several snapshots begin with `{prefix}`"));
        return Err(refusal
            .lines(found.into_iter().map(|backup| backup.id))
            .hint("specify more characters of the snapshot id"));
    }
    if found.is_empty() {
        let what = if prefix.is_empty() { "backup".to_owned() } else { format!("snapshot `{prefix}`") };
        let from = asked.from.as_ref().map(|from| format!(" from cluster `{from}`")).unwrap_or_default();
        let refusal = Refusal::new(format!("there is no {what} of {subject}{from}")).lines(listed.problems.clone());
        return Err(refusal.hint("see `ctl backup list -o wide` and `ctl backup target list`"));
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
fn mark_inherited_as_ambiguous(found: &mut [BackupSnapshot]) {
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
fn skip_existing_volumes(
    operator: &dyn Operator,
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
                    command!("{} backup restore {}", operator.ctl(), title)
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
fn ask_for_origin(
    operator: &mut dyn Operator,
    found: &[BackupSnapshot],
    now_ms: u64,
) -> Result<Option<String>, Refusal> {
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
    let refusal = Refusal::new("the snapshots are from several other clusters; nothing was changed");
    let refusal = refusal.hint("one may be a rehearsal or a staging cluster; choose the cluster with --from CLUSTER");
    let origins = Vec::from_iter(times.keys().copied());
    let chosen = operator.choose_origin(&origins, &lines).and_then(|index| origins.get(index));
    chosen.map(|origin| Some((*origin).to_owned())).ok_or_else(|| refusal.lines(lines))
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
