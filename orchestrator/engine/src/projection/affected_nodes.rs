//! Computes which nodes a State change may affect, so that only their assignments are recomputed.
//!
//! Conservative: a listed node may turn out unchanged. Cheap for small changes. Used by `assignment`.

use proto_model::assignment::Desired;
use proto_model::id::NodeId;
use proto_model::inventory::{DELETED, Inventory, PREVIOUS};
use proto_model::spec::{PortMode, PortSpec};
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::copies::sync::concerned_nodes;
use crate::model::Service;
use crate::state::State;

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

/// The nodes whose assignment sets may differ in more than their revision.
pub fn affected_nodes(before: &State, after: &State) -> AffectedNodes {
    // An adoption can turn a project into a preview, or back.
    let moved =
        before.cluster() != after.cluster() || before.epoch() != after.epoch() || before.recovery != after.recovery;
    let is_regranted = before.project_settings != after.project_settings;
    if moved || is_regranted || before.version() != after.version() || before.volume_grants != after.volume_grants {
        return AffectedNodes::All;
    }
    let (mut nodes, mut all) = (BTreeSet::new(), false);
    for [old, new] in State::services_changed(before, after) {
        // Every node forwards every published port.
        all |= forwarded(old) != forwarded(new);
        // Assignments include the service's restart policy and health check.
        nodes.extend(old.or(new).into_iter().flat_map(|service| after.tasks_of(&service.key)).map(|task| task.node));
        // Another project's volume is held for as long as a service mounts it.
        for service in old.into_iter().chain(new) {
            let project = &service.key.project;
            let records = service.volumes.iter().flat_map(|(key, v)| after.records_of(&v.name_in_docker(project, key)));
            nodes.extend(records.filter(|record| record.key.project != *project).map(|record| record.key.node));
        }
    }
    for task in State::tasks_changed(before, after).flatten().flatten() {
        nodes.insert(task.node);
        // The old task's drain time depends on whether a prepared replacement is waiting for it.
        if task.desired == Desired::Prepare {
            nodes.extend(after.tasks_in(&task.service, task.slot).map(|other| other.node));
        }
    }
    nodes.extend(State::volumes_changed(before, after).flatten().flatten().map(|volume| volume.key.node));
    nodes.extend(State::deleted_changed(before, after));
    for [old, new] in State::projects_changed(before, after) {
        // A new task's kept paths depend on who has made its release.
        let services = new.into_iter().flat_map(|project| after.services_of(&project.name));
        let tasks = services.flat_map(|service| after.tasks_of(&service.key));
        // Its fingerprints depend on the project's id, and on the copies of its volumes.
        let [was, is] = [old, new].map(|project| project.map(|project| (project.uid, &project.spec().copies)));
        nodes.extend(tasks.filter(|task| was != is || !task.has_container()).map(|task| task.node));
        // Volumes are held only for as long as their project exists.
        if old.map(|project| project.deletion) != new.map(|project| project.deletion) {
            let volumes = old.or(new).into_iter().flat_map(|project| after.volumes_in(&project.name));
            nodes.extend(volumes.map(|volume| volume.key.node));
            let with_previous = after.inventories().filter(|(_, inventory)| previous(inventory).next().is_some());
            nodes.extend(with_previous.map(|(node, _)| node));
        }
    }
    if !before.inventories.ptr_eq(&after.inventories) {
        for (node, now) in &after.inventories {
            let was = before.inventory(*node);
            if !was.is_some_and(|was| Arc::ptr_eq(was, now))
                && was.into_iter().flat_map(|was| previous(was)).ne(previous(now))
            {
                nodes.insert(*node);
            }
        }
    }
    for [old, new] in State::nodes_changed(before, after) {
        let [was, is] = [old, new].map(|node| node.map(|node| (&node.network, &node.verdicts, &node.info)));
        if was != is {
            nodes.extend(old.or(new).map(|node| node.info.id));
        }
        // Data checks say whether a volume has a standby copy.
        if let (Some(removed), None) = (old, new) {
            let copied =
                after.volumes().filter(|v| v.standby.mirror().is_some_and(|copy| copy.node == removed.info.id));
            nodes.extend(copied.map(|volume| volume.key.node));
        }
    }
    nodes.extend(with_sync_duties(before, after));
    if all { AffectedNodes::All } else { AffectedNodes::These(nodes) }
}

/// A database's duty and its follower's depend on each other's tasks, on the volume and on the project's file.
fn with_sync_duties(before: &State, after: &State) -> Vec<NodeId> {
    let tasks = State::tasks_changed(before, after).flatten().flatten().filter(|task| !task.volumes.is_empty());
    let volumes = State::volumes_changed(before, after).flatten().flatten().map(|volume| &volume.key.project);
    let projects = State::projects_changed(before, after).flatten().flatten().map(|project| &project.name);
    let changed = BTreeSet::from_iter(tasks.map(|task| &task.service.project).chain(volumes).chain(projects));
    let both = changed.into_iter().flat_map(|project| [before, after].map(|state| concerned_nodes(state, project)));
    both.flatten().collect()
}

/// The ports of a service that all nodes publish.
fn forwarded(service: Option<&Arc<Service>>) -> Vec<&PortSpec> {
    let ports = service.filter(|s| !s.removing || s.is_standing_in()).into_iter().flat_map(|s| &s.spec.ports);
    ports.filter(|port| port.mode == PortMode::Ingress).collect()
}

/// The volumes that are held without a record, each with its project.
fn previous(inventory: &Inventory) -> impl Iterator<Item = (&String, &String)> {
    let set_aside = inventory.found.iter().filter(|(name, _)| name.contains(PREVIOUS) || name.contains(DELETED));
    set_aside.map(|(name, found)| (name, &found.project))
}
