//! Gives up fenced tasks whose lease has expired, so that `replicas` fills their slots.

use proto::revision::Time;

use super::draft::Draft;
use super::worklist::Worklist;
use crate::failover::lease_end;
use crate::model::Brake;
use crate::plan::Change;
use crate::reason::Reason;

pub(super) fn pass(draft: &mut Draft<'_>) {
    let (state, now) = (draft.state, draft.now);
    for task in draft.work.tasks().filter(|task| lease_end(state, task).is_some_and(|end| end <= now)) {
        let (Some(service), Some(node)) = (state.service(&task.service), state.node(task.node)) else { continue };
        // What cannot go elsewhere keeps its slot, and starts again with its node's next renewal.
        let stays = task.is_wanted() && (task.is_complete() || state.is_bound(service, task));
        if !stays && node.brake != Brake::On && !draft.marked.contains(&task.node) {
            let reason = Reason::FenceExpired { ms: task.lease_ms.unwrap_or_default() };
            draft.evicting.insert(task.service.clone());
            draft.change(Change::FenceTask { task: task.id }, Vec::new(), reason);
        }
    }
}

pub(super) fn moments(work: &Worklist) -> impl Iterator<Item = Time> {
    work.tasks().filter_map(|task| lease_end(&work.state, task))
}
