//! Scores eligible nodes: first by spread preferences, then by fewest tasks of the service, then by load.

use proto_model::id::NodeId;
use proto_model::spec::ServiceSpec;
use std::collections::BTreeMap;

use super::FreeCapacity;
use super::constraint::value_of;
use super::free_capacity::TaskCount;
use crate::model::{Node, Service};
use crate::state::State;

/// Compared in order, lower is better: the service's task count at each spread level (see `Spread::shared`), its tasks
/// on the node, the node's reserved share in thousandths, and the node's total tasks.
pub type Score = (Vec<u32>, TaskCount, u64, u32);

/// Where the tasks of one service are.
#[derive(Debug, Clone)]
pub struct Spread {
    /// Task count per node; nodes with none are absent.
    pub tasks: BTreeMap<NodeId, TaskCount>,
    /// The tasks that stay, per prefix of spread values, such as `[zone]` and `[zone, rack]`.
    groups: BTreeMap<Vec<String>, u32>,
}

// === impl Spread ===

impl Spread {
    /// Counts the service's existing and planned tasks.
    pub fn of(state: &State, free_capacity: &FreeCapacity, service: &Service) -> Spread {
        let tasks = free_capacity.tasks_of(state, service);
        let mut spread = Spread { tasks, groups: BTreeMap::new() };
        if !service.spec.placement.spread.is_empty() {
            for (id, count) in spread.tasks.clone() {
                if let Some(node) = state.node(id) {
                    spread.count(&values(&service.spec, node), count.staying);
                }
            }
        }
        spread
    }

    /// Adds `more` tasks to every prefix of `values`.
    pub fn count(&mut self, values: &[String], more: u32) {
        for end in 1..=values.len() {
            *self.groups.entry(values[..end].to_vec()).or_default() += more;
        }
    }

    /// The task count for each prefix of `values`: for example in the same zone, then in the same zone and rack.
    pub fn shared(&self, values: &[String]) -> Vec<u32> {
        (1..=values.len()).map(|end| self.groups.get(&values[..end]).copied().unwrap_or(0)).collect()
    }
}

/// The node's value for each of the service's spread attributes.
pub fn values(spec: &ServiceSpec, node: &Node) -> Vec<String> {
    spec.placement.spread.iter().map(|attribute| value_of(node, attribute).into_owned()).collect()
}

/// The node's score for one more task of the service.
pub fn score(free_capacity: &FreeCapacity, spread: &Spread, service: &Service, node: &Node) -> Score {
    let (share, tasks) = free_capacity.load(node);
    let here = spread.tasks.get(&node.info.id).copied().unwrap_or_default();
    (spread.shared(&values(&service.spec, node)), here, share, tasks)
}
