//! A service's desired slots: 1 to `replicas`, or one per eligible node for a global service.
//!
//! Eligibility uses the scheduler's constraints and ignores capacity. Used by `reconcile`, `apply` and `explain`.

use proto_model::id::{NodeId, Slot};
use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Node, Service, Task};
use crate::placement::filter::check_eligible;
use crate::placement::moves::is_vacated;
use crate::state::State;

/// The slots that a service should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SlotSet {
    /// Slots 1 to n.
    Replicas(u32),
    /// One slot per eligible node.
    Nodes(BTreeMap<Slot, SlotNode>),
}

/// The node of a slot of a global service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotNode {
    pub node: NodeId,
    /// No task is wanted on a node that is down.
    pub is_up: bool,
}

/// The node's slot number in every global service. Stable for the node's lifetime.
pub fn slot_of(node: &Node) -> Slot {
    Slot(node.subnet_index + 1)
}

// === impl SlotSet ===

impl SlotSet {
    /// The service's desired slots in the current State.
    pub fn of(state: &State, service: &Service) -> SlotSet {
        if !service.is_global() {
            return SlotSet::Replicas(service.replicas());
        }
        let nodes = state.nodes().filter(|n| check_eligible(&service.spec, n).is_ok() && !is_vacated(state, n));
        SlotSet::Nodes(nodes.map(|n| (slot_of(n), SlotNode { node: n.info.id, is_up: n.is_up() })).collect())
    }

    /// Treats `nodes` as down, because their status is about to change.
    pub(crate) fn without(mut self, nodes: &BTreeSet<NodeId>) -> SlotSet {
        if let SlotSet::Nodes(nodes_by_slot) = &mut self {
            for slot_node in nodes_by_slot.values_mut().filter(|h| nodes.contains(&h.node)) {
                slot_node.is_up = false;
            }
        }
        self
    }

    /// The slots that should have a task, in ascending order.
    pub fn iter(&self) -> Box<dyn Iterator<Item = Slot> + '_> {
        match self {
            SlotSet::Replicas(replicas) => Box::new((1..=*replicas).map(Slot)),
            SlotSet::Nodes(nodes_by_slot) => {
                Box::new(nodes_by_slot.iter().filter(|(_, h)| h.is_up).map(|(slot, _)| *slot))
            }
        }
    }

    pub fn count(&self) -> u32 {
        match self {
            SlotSet::Replicas(replicas) => *replicas,
            SlotSet::Nodes(nodes_by_slot) => {
                u32::try_from(nodes_by_slot.values().filter(|h| h.is_up).count()).unwrap_or(u32::MAX)
            }
        }
    }

    /// Whether the slot should have a task now.
    pub fn contains(&self, slot: Slot) -> bool {
        match self {
            SlotSet::Replicas(replicas) => (1..=*replicas).contains(&slot.0),
            SlotSet::Nodes(nodes_by_slot) => nodes_by_slot.get(&slot).is_some_and(|h| h.is_up),
        }
    }

    /// Like `contains`, but includes the slots of nodes that are down.
    pub(crate) fn contains_even_if_down(&self, slot: Slot) -> bool {
        self.contains(slot) || self.node_of(slot).is_some()
    }

    /// The node of a global service's slot; `None` for a replicated service or an unknown slot.
    pub fn node_of(&self, slot: Slot) -> Option<NodeId> {
        match self {
            SlotSet::Replicas(_) => None,
            SlotSet::Nodes(nodes_by_slot) => nodes_by_slot.get(&slot).map(|h| h.node),
        }
    }

    /// Whether the task's slot exists and, for a global service, the task is on that slot's node (even if down).
    pub fn includes_task(&self, task: &Task) -> bool {
        match self {
            SlotSet::Replicas(replicas) => task.slot.0 <= *replicas,
            SlotSet::Nodes(_) => self.node_of(task.slot) == Some(task.node),
        }
    }

    pub fn is_global(&self) -> bool {
        matches!(self, SlotSet::Nodes(_))
    }

    /// False only for a global service with no eligible node that is up.
    pub fn has_any(&self) -> bool {
        !self.is_global() || self.count() > 0
    }
}
