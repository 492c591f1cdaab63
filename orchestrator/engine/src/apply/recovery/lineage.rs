//! Skips ids, and pauses the cluster when a node proves that the servers went back. `crate::lineage` has the flow.

use std::sync::Arc;

use proto_model::id::{NodeId, TaskId};
use proto_model::revision::Revision;
use proto_model::task_state::TaskStatus;

use super::{awaiting_reports, distrust_backup, edit_all};
use crate::apply::done;
use crate::lineage::{COUNTER_MAX, is_known, is_lost};
use crate::model::lineage::{GAPS_KEPT, Gap};
use crate::model::network::task_hosts;
use crate::model::{EventKind, EventSubject, Recovery};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

/// If the wall clock is not this far ahead of a counter, the counter skips a random distance instead.
const CLOCK_LEAD_MIN: u64 = 1_000;
/// That distance is at least this, and less than twice this.
const RANDOM_GAP: u64 = 1 << 20;

pub(super) fn begin_leadership(state: &mut State, id: u64, is_cold: bool) -> Outcome {
    if state.lineage.leadership == id {
        return done(state, false);
    }
    let awaits_nodes = is_cold && !state.is_paused() && state.nodes().any(|node| node.is_up());
    let lineage = Arc::make_mut(&mut state.lineage);
    lineage.leadership = id;
    lineage.awaits_nodes |= awaits_nodes;
    // A new cluster has nothing that it could have lost.
    if !state.nodes.is_empty() || state.next_task > 1 {
        skip_ids(state, Revision(0));
    }
    // They may have gone back to before a release, and the only node that knows may be lost.
    if is_cold {
        crate::apply::volume::sync::doubt(state, "all servers were restarted", |_| true);
    }
    done(state, true)
}

pub(super) fn end_wait(state: &mut State) -> Outcome {
    let changed = std::mem::take(&mut Arc::make_mut(&mut state.lineage).awaits_nodes);
    done(state, changed)
}

/// Where a counter goes on.
pub(super) fn skip(state: &State, from: u64) -> u64 {
    let (wall, chance) = (state.wall.0.min(COUNTER_MAX / 2), state.lineage.leadership ^ state.wall.0);
    if wall > from + CLOCK_LEAD_MIN { wall } else { from + RANDOM_GAP + chance % RANDOM_GAP }
}

/// Moves the revision beyond `beyond`, and both counters beyond all that any history of this cluster has used.
pub(super) fn skip_ids(state: &mut State, beyond: Revision) {
    let (last, next_task) = (Revision(state.revision.0 - 1), state.next_task());
    state.revision = Revision(skip(state, state.revision.max(beyond).0));
    state.next_task = skip(state, next_task.0);
    // After a restore the nodes have ids of an earlier epoch, which lie in this gap and are no news.
    if state.is_paused() && !state.has_gone_back() {
        return;
    }
    let gap = Gap { revisions: (last, state.revision), tasks: (next_task, state.next_task()) };
    let lineage = Arc::make_mut(&mut state.lineage);
    let removed_by = |node: &NodeId| (*node, lineage.removed_by.get(node).copied().unwrap_or(last));
    lineage.removed_by = state.removed_nodes.iter().map(removed_by).collect();
    lineage.gaps.push(gap);
    if lineage.gaps.len() > GAPS_KEPT {
        lineage.first_known_task = lineage.gaps.remove(0).tasks.1.0;
    }
}

pub(super) fn report_revision(state: &mut State, node: NodeId, revision: Revision) -> Outcome {
    if state.node(node).is_none() {
        return Outcome::Rejected(Rejection::NoNode(node));
    }
    let last = Revision(state.revision.0 - 1);
    let is_restoring = state.is_paused() && !state.has_gone_back();
    if is_restoring || is_known(state, node, revision) && revision != Revision(0) {
        return done(state, false);
    }
    if !is_lost(state, last, revision) {
        let recovery = state.recovery.as_mut().filter(|it| it.has_witnesses() && it.holds(node));
        let changed = recovery.is_some_and(|recovery| Arc::make_mut(recovery).reported.insert(node));
        return done(state, changed);
    }
    if revision > last {
        skip_ids(state, revision);
    }
    let fork = state.lineage.gap_of_revision(revision).map_or(last, |gap| gap.revisions.0);
    let is_late = |it: &&Recovery| it.has_witnesses() && it.resumed.is_none_or(|resumed| revision < resumed);
    let mut recovery = state.recovery().filter(is_late).cloned().unwrap_or_else(|| pause(state, fork));
    recovery.base.1 = recovery.base.1.min(fork);
    recovery.witnesses.insert(node, revision);
    // What it has reported before is outdated.
    recovery.reported.remove(&node);
    recovery.ahead.remove(&node);
    recovery.found = recovery.found.into_iter().filter(|((of, _), _)| *of != node).collect();
    state.recovery = Some(Arc::new(recovery));
    record(state, node, "has seen a later state");
    done(state, true)
}

/// A host whose agent went back with the servers has seen no later revision, but its Docker Engine may have.
pub(in crate::apply) fn follow_orphans(state: &mut State, node: NodeId) {
    let Some(known) = state.node(node).filter(|_| !state.is_paused()) else { return };
    let is_news = |task: &TaskId| state.recovery().is_none_or(|recovery| *task >= recovery.first_task);
    let mut orphans = known.conditions.strangers.iter().map(|orphan| orphan.task).filter(is_news);
    let Some(fork) = orphans.find_map(|task| Some(state.lineage.gap_of_task(task)?.revisions.0)) else { return };
    let mut recovery = pause(state, fork);
    recovery.witnesses.insert(node, Revision(0));
    recovery.reported.insert(node);
    state.recovery = Some(Arc::new(recovery));
    record(state, node, "has containers of a later state");
}

/// A witness has a session while it waits, and does not repeat the statuses that were acknowledged.
pub(in crate::apply) fn follow_statuses(state: &mut State, node: NodeId, reports: &[(TaskId, TaskStatus)]) {
    let Some(recovery) = state.recovery.as_mut().filter(|it| it.has_witnesses() && it.ahead.contains_key(&node)) else {
        return;
    };
    let found = &mut Arc::make_mut(recovery).found;
    for (task, status) in reports {
        if let Some(known) = found.get_mut(&(node, *task)).filter(|known| status.supersedes(&known.status)) {
            Arc::make_mut(known).status = status.clone();
        }
    }
}

/// Unlike a restore it keeps the epoch, the servers and the nodes' sessions, so a witness that is wrong stops nothing.
fn pause(state: &mut State, fork: Revision) -> Recovery {
    let (has_adopted_snapshots, is_rehearsal) =
        state.recovery().map_or((true, false), |earlier| (earlier.has_adopted_snapshots, earlier.is_rehearsal));
    let recovery = awaiting_reports(state, (state.epoch, fork));
    distrust_backup(state);
    // Addresses are given in turn, so containers that no agent can report probably have the next ones.
    edit_all(&mut state.nodes, |node| {
        let hosts = task_hosts(&node.network);
        let count = hosts.end - hosts.start;
        node.last_host = hosts.start + (node.last_host.saturating_sub(hosts.start) + count / 3) % count.max(1);
    });
    Arc::make_mut(&mut state.lineage).awaits_nodes = false;
    Recovery { has_adopted_snapshots, is_rehearsal, ..recovery }
}

fn record(state: &mut State, node: NodeId, proof: &str) {
    let message = format!(
        "the servers went back to an earlier state, for example to a snapshot: {} {proof}",
        state.node_name(node)
    );
    state.record(EventSubject::cluster("cluster"), EventKind::ClusterRestored, message);
}
