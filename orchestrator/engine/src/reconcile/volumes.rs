//! Keeps tasks off volumes that are being copied or were abandoned, and ends locks that have expired.

use proto_model::id::NodeId;
use proto_model::revision::Time;
use std::collections::BTreeSet;

use super::draft::Draft;
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

pub(super) fn pass(draft: &mut Draft<'_>) {
    let state = draft.state;
    let mut nodes: BTreeSet<NodeId> = BTreeSet::new();
    for volume in state.volumes().filter(|v| v.abandoned || v.locked_until.is_some()) {
        if volume.locked_until.is_some_and(|end| end <= draft.now) {
            draft.change(Change::UnlockVolume { volume: volume.key.clone() }, Vec::new(), Reason::LockExpired);
        }
        nodes.insert(volume.key.node);
    }
    let tasks = nodes.into_iter().flat_map(|node| state.tasks_on(node));
    for task in tasks.filter(|task| task.is_wanted() && !task.is_complete()) {
        // Also while its node is lost: on its return it must not serve old data beside its replacement.
        let reason = if state.has_abandoned_volumes(task) {
            Reason::VolumeAbandoned
        } else if state.volumes_of(task).iter().any(|volume| volume.locked_until.is_some()) {
            Reason::VolumeLocked
        } else {
            continue;
        };
        draft.evicting.insert(task.service.clone());
        draft.change(
            Change::StopTask { task: task.id, drain_ms: 0 },
            vec![Requires::Task(task.id, task.modified)],
            reason,
        );
    }
}

pub(super) fn deadlines(state: &State) -> impl Iterator<Item = Time> {
    state.volumes().filter_map(|volume| volume.locked_until)
}
