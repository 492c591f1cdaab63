//! Commands and planned changes about hosts that come and go: drains, rebalancing, the brake, fences.

use proto_model::assignment::Desired;
use proto_model::command;
use proto_model::compat::versions::COMPANIONS;
use proto_model::id::{NodeId, ServerId, TaskId};
use proto_model::limits::LEASE_MS;
use proto_model::revision::Time;
use std::sync::Arc;

use super::{Refused, done};
use crate::admission;
use crate::liveness::failover::lease_end;
use crate::model::{Brake, ClusterSettings, EventKind, EventSubject};
use crate::outcome::{Outcome, Rejection};
use crate::reason::Reason;
use crate::state::State;

/// How long a node must have been there before tasks move to it by themselves.
pub(super) const REFILL_AFTER_MS: u64 = 15_000;

/// When a node that joins or is activated now gets tasks of the others, if the settings ask for that.
pub(super) fn auto_refill(state: &State) -> Option<Time> {
    state.settings.auto_rebalance.then(|| state.clock.after_ms(REFILL_AFTER_MS))
}

pub(super) fn drain(state: &mut State, id: NodeId, draining: bool) -> Outcome {
    let refill_at = auto_refill(state).filter(|_| !draining);
    let withdrawn_at = (draining && crate::networking::zone::entry_address(state, id).is_some()).then_some(state.wall);
    let Some(node) = state.nodes.get_mut(&id).map(Arc::make_mut) else { return no_node(id) };
    if node.draining == draining {
        return done(state, false);
    }
    (node.draining, node.refill_at, node.modified) = (draining, refill_at, state.revision);
    node.withdrawn_at = withdrawn_at;
    let (kind, message) = if draining {
        (EventKind::NodeDraining, "the node's tasks move to other nodes")
    } else {
        (EventKind::NodeActivated, "the node accepts tasks again")
    };
    state.record(EventSubject::cluster(state.node_name(id)), kind, message.to_owned());
    done(state, true)
}

pub(super) fn rebalance(state: &mut State, moves: &[(TaskId, NodeId)]) -> Outcome {
    moves.iter().for_each(|(task, node)| set_target(state, *task, Some(*node)));
    done(state, !moves.is_empty())
}

fn set_target(state: &mut State, id: TaskId, target: Option<NodeId>) {
    if let Some(task) = state.tasks.get_mut(&id).map(Arc::make_mut) {
        (task.move_to, task.modified) = (target, state.revision);
    }
}

pub(super) fn confirm_lost(state: &mut State, id: NodeId) -> Outcome {
    let name = state.node_name(id);
    let Some(node) = state.nodes.get_mut(&id).map(Arc::make_mut) else { return no_node(id) };
    if node.is_up() {
        let why = format!(
            "node {name} is not lost; to move its tasks to other nodes, run `{}`",
            command!("ctl node drain {}", name)
        );
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    let changed = std::mem::replace(&mut node.brake, Brake::Overridden) != Brake::Overridden;
    if changed {
        node.modified = state.revision;
        state.record(
            EventSubject::cluster(name),
            EventKind::BrakeOff,
            "an operator confirmed that the node is lost".to_owned(),
        );
    }
    done(state, changed)
}

pub(super) fn configure(state: &mut State, lost_after_ms: Option<u64>, auto_rebalance: Option<bool>) -> Outcome {
    if let Some(problem) = lost_after_ms.and_then(|ms| admission::failover::lost_after("lost-after", ms, LEASE_MS)) {
        return Outcome::Rejected(Rejection::Inadmissible(vec![problem]));
    }
    let before = state.settings;
    state.settings = ClusterSettings {
        lost_after_ms: lost_after_ms.unwrap_or(before.lost_after_ms),
        auto_rebalance: auto_rebalance.unwrap_or(before.auto_rebalance),
        ..before
    };
    done(state, state.settings != before)
}

pub(super) fn renew_leases(state: &mut State, id: NodeId) -> Outcome {
    let Some(node) = state.nodes.get_mut(&id).map(Arc::make_mut) else { return no_node(id) };
    node.leases_renewed = state.clock;
    done(state, true)
}

pub(super) fn note_leader(state: &mut State, id: ServerId) -> Outcome {
    let Some(server) = state.server(id) else { return Outcome::Rejected(Rejection::NoServer(id)) };
    let name = state.server_name(server).to_owned();
    state.record(
        EventSubject::cluster(name),
        EventKind::LeaderElected,
        "the server on this node is now the cluster's leader".to_owned(),
    );
    done(state, true)
}

fn no_node(id: NodeId) -> Outcome {
    Outcome::Rejected(Rejection::NoNode(id))
}

pub(super) fn set_brake(state: &mut State, id: NodeId, on: bool, reason: &Reason) -> Result<(), Refused> {
    let node = state.nodes.get_mut(&id).map(Arc::make_mut).ok_or("it no longer exists")?;
    (node.brake, node.modified) = (if on { Brake::On } else { Brake::Off }, state.revision);
    state.record(
        EventSubject::cluster(state.node_name(id)),
        if on { EventKind::BrakeOn } else { EventKind::BrakeOff },
        reason.to_string(),
    );
    Ok(())
}

/// Checks the lease again: a renewal may have entered the log after the plan was made.
pub(super) fn fence(state: &mut State, id: TaskId, reason: &Reason) -> Result<(), Refused> {
    let end = state.task(id).and_then(|task| lease_end(state, task));
    end.filter(|end| *end <= state.clock).ok_or("its lease has not expired")?;
    let task = state.tasks.get_mut(&id).map(Arc::make_mut).ok_or("it no longer exists")?;
    (task.fenced_off, task.desired, task.drain_ms, task.modified) = (true, Desired::Stop, 0, state.revision);
    let subject = EventSubject::slot(&task.service, task.slot);
    state.record(subject, EventKind::TaskFenced, reason.to_string());
    Ok(())
}

pub(super) fn refill(state: &mut State, id: NodeId, tasks: &[TaskId]) -> Result<(), Refused> {
    let node = state.nodes.get_mut(&id).map(Arc::make_mut).ok_or("it no longer exists")?;
    // The change also moves single tasks, which must not cancel a refill that is still to come.
    node.refill_at.take_if(|at| *at <= state.clock || state.version < COMPANIONS);
    tasks.iter().for_each(|task| set_target(state, *task, Some(id)));
    Ok(())
}

pub(super) fn cancel_move(state: &mut State, id: TaskId, reason: &Reason) -> Result<(), Refused> {
    let task = state.task(id).ok_or("it no longer exists")?;
    state.record(EventSubject::slot(&task.service, task.slot), EventKind::MoveCancelled, reason.to_string());
    set_target(state, id, None);
    Ok(())
}
