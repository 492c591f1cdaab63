//! Looks ahead for the services that must run on a task's node, because the first of them chooses it for all.
//!
//! This ranks nodes and refuses none. If no node suits all of the services, those that can run still do.

use proto_model::id::{NodeId, Slot};
use std::sync::Arc;

use super::FreeCapacity;
use super::affinity::AffinityRules;
use super::data::can_run;
use super::group;
use super::location::{Location, Nodes, locate};
use crate::model::{Node, Service, Tie};
use crate::state::State;

/// Compared in order, lower is better.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Objections {
    /// Volumes and paths of the companions that are on other nodes.
    data_elsewhere: usize,
    /// Companions that may not run on the node.
    excluded: usize,
    lacks_room: bool,
    /// Companions that would have to move.
    running_elsewhere: usize,
}

#[derive(Debug)]
pub struct Companions {
    members: Vec<(Arc<Service>, AffinityRules)>,
    /// For each volume or path that exists, the nodes that have it.
    data: Vec<Nodes>,
}

impl Companions {
    pub fn of(state: &State, service: &Service) -> Companions {
        let (mut members, mut data) = (Vec::new(), Vec::new());
        for (other, needs) in group::companions(state, service) {
            for need in needs.iter().filter(|need| need.tie != Tie::Shared) {
                if let Location::Recorded(nodes) | Location::Found(nodes) =
                    locate(state, &other.key.project, &other.spec, need)
                {
                    data.push(nodes);
                }
            }
            data.extend(state.volume_node(&other, Slot(1)).map(|node| Nodes::from([node])));
            let rules = AffinityRules::of(state, &other).without_beside();
            members.push((other, rules));
        }
        Companions { members, data }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn objections(&self, state: &State, free: &FreeCapacity, service: &Service, node: &Node) -> Objections {
        let (id, mut found) = (node.info.id, Objections::default());
        if self.is_empty() {
            return found;
        }
        found.data_elsewhere = self.data.iter().filter(|nodes| !nodes.contains(&id)).count();
        for (other, rules) in &self.members {
            let is_absent = tasks_on(state, free, other, id) == 0;
            let lacks_port =
                is_absent && other.host_ports().iter().any(|p| p.published != 0 && free.is_port_taken(id, p));
            found.excluded +=
                usize::from(lacks_port || !can_run(state, other, node) || rules.check(state, free, id).is_err());
            let has_tasks =
                || state.tasks_of(&other.key).any(|t| t.is_wanted()) || !free.planned_nodes(&other.key).is_empty();
            found.running_elsewhere += usize::from(is_absent && has_tasks());
        }
        let mut reserved = free.reserved(id);
        for one in self.members.iter().map(|(other, _)| &**other).chain([service]) {
            // A job or a sleeping service needs room later.
            let missing = u64::from(one.replicas().max(1).saturating_sub(tasks_on(state, free, one, id)));
            let add = |sum: &mut u64, each: u64| *sum = sum.saturating_add(each.saturating_mul(missing));
            add(&mut reserved.cpu_millis, one.spec.reservations.cpu_millis);
            add(&mut reserved.memory_bytes, one.spec.reservations.memory_bytes);
        }
        found.lacks_room = reserved.cpu_millis > node.info.cpu_millis || reserved.memory_bytes > node.info.memory_bytes;
        found
    }
}

fn tasks_on(state: &State, free: &FreeCapacity, service: &Service, node: NodeId) -> u32 {
    state.tasks_on(node).filter(|task| task.service == service.key).count() as u32 + free.placed_of(node, &service.key)
}
