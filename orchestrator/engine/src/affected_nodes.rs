//! Computes which nodes a State change may affect, so that only their assignments are recomputed.
//!
//! Conservative: a listed node may turn out unchanged. Cheap for small changes. Used by `dispatcher` and the simulator.

use proto::assignment::Desired;
use proto::id::NodeId;
use proto::spec::{PortMode, PortSpec};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::model::Service;
use super::state::State;

/// Which data sent to agents may have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeImpact {
    /// The nodes whose assignment sets may differ in more than their revision.
    pub sets: AffectedNodes,
    /// The endpoint table may differ, apart from its revision.
    pub names: bool,
}

/// The nodes whose assignment sets may have changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AffectedNodes {
    All,
    These(BTreeSet<NodeId>),
}

// === impl AffectedNodes ===

impl AffectedNodes {
    pub fn has(&self, node: NodeId) -> bool {
        match self {
            AffectedNodes::All => true,
            AffectedNodes::These(nodes) => nodes.contains(&node),
        }
    }
}

/// Diffs two States to find which assignment sets, and whether the endpoint table, may have changed.
pub fn news(before: &State, after: &State) -> ChangeImpact {
    let moved = before.cluster() != after.cluster() || before.epoch() != after.epoch();
    if moved || before.version() != after.version() {
        return ChangeImpact { sets: AffectedNodes::All, names: true };
    }
    let (mut nodes, mut all, mut names) = (BTreeSet::new(), false, !before.servers().eq(after.servers()));
    names |= before.gateway() != after.gateway();
    for [old, new] in State::services_moved(before, after) {
        names = true;
        // Every node forwards every published port.
        all |= forwarded(old) != forwarded(new);
        // Assignments include the service's restart policy and health check.
        nodes.extend(old.or(new).into_iter().flat_map(|service| after.tasks_of(&service.key)).map(|task| task.node));
    }
    for task in State::tasks_moved(before, after).flatten().flatten() {
        names = true;
        nodes.insert(task.node);
        // The old task's drain time depends on whether a prepared replacement is waiting for it.
        if task.desired == Desired::Prepare {
            nodes.extend(after.tasks_of(&task.service).filter(|other| other.slot == task.slot).map(|other| other.node));
        }
    }
    nodes.extend(State::volumes_moved(before, after).flatten().flatten().map(|volume| volume.key.node));
    for [old, new] in State::nodes_moved(before, after) {
        names |= old.map(|node| (node.is_up(), &node.info)) != new.map(|node| (node.is_up(), &node.info));
        if old.map(|node| (&node.network, &node.verdicts)) != new.map(|node| (&node.network, &node.verdicts)) {
            nodes.extend(old.or(new).map(|node| node.info.id));
        }
    }
    ChangeImpact { sets: if all { AffectedNodes::All } else { AffectedNodes::These(nodes) }, names }
}

/// The ports of a service that all nodes publish.
fn forwarded(service: Option<&Arc<Service>>) -> Vec<&PortSpec> {
    let ports = service.filter(|s| !s.removing).into_iter().flat_map(|s| &s.spec.ports);
    ports.filter(|port| port.mode == PortMode::Ingress).collect()
}
