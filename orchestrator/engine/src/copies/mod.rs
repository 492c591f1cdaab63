//! Decides which volumes are copied when and where, and when a standby copy takes over. The leader carries that out.
//!
//! # Guarantees
//! - The volumes of one service are copied in one pause, and change their node in one log entry.
//! - A volume that is missing or lost is never copied, and its standby copy is never dropped.
//! - A promotion is automatic only when no fenced writer can still run, and the copy is young enough.
//! - A copy of content that has been replaced is never promoted automatically, and a new one is due at once.
//! - A volume that is older than its copies is never copied, and a standby copy that is newer is never overwritten.

pub mod backup;
pub mod empty;
pub mod forgotten;
mod group;
pub mod host_path;
pub mod notices;
pub mod origin;
pub mod promotion;
pub mod recover;
pub mod replaced_data;
pub mod restore;
pub mod restore_test;
pub mod reverted;
pub mod reverted_words;
pub mod standby;
pub mod sync;
pub mod wal;

use proto_model::id::NodeId;
use proto_model::revision::{Time, Wall};
use proto_model::spec::BackupPolicy;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::copies::CopyKind;
use crate::state::State;
pub use group::{Group, groups, takes_copies};
use promotion::Promotion;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    Promote(Promotion),
    Standby(Group, NodeId),
    DropStandby(Group),
    Backup(Group, Box<BackupPolicy>),
    /// With the name of the target, as is the next.
    TestRestore(Group, String),
    SaveState(String),
    /// The group has one volume.
    Wal(Group, wal::WalWork),
}

/// Whether time alone can bring work.
pub fn is_in_use(state: &State) -> bool {
    state.backup_targets().next().is_some()
        || state.projects().any(|project| !project.spec().copies.is_empty())
        || state.volumes().any(|volume| state.copy_policy(volume).is_some())
}

/// What is due now, the most urgent first. The same work is returned until its outcome is recorded.
pub fn due(state: &State, now: Time, wall: Wall) -> Vec<Work> {
    if state.is_on_hold() {
        return Vec::new();
    }
    let mut work = Vec::from_iter(promotion::due(state, now).map(Work::Promote));
    let mut standbys = groups(state, CopyKind::Standby);
    standbys.sort_by_key(|group| {
        let log = &group.first().standby;
        log.failure.as_ref().map(|failure| failure.at).or(log.last_good.as_ref().map(|copy| copy.taken))
    });
    work.extend(
        standbys
            .into_iter()
            .filter_map(|group| standby::due(state, &group, now, wall).map(|to| Work::Standby(group, to))),
    );
    let unwanted = state.volumes().filter(|volume| standby::is_unwanted(state, volume));
    work.extend(unwanted.map(|volume| Work::DropStandby(Group::of_one(volume))));
    if state.is_rehearsal() {
        return work;
    }
    for volume in state.volumes() {
        work.extend(wal::due(state, volume, now).into_iter().map(|what| Work::Wal(Group::of_one(volume), what)));
    }
    for (group, policy) in backup::all(state) {
        if restore_test::is_due(state, &group, &policy.target, now, wall) {
            work.push(Work::TestRestore(group.clone(), policy.target.clone()));
        }
        let needs_base = group.volumes().iter().any(|volume| wal::needs_base(state, volume, now));
        let policy = backup::due_policy(state, &group, policy, needs_base, now, wall);
        work.extend(policy.map(|policy| Work::Backup(group, Box::new(policy))));
    }
    let targets = state.backup_targets().filter(|(_, t)| {
        t.state_schedule
            .iter()
            .any(|cron| backup::is_due(&t.state_backups, cron, backup::state_due(t, wall), now, wall))
    });
    work.extend(targets.map(|(name, _)| Work::SaveState(name.clone())));
    work
}

/// The names of the mirrors, and of the senders' states, that each node must keep.
pub fn mirrors_kept(state: &State) -> BTreeMap<NodeId, BTreeSet<String>> {
    let mut kept: BTreeMap<NodeId, BTreeSet<String>> = BTreeMap::new();
    for (volume, mirror) in state.volumes().filter_map(|volume| Some((volume, volume.standby.mirror()?))) {
        for node in [volume.key.node, mirror.node] {
            kept.entry(node).or_default().insert(mirror.name.clone());
        }
    }
    for group in groups(state, CopyKind::Backup) {
        kept.entry(group.node()).or_default().insert(group.mirror_name(CopyKind::Backup.as_str()));
    }
    kept
}
