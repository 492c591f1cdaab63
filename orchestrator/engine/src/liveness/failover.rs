//! When the tasks of a silent node may be replaced, and which fenced task may run.
//!
//! # Guarantees
//! Of a slot's fenced tasks only the oldest gets a lease, whatever a plan does. The next gets one after the oldest has
//! confirmed its stop or was fenced off. A node counts a lease from before it asked, the cluster from the log entry of
//! the renewal, and cluster time never runs faster than real time: so a lease ends on the node first.
//!
//! Read by `reconcile`, `apply`, `explain` and the dispatcher.

use proto_model::id::{NodeId, TaskId};
use proto_model::limits::LEASE_MS;
use proto_model::revision::Time;
use proto_model::spec::OnLost;
use proto_model::task_state::Phase;

use crate::model::{Brake, Service, Task};
use crate::state::State;

/// How long nothing is replaced after most nodes fell silent at once.
pub const BRAKE_MS: u64 = 60_000;
/// How long a node must be back before it is trusted: at first State has only the statuses from before its silence.
pub const PROBATION_MS: u64 = 5_000;
/// Time for a node to kill a task whose lease has ended. A thousandth of the lease is added for clock drift.
const KILL_MARGIN_MS: u64 = 750;

/// What the replacement of a task on a lost node waits for, apart from volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hold {
    /// `on_lost: wait`.
    Return,
    Brake,
    /// The end of its lease.
    Fence,
    /// The end of `lost_after`.
    Until(Time),
}

/// `None` if the task is not lost, or may be replaced.
pub fn hold(state: &State, service: &Service, task: &Task, now: Time) -> Option<Hold> {
    let node = state.node(task.node)?;
    let wait_ms = lost_after_ms(state, service);
    let due = match node.down_since() {
        Some(since) => since.after_ms(wait_ms.saturating_sub(LEASE_MS)),
        None if !state.is_stranded(task) => return None,
        // It takes a while to tell that an engine hangs, and the task has been gone meanwhile.
        None if task.status.has_lost_process() => task.phase_since.after_ms(wait_ms),
        None => node.engine_down_since?.after_ms(wait_ms),
    };
    match node.brake {
        _ if service.spec.failover.on_lost == Some(OnLost::Wait) => Some(Hold::Return),
        Brake::On => Some(Hold::Brake),
        _ if task.lease_ms.is_some() => Some(Hold::Fence),
        Brake::Overridden => None,
        Brake::Off => (now < due).then_some(Hold::Until(due)),
    }
}

pub fn lost_after_ms(state: &State, service: &Service) -> u64 {
    service.spec.failover.lost_after_ms.unwrap_or(state.settings().lost_after_ms)
}

/// From when on a fenced task certainly does not run, unless its lease is renewed before.
pub fn lease_end(state: &State, task: &Task) -> Option<Time> {
    let lease_ms = task.lease_ms.filter(|_| !task.fenced_off)?;
    let renewed = state.node(task.node)?.leases_renewed.max(task.created);
    Some(renewed.after_ms(lease_ms + lease_ms / 1_000 + KILL_MARGIN_MS))
}

/// Whether a node's leases are renewed. They are left to expire once its engine is down and no fenced task runs.
pub fn renews(state: &State, node: NodeId) -> bool {
    let is_engine_down = state.node(node).is_some_and(|node| node.engine_down_since.is_some());
    let may_run = |task: &Task| !is_engine_down || task.status.phase == Phase::Running && !state.is_stranded(task);
    state.tasks_on(node).any(|task| task.lease_ms.is_some() && may_run(task))
}

/// The tasks of a node that a renewal is for, each with the length of its lease.
pub fn leases(state: &State, node: NodeId) -> impl Iterator<Item = (TaskId, u64)> {
    state.tasks_on(node).filter_map(|task| {
        let lease_ms = task.lease_ms?;
        let oldest = state.tasks_in(&task.service, task.slot).find(|t| !t.fenced_off && !t.is_complete())?;
        (oldest.id == task.id).then_some((task.id, lease_ms))
    })
}
