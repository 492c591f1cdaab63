//! Tracks node capacity while a plan is built, so that each placement accounts for the earlier ones.
//!
//! The usage of existing tasks comes from State's index; only the plan's additions are counted here.

use imbl::OrdMap;
use proto_model::id::{NodeId, ServiceKey};
use proto_model::revision::Time;
use proto_model::spec::{PortSpec, Reservations};
use std::collections::{BTreeMap, BTreeSet};

use crate::model::data::name_of;
use crate::model::{Node, Service, Task, Usage};
use crate::state::State;

/// The tasks of one service on one node. Those that stay decide how it is spread, and the others only break ties.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskCount {
    pub staying: u32,
    /// Outdated or stopping.
    pub leaving: u32,
}

/// Free capacity by node.
#[derive(Debug, Clone, Default)]
pub struct FreeCapacity {
    now: Time,
    /// Usage of existing tasks.
    held: OrdMap<NodeId, Usage>,
    /// Usage of the tasks that this plan adds.
    planned: BTreeMap<NodeId, Usage>,
    /// The number of planned tasks per service and node.
    planned_of: BTreeMap<ServiceKey, BTreeMap<NodeId, u32>>,
    /// The nodes of the planned tasks that mount a volume or host path, by its name.
    planned_data_nodes: BTreeMap<String, BTreeSet<NodeId>>,
    /// The same for the first task of a service that has only one copy of it, which makes that copy the primary one.
    planned_primaries: BTreeMap<String, NodeId>,
    /// Nodes that a plan marks as lost.
    lost: BTreeSet<NodeId>,
}

// === impl FreeCapacity ===

impl FreeCapacity {
    /// Capacity at the time of the last command.
    pub fn of(state: &State) -> FreeCapacity {
        FreeCapacity::at(state, state.clock())
    }

    /// Capacity at cluster time `now`, which determines whether released IP addresses are reusable.
    pub fn at(state: &State, now: Time) -> FreeCapacity {
        FreeCapacity { now: now.max(state.clock()), held: state.usage().clone(), ..FreeCapacity::default() }
    }

    /// Treats a task's resources as free, for placing its replacement.
    pub fn release(&mut self, task: &Task) {
        if let Some(held) = self.held.get_mut(&task.node) {
            held.release(task);
        }
    }

    /// The plan marks this node as lost: nothing is placed there.
    pub fn lose(&mut self, node: NodeId) {
        self.lost.insert(node);
    }

    pub fn is_lost(&self, node: NodeId) -> bool {
        self.lost.contains(&node)
    }

    /// Accounts for a planned task of `service` on `node`.
    pub fn place(&mut self, node: NodeId, service: &Service) {
        let planned = self.planned.entry(node).or_default();
        planned.hold(&service.spec.reservations, &service.host_ports());
        if !self.planned_of.contains_key(&service.key) {
            self.planned_of.insert(service.key.clone(), BTreeMap::new());
        }
        if let Some(of) = self.planned_of.get_mut(&service.key) {
            *of.entry(node).or_default() += 1;
        }
        let mounts = service.spec.container.mounts.iter();
        for name in mounts.filter_map(|mount| name_of(&service.key.project, mount, &service.volumes)) {
            if service.uses_primary_copy() {
                self.planned_primaries.entry(name.clone()).or_insert(node);
            }
            self.planned_data_nodes.entry(name).or_default().insert(node);
        }
    }

    /// What is reserved on a node.
    pub fn reserved(&self, node: NodeId) -> Reservations {
        let (held, planned) = (self.held.get(&node), self.planned.get(&node));
        let both = || held.into_iter().chain(planned).map(|u| u.reserved);
        Reservations {
            cpu_millis: both().map(|r| r.cpu_millis).sum(),
            memory_bytes: both().map(|r| r.memory_bytes).sum(),
        }
    }

    pub fn tasks(&self, node: NodeId) -> u32 {
        self.held.get(&node).map_or(0, |u| u.tasks) + self.planned.get(&node).map_or(0, |u| u.tasks)
    }

    /// How full a node is: the larger reserved share of processor and memory in thousandths, then its tasks.
    pub fn load(&self, node: &Node) -> (u64, u32) {
        let reserved = self.reserved(node.info.id);
        let cpu = share(reserved.cpu_millis, node.info.cpu_millis);
        let memory = share(reserved.memory_bytes, node.info.memory_bytes);
        (cpu.max(memory), self.tasks(node.info.id))
    }

    /// How many tasks of a service each node has, the planned ones included; nodes without any are absent.
    pub fn tasks_of(&self, state: &State, service: &Service) -> BTreeMap<NodeId, TaskCount> {
        let planned = self.planned_of.get(&service.key).into_iter().flatten();
        let mut counts =
            BTreeMap::from_iter(planned.map(|(node, &staying)| (*node, TaskCount { staying, leaving: 0 })));
        for task in state.tasks_of(&service.key) {
            let count = counts.entry(task.node).or_default();
            match task.is_wanted() && task.spec_hash == service.spec_hash {
                true => count.staying += 1,
                false => count.leaving += 1,
            }
        }
        counts
    }

    /// The number of tasks that the plan adds to a node, and the plan's cluster time.
    pub fn placed(&self, node: NodeId) -> (usize, Time) {
        (self.planned.get(&node).map_or(0, |u| u.tasks as usize), self.now)
    }

    /// How many tasks of a service a plan places on a node.
    pub fn placed_of(&self, node: NodeId, service: &ServiceKey) -> u32 {
        self.planned_of.get(service).and_then(|of| of.get(&node)).copied().unwrap_or(0)
    }

    /// The nodes on which a plan places tasks of a service.
    pub fn planned_nodes(&self, service: &ServiceKey) -> BTreeSet<NodeId> {
        self.planned_of.get(service).into_iter().flat_map(|of| of.keys().copied()).collect()
    }

    /// The nodes on which a plan places tasks that mount the data of this name, if it places any.
    pub fn planned_data_nodes(&self, name: &str) -> Option<&BTreeSet<NodeId>> {
        self.planned_data_nodes.get(name)
    }

    pub fn planned_primary(&self, name: &str) -> Option<NodeId> {
        self.planned_primaries.get(name).copied()
    }

    /// Is this host port taken on a node? No address means all addresses.
    pub fn is_port_taken(&self, node: NodeId, port: &PortSpec) -> bool {
        let held = self.held.get(&node).is_some_and(|u| u.has_port(port));
        held || self.planned.get(&node).is_some_and(|u| u.has_port(port))
    }
}

fn share(part: u64, whole: u64) -> u64 {
    u64::try_from(u128::from(part) * 1000 / u128::from(whole.max(1))).unwrap_or(u64::MAX)
}
