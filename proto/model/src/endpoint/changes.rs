//! The difference between two endpoint tables. Every node gets it, so it holds only the tasks and nodes that changed.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{EndpointTable, ServiceEndpoints};
use crate::id::{NodeId, ServiceKey, TaskId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointChanges {
    /// The new table without the services, endpoints and nodes that are as before.
    pub changed: EndpointTable,
    pub removed: Vec<ServiceKey>,
    /// Endpoints of the services in `changed` that are gone or replaced.
    pub removed_tasks: BTreeSet<TaskId>,
    pub removed_nodes: BTreeSet<NodeId>,
    /// Otherwise the gateway's table is as before, and left out.
    pub gateway_changed: bool,
}

impl EndpointTable {
    pub fn changes_since(&self, old: &EndpointTable) -> EndpointChanges {
        let mut changed = EndpointTable { services: Default::default(), nodes: Arc::default(), ..self.clone() };
        let (mut removed, mut removed_tasks, mut removed_nodes) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
        for key in self.changed_since(old) {
            let Some(service) = self.services.get(key) else {
                removed.push(key.clone());
                continue;
            };
            let before = old.services.get(key).map_or(&[][..], |service| &service.endpoints);
            let endpoints = difference(before, &service.endpoints, |endpoint| endpoint.task, &mut removed_tasks);
            changed.services.insert(key.clone(), Arc::new(ServiceEndpoints { endpoints, ..(**service).clone() }));
        }
        let gateway_changed = self.gateway != old.gateway;
        if !gateway_changed {
            changed.gateway = Arc::default();
        }
        if self.nodes != old.nodes {
            changed.nodes = difference(&old.nodes, &self.nodes, |node| node.id, &mut removed_nodes).into();
        }
        EndpointChanges { changed, removed, removed_tasks, removed_nodes, gateway_changed }
    }

    /// Turns the table that the changes were taken against into the one they were taken from.
    pub fn apply(
        &mut self,
        EndpointChanges { changed, removed, removed_tasks, removed_nodes, gateway_changed }: EndpointChanges,
    ) {
        let EndpointTable { mut services, mut nodes, gateway, .. } = std::mem::replace(self, changed);
        if !gateway_changed {
            self.gateway = gateway;
        }
        for (key, mut service) in std::mem::take(&mut self.services) {
            let before = services.get(&key).into_iter().flat_map(|service| &service.endpoints);
            let kept = before.filter(|endpoint| !removed_tasks.contains(&endpoint.task));
            Arc::make_mut(&mut service).endpoints = merge(kept, &service.endpoints, |e| (e.slot, e.task));
            services.insert(key, service);
        }
        for key in &removed {
            services.remove(key);
        }
        if !self.nodes.is_empty() || !removed_nodes.is_empty() {
            let kept = nodes.iter().filter(|node| !removed_nodes.contains(&node.id));
            nodes = merge(kept, &self.nodes, |node| node.id).into();
        }
        (self.services, self.nodes) = (services, nodes);
    }
}

/// The items that are new or other. Adds the ids of those that are gone or other to `removed`.
fn difference<T: Clone + PartialEq, Id: Ord>(
    old: &[T],
    new: &[T],
    id: fn(&T) -> Id,
    removed: &mut BTreeSet<Id>,
) -> Vec<T> {
    let mut old: BTreeMap<Id, &T> = old.iter().map(|item| (id(item), item)).collect();
    let mut changed = Vec::new();
    for item in new {
        if old.get(&id(item)) == Some(&item) {
            old.remove(&id(item));
        } else {
            changed.push(item.clone());
        }
    }
    removed.extend(old.into_keys());
    changed
}

fn merge<'a, T: Clone, Key: Ord>(kept: impl Iterator<Item = &'a T>, changed: &'a [T], order: fn(&T) -> Key) -> Vec<T> {
    let mut all: Vec<T> = kept.chain(changed).cloned().collect();
    all.sort_by_key(order);
    all
}
