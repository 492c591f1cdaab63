//! Projection: what one node should run.

use proto_model::assignment::{Assignment, AssignmentSet, Desired, Forward};
use proto_model::fingerprint::Fingerprints;
use proto_model::id::{ClusterId, NodeId, SessionId};
use proto_model::limits::UPDATE_DEADLINE_DEFAULT_MS;
use proto_model::needs::{Grants, Permission};
use proto_model::spec::PortMode;
use std::sync::Arc;

use super::affected_nodes::{AffectedNodes, affected_nodes};
use super::data_assignment::{self, DataProjection};
use super::fingerprints::TaskFingerprints;
use super::kept_paths::kept_paths;
use crate::model::Task;
use crate::networking::routes::{shared_port, stand_ins};
use crate::state::State;

/// What the node should run, those to stop included; `None` when State does not know it.
pub fn assignments(state: &State, node: NodeId, session: SessionId) -> Option<AssignmentSet> {
    AssignmentProjection::new(state).of(node, session)
}

/// A State with what would otherwise be searched for again for each node.
#[derive(Debug, Clone)]
pub struct AssignmentProjection {
    state: State,
    forwards: Arc<[Forward]>,
    data: DataProjection,
}

impl AssignmentProjection {
    pub fn new(state: &State) -> AssignmentProjection {
        AssignmentProjection { state: state.clone(), forwards: forwards(state).into(), data: DataProjection::of(state) }
    }

    pub fn state(&self) -> &State {
        &self.state
    }

    /// Moves on to a later State.
    pub fn advance(&mut self, state: &State) -> AffectedNodes {
        let before = std::mem::replace(&mut self.state, state.clone());
        let affected = affected_nodes(&before, state);
        if affected == AffectedNodes::All {
            self.forwards = forwards(state).into();
        }
        if DataProjection::may_differ(&before, state) {
            let earlier = std::mem::replace(&mut self.data, DataProjection::of(state));
            if earlier.questions != self.data.questions {
                return AffectedNodes::All;
            }
        }
        affected
    }

    pub fn of(&self, node: NodeId, session: SessionId) -> Option<AssignmentSet> {
        let (state, host) = (&self.state, self.state.node(node)?);
        let mut fingerprints = TaskFingerprints::default();
        Some(AssignmentSet {
            cluster: state.cluster().unwrap_or(ClusterId(0)),
            epoch: state.epoch(),
            node,
            session,
            revision: state.revision(),
            network: host.network,
            tasks: state
                .tasks_on(node)
                .map(|t| (t.id, assignment(state, t, fingerprints.of(state, &t.service))))
                .collect(),
            forwards: self.forwards.to_vec(),
            verdicts: host.verdicts.clone(),
            remove_volumes: self.data.to_remove(state, node),
            keep_removed_as: self.data.to_keep(node),
            asked_data: self.data.asked(state, node),
            hold_volumes: self.data.held(state, node),
        })
    }
}

fn assignment(state: &State, task: &Task, fingerprints: Fingerprints) -> Assignment {
    let service = state.service(&task.service);
    let delegates = state.node(task.node).is_some_and(|n| n.info.features.contains(Permission::Cluster.feature()));
    Assignment {
        granted: if delegates { state.granted(&task.service.project).clone() } else { Grants::new() },
        node_name: if task.container.has_placeholders() { state.node_name(task.node) } else { String::new() },
        task: task.id,
        service: task.service.clone(),
        slot: task.slot,
        generation: task.generation,
        desired: task.desired,
        addresses: task.addresses.clone(),
        container: task.container.clone(),
        spec_hash: task.spec_hash.clone(),
        restart: service.map(|s| s.spec.restart).unwrap_or_default(),
        health: task.health.clone(),
        host_ports: task.host_ports.clone(),
        expose: service.map(|s| s.spec.expose.clone()).unwrap_or_default(),
        volumes: task.volumes.clone(),
        drain_ms: task.drain_ms,
        drain_max_ms: drain_max_ms(state, task),
        slot_volumes: state.slot_volumes(task),
        kept_paths: kept_paths(state, task),
        ready_within_ms: service.map_or(UPDATE_DEADLINE_DEFAULT_MS, |s| s.spec.update.deadline_ms),
        fenced: task.lease_ms.is_some(),
        depends_on: service.map(|s| s.spec.depends_on.keys().cloned().collect()).unwrap_or_default(),
        data_checks: data_assignment::checks(state, task),
        fingerprints,
        sync: crate::copies::sync::duty(state, task),
    }
}

/// Clients that are still connected are waited for while another task serves the new ones. One whose successor cannot start
/// before it has stopped keeps to its time.
fn drain_max_ms(state: &State, task: &Task) -> u64 {
    let waits = |other: &Task| other.desired == Desired::Prepare;
    if task.drain_ms == 0 || state.tasks_in(&task.service, task.slot).any(|other| waits(other)) {
        return 0;
    }
    // A task that yields to another project has a shortened drain.
    let spec = state.service(&task.service).map(|service| &service.spec);
    spec.filter(|spec| task.drain_ms >= spec.drain_ms).map_or(0, |spec| spec.drain_max_ms())
}

/// Every node forwards every published port: clients may ask any of them.
fn forwards(state: &State) -> Vec<Forward> {
    let (mut forwards, stand_ins) = (Vec::new(), stand_ins(state));
    for service in state.services().filter(|s| !s.removing) {
        for port in service.spec.ports.iter().filter(|p| p.mode == PortMode::Ingress) {
            let mut old = stand_ins.get(&service.key).into_iter().flatten();
            let of_old = old.find_map(|old| Some((&old.key, shared_port(port, &old.spec)?)));
            let (service, port) = of_old.unwrap_or((&service.key, port));
            forwards.push(Forward { service: service.clone(), port: port.clone() });
        }
    }
    forwards
}
