//! Tells from what a node has seen whether the servers went back to an earlier state, as with a provider's snapshot.
//!
//! # Flow
//! 1. Each leader first skips State's revision and next task id ahead to the wall clock, and State records the gap.
//!    Servers that went back thereby skip all ids of the history that they have lost, and never use one twice.
//! 2. A leader that has started from its disk also waits for the nodes that were up (`State::is_on_hold`).
//! 3. A node gets no assignments until its first heartbeat has named its revisions. One that lies in a gap, or in the
//!    future, makes the node a witness.
//! 4. The first witness pauses the cluster. Witnesses report what they run, and an admin adopts it (`apply/recovery`).
//!
//! # Guarantees
//! Nodes learn only committed revisions, and the verdict is reached again when its command is applied. So neither a
//! deposed leader nor a follower that went back raises a false alarm.
//!
//! # Caveats
//! - A leader that resumes from a snapshot of its memory skips ids only when it loses a node, and does not wait.
//! - Nothing is proved if all nodes went back too, with their containers.
//!
//! See `docs/decisions/0069-skipped-ids.md` for the reasons.

use proto_model::compat::versions::LINEAGE;
use proto_model::id::{NodeId, TaskId};
use proto_model::revision::Revision;

use crate::command::Command;
use crate::liveness::failover;
use crate::model::{FoundTask, RecoveryStep};
use crate::state::State;
use proto_model::limits::FENCE_LEASE_DEFAULT_MS;
use proto_model::task_state::Phase;

/// The highest revision or task id that is believed of a node. JSON numbers are exact up to twice this.
pub const COUNTER_MAX: u64 = 1 << 52;

/// The command with which a leadership begins, unless State already has it.
pub fn begin(state: &State, id: u64, is_cold: bool) -> Option<Command> {
    let is_due = state.version() >= LINEAGE && state.lineage().leadership != id;
    is_due.then_some(Command::Recover { step: RecoveryStep::BeginLeadership { id, is_cold } })
}

/// Whether the revision, of State's epoch, belongs to a history that State has lost. `last` is State's own revision.
pub(crate) fn is_lost(state: &State, last: Revision, revision: Revision) -> bool {
    revision.0 <= COUNTER_MAX && (revision > last || state.lineage().gap_of_revision(revision).is_some())
}

/// Whether the revision was given out, by servers that skip ids, after the backup from which State was restored.
pub(crate) fn is_after_backup(state: &State, revision: Revision) -> bool {
    state.recovery().filter(|recovery| !recovery.has_witnesses()).is_some_and(|recovery| {
        let (backup, first_gap) = (recovery.base.1, state.lineage().gaps.first());
        first_gap.is_some_and(|gap| gap.revisions.1 <= backup)
            && recovery.resumed.is_some_and(|resumed| backup < revision && revision < resumed)
    })
}

/// Whether the node has already shown this revision, or a later one. It keeps them until it gets new assignments.
pub(crate) fn is_known(state: &State, node: NodeId, revision: Revision) -> bool {
    let shown = state.recovery().and_then(|recovery| recovery.witnesses.get(&node));
    shown.is_some_and(|shown| revision <= *shown)
}

/// The command for a heartbeat with these revisions, if State must learn of it.
pub fn report(state: &State, node: NodeId, seen: &[Revision]) -> Option<Command> {
    let is_news = |seen: &Revision| is_lost(state, state.revision(), *seen) && !is_known(state, node, *seen);
    let proof = seen.iter().copied().filter(is_news).max();
    let recovery = state.recovery().filter(|recovery| recovery.has_witnesses());
    let is_awaited = recovery.is_some_and(|it| it.holds(node) && !it.reported.contains(&node));
    let agrees = is_awaited && !seen.iter().any(|seen| is_lost(state, state.revision(), *seen));
    let revision = proof.or(agrees.then_some(Revision(0))).filter(|_| state.version() >= LINEAGE)?;
    Some(Command::Recover { step: RecoveryStep::ReportRevision { node, revision } })
}

/// Whether the node may be sent its assignments and the endpoints, once its heartbeat has needed no report.
pub fn may_instruct(state: &State, node: NodeId) -> bool {
    !state.is_on_hold() && state.recovery().is_none_or(|recovery| !recovery.holds(node))
}

/// The names of the witnesses that wait for adoption.
pub fn witnesses(state: &State) -> Vec<String> {
    let Some(recovery) = state.recovery() else { return Vec::new() };
    let waits = |node: &&NodeId| recovery.is_paused() || recovery.holds(**node) && state.node(**node).is_some();
    let mut names = Vec::from_iter(recovery.witnesses.keys().filter(waits).map(|node| state.node_name(*node)));
    names.sort();
    names
}

/// The revision to name to a removed node, which stops its containers unless it has seen a later one. It may have
/// joined again in a history that State has lost.
pub fn removal_revision(state: &State, node: NodeId) -> Revision {
    state.lineage().removed_by.get(&node).copied().unwrap_or(state.revision())
}

/// The leases of a node's fenced tasks, with their lengths. While the cluster is paused they include those of reported
/// tasks that State does not know, unless another task of the same slot may run.
pub fn leases(state: &State, node: NodeId) -> Vec<(TaskId, u64)> {
    let mut leases = Vec::from_iter(failover::leases(state, node));
    let Some(recovery) = state.recovery().filter(|_| state.has_gone_back()) else { return leases };
    let may_run = |found: &FoundTask| found.assignment.fenced && found.status.phase != Phase::Stopped;
    for found in recovery.found_on(node).filter(|it| may_run(it) && state.task(it.assignment.task).is_none()) {
        let (id, key, slot) = (found.assignment.task, &found.assignment.service, found.assignment.slot);
        let has_known_rival = state.tasks_in(key, slot).any(|task| {
            let is_gone =
                recovery.ahead.contains_key(&task.node) && !recovery.found.contains_key(&(task.node, task.id));
            !task.fenced_off && !task.is_complete() && !is_gone
        });
        let has_found_rival = recovery.found.values().any(|other| {
            let assigned = &other.assignment;
            may_run(other) && assigned.task != id && (&assigned.service, assigned.slot) == (key, slot)
        });
        if !has_known_rival && !has_found_rival {
            // The length that adoption will assume.
            let lease_ms = state.service(key).and_then(|service| service.spec.failover.lease_ms());
            leases.push((id, lease_ms.unwrap_or(FENCE_LEASE_DEFAULT_MS)));
        }
    }
    leases
}

/// Whether a node's request for leases is answered.
pub fn renews(state: &State, node: NodeId) -> bool {
    failover::renews(state, node) || state.has_gone_back() && !leases(state, node).is_empty()
}
