//! The scheduler: filters nodes, scores the rest and picks the best, breaking ties by node id.
//!
//! `place` looks at every node and says why each refused; `Placer` makes the same choices for the many tasks of a plan.

pub mod affinity;
pub mod arrivals;
mod candidates;
mod companions;
pub mod constraint;
pub mod data;
pub mod filter;
pub mod free_capacity;
mod group;
pub mod holders;
pub mod host_paths;
pub(crate) mod layout;
pub mod location;
pub mod moves;
mod placer;
pub mod preemption;
#[cfg(test)]
mod properties;
pub mod rebalance;
pub mod score;
pub mod shutdown;
pub mod slot_set;

use proto_model::id::NodeId;
use std::collections::{BTreeMap, BTreeSet};

use super::model::{Node, Service, Task};
use super::plan::Unplaceable;
use super::state::State;
use companions::{Companions, Objections};
pub use filter::Refusal;
pub use free_capacity::FreeCapacity;
pub use placer::Placer;

/// Marks a refusal whose words are not true of all the nodes that are counted with it.
const EXAMPLE: &str = "for example, ";

/// Chooses a node for one task, or says why there is none. `avoid`: a node not to be chosen.
pub fn place(
    state: &State,
    free_capacity: &FreeCapacity,
    service: &Service,
    avoid: Option<NodeId>,
) -> Result<NodeId, Unplaceable> {
    let mut why = Unplaceable::default();
    let mut marked = BTreeSet::<String>::new();
    let wanted = filter::TaskRequirements::of(state, service);
    let spread = score::Spread::of(state, free_capacity, service);
    let companions = Companions::of(state, service);
    let mut best: Option<(Objections, score::Score, NodeId)> = None;
    for node in state.nodes() {
        why.nodes += 1;
        let verdict = match avoid {
            Some(avoided) if avoided == node.info.id => Err(Refusal::Avoided),
            _ => filter::check_node(state, free_capacity, &wanted, node),
        };
        match verdict {
            Ok(()) => {
                let objections = companions.objections(state, free_capacity, service, node);
                let candidate = (objections, score::score(free_capacity, &spread, service, node), node.info.id);
                if best.as_ref().is_none_or(|b| candidate < *b) {
                    best = Some(candidate);
                }
            }
            Err(refusal) => {
                let entry = why.refusals.entry(refusal.kind().into_owned()).or_insert((0, refusal.to_string()));
                entry.0 += 1;
                if entry.0 > 1 && !marked.contains(&*refusal.kind()) && entry.1 != refusal.to_string() {
                    marked.insert(refusal.kind().into_owned());
                    entry.1.insert_str(0, EXAMPLE);
                }
            }
        }
    }
    best.map(|(.., node)| node).ok_or(why)
}

/// The nodes that can hold one more task, the best first.
pub(crate) fn ranked(state: &State, free_capacity: &FreeCapacity, service: &Service) -> Vec<NodeId> {
    let (wanted, spread) =
        (filter::TaskRequirements::of(state, service), score::Spread::of(state, free_capacity, service));
    let mut nodes =
        Vec::from_iter(state.nodes().filter(|node| filter::check_node(state, free_capacity, &wanted, node).is_ok()));
    nodes.sort_by_cached_key(|node| score::score(free_capacity, &spread, service, node));
    nodes.into_iter().map(|node| node.info.id).collect()
}

/// Checks the one node that a slot is tied to, because the service is global or its volumes are there.
pub fn place_on(
    state: &State,
    free_capacity: &FreeCapacity,
    service: &Service,
    id: NodeId,
) -> Result<NodeId, Unplaceable> {
    let Some(node) = state.node(id) else { return Err(Unplaceable::default()) };
    match filter::check_node(state, free_capacity, &filter::TaskRequirements::on(state, service, id), node) {
        Ok(()) => Ok(id),
        Err(refusal) => {
            let refusals = BTreeMap::from([(refusal.kind().into_owned(), (1, refusal.to_string()))]);
            let (only, has_data) = (Some(node.info.hostname.clone()), !service.is_global());
            Err(Unplaceable { nodes: 1, refusals, only, has_data })
        }
    }
}

/// Chooses a node for a slot's task; only `required_node` is considered if it is set.
pub fn place_slot(
    state: &State,
    free_capacity: &FreeCapacity,
    service: &Service,
    required_node: Option<NodeId>,
) -> Result<NodeId, Unplaceable> {
    match required_node {
        Some(node) => place_on(state, free_capacity, service, node),
        None => place(state, free_capacity, service, None),
    }
}

/// Chooses a node for a stop-first replacement of `old`, preferring the same node. If `required_node` is set, only
/// that node is considered.
pub fn place_replacement(
    state: &State,
    free_capacity: &FreeCapacity,
    service: &Service,
    old: &Task,
    required_node: Option<NodeId>,
) -> Result<NodeId, Unplaceable> {
    let mut free_capacity = free_capacity.clone();
    free_capacity.release(old);
    if let Some(node) = required_node {
        return place_on(state, &free_capacity, service, node);
    }
    let wanted = filter::TaskRequirements::on(state, service, old.node);
    match state.node(old.node) {
        Some(node) if filter::check_node(state, &free_capacity, &wanted, node).is_ok() => Ok(old.node),
        _ => place(state, &free_capacity, service, None),
    }
}

/// Rechecks a placement against the current State. The resources of `succeeds`, the replaced task, count as free.
pub fn fits_now(state: &State, service: &Service, node: &Node, succeeds: Option<&Task>) -> Result<(), Refusal> {
    let mut free_capacity = FreeCapacity::of(state);
    if let Some(task) = succeeds {
        free_capacity.release(task);
    }
    filter::check_node(state, &free_capacity, &filter::TaskRequirements::on(state, service, node.info.id), node)
}
