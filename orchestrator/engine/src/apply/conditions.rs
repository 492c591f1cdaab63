//! Applies the node conditions that an agent reports.

use proto_model::id::NodeId;
use proto_model::node::NodeConditions;
use proto_model::pool::Pool;
use std::sync::Arc;

use super::done;
use crate::model::{EventKind, EventSubject, SettingsChange};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;
use proto_model::compat::versions::{ENGINE_LOSS, OUTAGES};

const REVERTED: &str = "the node's agent has started from an earlier copy of its directory, such as a snapshot of the \
                        host. The node's volumes may hold older data too; check them";

/// Also sets the condition, so that the agent's own report of this revert makes no second event.
pub(super) fn note_revert(state: &mut State, id: NodeId) -> Outcome {
    let Some(known) = state.nodes.get(&id) else { return Outcome::Rejected(Rejection::NoNode(id)) };
    let mut node = (**known).clone();
    (node.conditions.is_reverted, node.mark) = (true, 0);
    state.record(EventSubject::cluster(&node.info.hostname), EventKind::NodeReverted, REVERTED.to_owned());
    state.nodes.insert(id, Arc::new(node));
    super::volume::doubt_all_on(state, id);
    done(state, true)
}

pub(super) fn note_mark(state: &mut State, id: NodeId, mark: u64) -> Outcome {
    let Some(node) = state.nodes.get_mut(&id) else { return Outcome::Rejected(Rejection::NoNode(id)) };
    let changed = std::mem::replace(&mut Arc::make_mut(node).mark, mark) != mark;
    done(state, changed)
}

/// Stores a node's conditions, and records an event when a problem appears or clears.
pub(super) fn report(state: &mut State, id: NodeId, conditions: &NodeConditions) -> Outcome {
    let Some(known) = state.nodes.get(&id).cloned() else { return Outcome::Rejected(Rejection::NoNode(id)) };
    // Reports of several nodes may have found room at the same time.
    let conditions = &mut conditions.clone();
    crate::admission::registrations::withhold_excess(state, id, conditions);
    if known.conditions == *conditions {
        return done(state, false);
    }
    let subject = EventSubject::cluster(&known.info.hostname);
    if known.conditions.engine_problem != conditions.engine_problem {
        match conditions.engine_problem.as_str() {
            "" => state.record(
                subject.clone(),
                EventKind::EngineUsable,
                "the node's Docker Engine is responding again".to_owned(),
            ),
            problem => state.record(subject.clone(), EventKind::EngineProblem, problem.to_owned()),
        }
    }
    if known.conditions.disk_problem != conditions.disk_problem {
        match conditions.disk_problem.as_str() {
            "" => {
                state.record(subject.clone(), EventKind::DiskUsable, "the node's disk has free space again".to_owned())
            }
            problem => state.record(subject.clone(), EventKind::DiskProblem, problem.to_owned()),
        }
    }
    if known.conditions.disk_warning.is_empty() && !conditions.disk_warning.is_empty() {
        state.record(subject.clone(), EventKind::DiskFilling, conditions.disk_warning.clone());
        super::preview::stop_on(state, id);
    }
    if known.conditions.certificate_problem != conditions.certificate_problem {
        match conditions.certificate_problem.as_str() {
            "" => state.record(
                subject.clone(),
                EventKind::CertificateRenewed,
                "the node's certificate was renewed".to_owned(),
            ),
            problem => state.record(subject.clone(), EventKind::CertificateProblem, problem.to_owned()),
        }
    }
    for problem in conditions.gateway_problem.lines().filter(|line| !known.conditions.gateway_problem.contains(line)) {
        state.record(subject.clone(), EventKind::GatewayProblem, problem.to_owned());
    }
    // No volume is doubted for this, because an agent also loses reports when its disk is full.
    if conditions.is_reverted && !known.conditions.is_reverted {
        state.record(subject.clone(), EventKind::NodeReverted, REVERTED.to_owned());
    }
    if known.conditions.network_repair != conditions.network_repair && !conditions.network_repair.is_empty() {
        state.record(subject.clone(), EventKind::NetworkRepaired, conditions.network_repair.clone());
    }
    if known.conditions.network_problem != conditions.network_problem {
        match conditions.network_problem.as_str() {
            "" => {
                state.record(subject, EventKind::NetworkUsable, "the node's container network works again".to_owned())
            }
            problem => state.record(subject, EventKind::NetworkProblem, problem.to_owned()),
        }
    }
    for forward in conditions.forwards.iter().filter(|f| !f.problem.is_empty()) {
        if !known.conditions.forwards.contains(forward) {
            state.record(&forward.service, EventKind::PortProblem, forward.problem.clone());
        }
    }
    super::volume::keep_refused(state, id, &conditions.kept_volumes);
    let mut node = (*known).clone();
    node.conditions = conditions.clone();
    let is_engine_down = state.version >= ENGINE_LOSS && conditions.is_engine_down();
    node.engine_down_since = is_engine_down.then(|| known.engine_down_since.unwrap_or(state.clock));
    let has_dataplane_failed = state.version >= OUTAGES && conditions.dataplane_failed;
    node.dataplane_failed_since = has_dataplane_failed.then(|| known.dataplane_failed_since.unwrap_or(state.clock));
    if is_engine_down && known.engine_down_since.is_none() || node.is_shutting_down() && !known.is_shutting_down() {
        super::alerts::forget_failures_on(state, id);
    }
    if known.is_shutting_down() != node.is_shutting_down() {
        // Plans that count on the node are void.
        node.modified = state.revision;
        if node.is_shutting_down() {
            let message = "the host is shutting down; tasks without data move to other nodes";
            state.record(EventSubject::cluster(&node.info.hostname), EventKind::NodeShuttingDown, message.to_owned());
        } else {
            // The host of the only server is back without ever having been marked down.
            node.refill_at = Some(state.clock.after_ms(super::failover::REFILL_AFTER_MS));
        }
    }
    state.nodes.insert(id, Arc::new(node));
    super::volume::sync::follow_reports(state, id);
    done(state, true)
}

/// When the pools begin, gives the projects that have registered more than the default a share that holds it.
pub(super) fn make_room_for_registrations(state: &mut State) {
    for (project, bytes) in crate::admission::registrations::inherited_limits(state) {
        let change = SettingsChange::Limit { pool: Pool::Registrations, bytes: Some(bytes) };
        super::project_settings::change(state, project.as_ref(), &change);
    }
}
