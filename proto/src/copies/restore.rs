//! The warnings and the question before a restore of the snapshots that `choice` has chosen.

use proto_model::command;
use proto_model::hint::CommandLine;

use super::choice::{Refusal, live_volume};
use super::names::{origin, short_id};
use crate::size::with_unit;
use crate::v1::{self, BackupProvenance, BackupSnapshot, PlanRestoreRequest};

/// A snapshot that is so many times smaller than the one before may be of a volume that had lost its data.
const SUSPICIOUS_SHRINKAGE: u64 = 2;

#[derive(Debug)]
pub struct Restore<'a> {
    pub asked: &'a PlanRestoreRequest,
    pub chosen: &'a [BackupSnapshot],
    pub cluster: &'a v1::Snapshot,
    /// False if the data goes into a volume of another name.
    pub is_in_place: bool,
}

impl BackupSnapshot {
    /// False if only its name says that it is of the cluster's project: it is another cluster's, or an earlier project's.
    pub fn is_of_this_project(&self) -> bool {
        self.provenance() != BackupProvenance::Foreign && !self.of_earlier_project
    }
}

impl Restore<'_> {
    /// `all` are the snapshots that were listed.
    pub fn warnings(&self, all: &[BackupSnapshot]) -> Result<Vec<String>, Refusal> {
        let is_newest = self.asked.snapshot.is_none();
        let mut warnings = Vec::from_iter(self.chosen.iter().flat_map(empty_starts));
        if is_newest && !warnings.is_empty() {
            let refusal = Refusal::new("the newest backup might not contain your data; nothing was changed");
            return Err(refusal.lines(warnings).hint("choose a snapshot with --snapshot"));
        }
        warnings.extend(self.chosen.iter().flat_map(|one| incomplete(one, all, is_newest)));
        if self.is_in_place {
            warnings.extend(self.chosen.iter().flat_map(|one| other_data(one, self.asked, self.cluster)));
        }
        Ok(warnings)
    }

    pub fn warning_afterwards(&self, ctl: &CommandLine) -> Option<String> {
        let is_older = self.asked.snapshot.is_some() && self.chosen.iter().any(|one| is_superseded(one, self.cluster));
        (self.is_in_place && is_older).then(|| {
            format!(
                "the newest snapshot still has the data that you replaced, and a restore without --snapshot would bring \
                 that back. To keep the restored data, run `{}`",
                command!("{} backup run {}", ctl, self.asked.project)
            )
        })
    }
}

pub fn question(project: &str, keys: &[String]) -> String {
    let names = Vec::from_iter(keys.iter().map(|key| format!("{project}/{key}"))).join(", ");
    format!(
        "Restore into {names}? Containers are stopped during the restore, and the replaced data is kept in separate \
         volumes."
    )
}

/// The request that restores a chosen snapshot in place.
pub fn request(chosen: &BackupSnapshot) -> v1::RestoreBackupRequest {
    v1::RestoreBackupRequest {
        project: chosen.project.clone(),
        target: chosen.target.clone(),
        snapshot: chosen.id.clone(),
        volumes: chosen.volumes.keys().cloned().collect(),
        ..Default::default()
    }
}

/// Whether the cluster has backed up one of its volumes since. Another project's data is saved at once anyway.
fn is_superseded(chosen: &BackupSnapshot, cluster: &v1::Snapshot) -> bool {
    let mut backups = chosen.volumes.keys().filter_map(|key| live_volume(cluster, chosen, key)?.backup.as_ref());
    chosen.is_of_this_project() && backups.any(|last| last.taken_at_unix_ms() > chosen.at_unix_ms)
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
fn other_data(chosen: &BackupSnapshot, asked: &PlanRestoreRequest, cluster: &v1::Snapshot) -> Vec<String> {
    let (id, project) = (short_id(chosen), &chosen.project);
    let present = chosen.volumes.keys().filter_map(|key| Some((key, live_volume(cluster, chosen, key)?)));
    let present = Vec::from_iter(present);
    if chosen.provenance() == BackupProvenance::Foreign && !present.is_empty() {
        return vec![format!("snapshot {id} was taken by another cluster, {}", origin(chosen))];
    } else if chosen.of_earlier_project {
        return vec![format!("snapshot {id} is of an earlier project with the name {project}")];
    }
    // An inherited snapshot may be newer than all that this cluster knows.
    let is_replaced = |(key, volume): &(&String, &v1::Volume)| {
        let is_unasked = asked.snapshot.is_none() && chosen.provenance() == BackupProvenance::Own;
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

fn incomplete(chosen: &BackupSnapshot, all: &[BackupSnapshot], is_newest: bool) -> Vec<String> {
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
