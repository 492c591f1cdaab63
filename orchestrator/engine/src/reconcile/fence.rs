//! Gives up fenced tasks (`on_lost: fence`) whose lease has expired, so that `replicas` can fill their slots.
//!
//! # Flow
//! 1. Once a second, a node with fenced tasks asks to renew their leases. The renewal is a command in the Raft log,
//!    which sets `Node::leases_renewed`. The answer has a lease only for the oldest task of each slot that is neither
//!    complete nor fenced off (`failover::leases`).
//! 2. The node starts a fenced container only while it has a lease, and kills it when the lease expires
//!    (`agent/dataplane/src/fence.rs`).
//! 3. Once the lease and a safety margin have passed (`failover::lease_end`), this pass plans `Change::FenceTask`.
//! 4. `apply` checks the lease again, because a renewal may have entered the log ahead of the plan. It then marks the
//!    task as `fenced_off`, and the task never gets a lease again.
//! 5. The next plan creates the replacement, which is now the task that gets the slot's lease.
//!
//! # Guarantee
//! At most one container of a slot runs at a time: a task is fenced off only after its lease has expired on its node.
//! The log orders each renewal before or after the `FenceTask`, so this holds even if a deposed leader still answers
//! heartbeats. `ctl node confirm-lost` does not shorten a lease, and `ctl node remove` is refused while one is valid.
//!
//! # Assumptions
//! - The node counts a lease from before it asked, and the cluster counts it from the log entry. Their clocks need not
//!   agree on the time, but their rates must agree to within 0.1 %. Cluster time may run slower, but not faster.
//! - The node kills the container within `failover::KILL_MARGIN_MS` of the expiry. For that, either its agent or its
//!   data plane must be running. Docker is not needed.
//!
//! # Caveats
//! - A virtual machine that was frozen runs the task again for up to the rest of its lease, and a start that Docker
//!   carries out late runs for about 100 ms. Where that matters, the storage needs a lock of its own.
//! - The container is also killed if its agent, or a majority of the servers, is away for longer than the lease.
//! - Only 2 s of a period without a leader count as cluster time, so the rest of that period delays the replacement.
//! - A task that is tied to its node by a local volume is killed but not replaced. No task is given up while the brake
//!   holds its node.
//!
//! See `docs/decisions/0025-fence-leases-in-the-log.md` for the reasons, and `docs/guides/hosts.md` for the user's view.

use proto_model::revision::Time;

use super::draft::Draft;
use super::worklist::Worklist;
use crate::liveness::failover::lease_end;
use crate::model::Brake;
use crate::plan::Change;
use crate::reason::Reason;

pub(super) fn pass(draft: &mut Draft<'_>) {
    let (state, now) = (draft.state, draft.now);
    for task in draft.work.tasks().filter(|task| lease_end(state, task).is_some_and(|end| end <= now)) {
        let (Some(service), Some(node)) = (state.service(&task.service), state.node(task.node)) else { continue };
        // A completed task keeps its slot. So does one that cannot move: it starts again at its node's next renewal.
        let stays = task.is_wanted() && (task.is_complete() || state.is_bound(service, task));
        if !stays && node.brake != Brake::On && !draft.liveness_changed.contains(&task.node) {
            let reason = Reason::FenceExpired { ms: task.lease_ms.unwrap_or_default() };
            draft.evicting.insert(task.service.clone());
            draft.change(Change::FenceTask { task: task.id }, Vec::new(), reason);
        }
    }
}

pub(super) fn deadlines(work: &Worklist) -> impl Iterator<Item = Time> {
    work.tasks().filter_map(|task| lease_end(&work.state, task))
}
