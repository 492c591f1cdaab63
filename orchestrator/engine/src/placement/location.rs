//! Where the data of one name is, according to the records and the nodes' inventories.
//!
//! A record decides. Without one, the nodes that have the name decide, and if that leaves a doubt, an operator must.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};
use proto_model::inventory::is_path;
use proto_model::spec::ServiceSpec;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::constraint::is_eligible;
use crate::model::data::copies_wanted;
use crate::model::volume::title;
use crate::model::{Need, Tie, Volume};
use crate::state::State;

pub type Nodes = BTreeSet<NodeId>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// No node has it, or the service may leave it behind on a lost node.
    Anywhere,
    Recorded(Nodes),
    /// These nodes have it, and no task has used it yet.
    Found(Nodes),
    /// These nodes have copies, and nothing says which is the right one.
    Ambiguous(Nodes),
}

/// The nodes that have a name without a record of it.
#[derive(Debug, Default)]
pub struct Discovered {
    pub with_data: Nodes,
    /// There it is empty, or it is a directory that another project keeps its data in.
    pub prepared: Nodes,
}

pub fn discovered(state: &State, project: &ProjectName, name: &str) -> Discovered {
    let mut all = Discovered::default();
    for (node, found) in state.found_on(name).filter(|(node, _)| state.record_on(project, name, *node).is_none()) {
        let is_anothers = is_path(name) && state.records_of(name).any(|volume| volume.key.node == node);
        if found.is_empty || is_anothers {
            all.prepared.insert(node)
        } else {
            all.with_data.insert(node)
        };
    }
    all
}

/// Whether `locate` depends on the inventories, so that all nodes must have answered for the name first.
pub fn is_open(state: &State, project: &ProjectName, need: &Need) -> bool {
    match need.tie {
        Tie::Node => !state.copies(project, &need.name).iter().any(|copy| copy.is_live()),
        Tie::Preferred | Tie::Portable | Tie::Shared => need.is_path() || need.external,
    }
}

/// Where the tasks of a replicated service find what they need.
pub fn locate(state: &State, project: &ProjectName, spec: &ServiceSpec, need: &Need) -> Location {
    if need.tie != Tie::Node {
        return wherever_it_is(state, spec, need);
    }
    let copies = state.copies(project, &need.name);
    let mut live: Vec<&Arc<Volume>> = copies.iter().copied().filter(|copy| copy.is_live()).collect();
    // A project that also mounts a shared volume in a global service has copies of its own, which are not the data.
    let shares = |project: &ProjectName| state.takes_part_in_sharing(project, &need.name);
    if copies_wanted(spec) == 1 && shares(project) && !live.iter().any(|copy| copy.is_primary) {
        let is_primary = |copy: &&Arc<Volume>| copy.is_live() && copy.is_primary && shares(&copy.key.project);
        let primaries = Vec::from_iter(state.records_of(&need.name).filter(is_primary));
        if !primaries.is_empty() {
            live = primaries;
        }
    }
    if !live.is_empty() {
        return among_records(state, project, spec, &live);
    }
    let Discovered { with_data, prepared } = discovered(state, project, &need.name);
    let is_at_hand =
        |copy: &&&Arc<Volume>| !copy.removing && state.is_node_up(copy.key.node) && !state.is_missing(copy);
    let abandoned: Nodes = copies.iter().filter(is_at_hand).map(|copy| copy.key.node).collect();
    if !abandoned.is_empty() {
        return Location::Ambiguous(&abandoned | &with_data);
    }
    if with_data.is_empty() {
        let usable: Nodes = prepared.iter().copied().filter(|node| can_run(state, spec, *node)).collect();
        return match (usable.is_empty(), need.external && !prepared.is_empty()) {
            (false, _) => Location::Found(usable),
            (true, true) => Location::Found(prepared),
            (true, false) => Location::Anywhere,
        };
    }
    let nodes = prefer(with_data, |node| is_of_compose(state, project, &need.name, node));
    let nodes = prefer(nodes, |node| is_allowed(state, spec, node));
    let is_one_store = nodes.iter().all(|node| state.found(*node, &need.name).is_some_and(|found| found.is_remote));
    if nodes.len() <= copies_wanted(spec) || is_one_store { Location::Found(nodes) } else { Location::Ambiguous(nodes) }
}

fn among_records(state: &State, project: &ProjectName, spec: &ServiceSpec, live: &[&Arc<Volume>]) -> Location {
    // `on_lost: replace` never leaves another project's volume behind.
    let pinning = || live.iter().filter(|copy| copy.key.project != *project || state.pins_tasks(copy, spec));
    let nodes: Nodes = pinning().map(|copy| copy.key.node).collect();
    if nodes.is_empty() {
        return Location::Anywhere;
    }
    let is_per_node =
        || state.services_of(project).any(|s| copies_wanted(&s.spec) >= nodes.len() && s.mounts(&live[0].docker_name));
    if nodes.len() <= copies_wanted(spec) {
        return Location::Recorded(nodes);
    }
    let has_slot = |copy: &Volume| copy.last_slot.map(|slot| slot.0 <= spec.replicas);
    let primary: Nodes = pinning().filter(|copy| copy.is_primary).map(|copy| copy.key.node).collect();
    if copies_wanted(spec) == 1 && primary.len() == 1 {
        return Location::Recorded(primary);
    }
    if is_per_node() {
        let has_slots = spec.placement.max_per_node > 0;
        let had_slot = |node: NodeId| has_slots && live.iter().any(|c| c.key.node == node && has_slot(c) == Some(true));
        let is_primary = |node: NodeId| primary.contains(&node);
        return Location::Recorded(match copies_wanted(spec) {
            1 => likeliest(state, project, &live[0].docker_name, prefer(prefer(nodes, is_primary), had_slot)),
            _ if nodes.iter().any(|node| had_slot(*node)) => prefer(nodes, had_slot),
            _ => prefer(nodes, is_primary),
        });
    }
    let used: Nodes = pinning().filter(|copy| state.is_volume_used(copy)).map(|copy| copy.key.node).collect();
    if !used.is_empty() {
        return Location::Recorded(used);
    }
    let is_of_slot = |node: NodeId| live.iter().any(|copy| copy.key.node == node && has_slot(copy) != Some(false));
    let nodes = prefer(prefer(nodes, is_of_slot), |node| is_allowed(state, spec, node));
    // Before State 11, replicas with a host path were spread over the nodes. They go on with a directory on each.
    let is_spread = live[0].is_path() && nodes.len() <= spec.replicas as usize;
    if nodes.len() <= copies_wanted(spec) || is_spread { Location::Recorded(nodes) } else { Location::Ambiguous(nodes) }
}

/// Of the copies that a service has on several nodes, those on which another service that has only one may begin.
fn likeliest(state: &State, project: &ProjectName, name: &str, nodes: Nodes) -> Nodes {
    let nodes = prefer(nodes, |node| is_of_compose(state, project, name, node));
    prefer(nodes, |node| state.found(node, name).is_some_and(|found| !found.is_empty))
}

/// Whether Docker Compose's containers of the project mount the node's copy.
fn is_of_compose(state: &State, project: &ProjectName, name: &str, node: NodeId) -> bool {
    let mut containers = state.inventory(node).into_iter().flat_map(|i| i.compose_of(project.as_str()));
    containers.any(|container| container.mounts.values().any(|own| own == name))
}

/// Configuration and shared storage tie a task to no node, but a node that has them is better than one that has not.
fn wherever_it_is(state: &State, spec: &ServiceSpec, need: &Need) -> Location {
    let having = state.found_on(&need.name).filter(|(_, found)| need.external || need.is_path() && !found.is_empty);
    let nodes: Nodes = having.map(|(node, _)| node).filter(|node| can_run(state, spec, *node)).collect();
    if nodes.is_empty() { Location::Anywhere } else { Location::Found(nodes) }
}

/// Those of the nodes that have a quality, or all if none has it.
fn prefer(nodes: Nodes, quality: impl Fn(NodeId) -> bool) -> Nodes {
    Some(nodes.iter().copied().filter(|node| quality(*node)).collect::<Nodes>())
        .filter(|n| !n.is_empty())
        .unwrap_or(nodes)
}

fn is_allowed(state: &State, spec: &ServiceSpec, node: NodeId) -> bool {
    state.node(node).is_some_and(|node| is_eligible(spec, node))
}

fn can_run(state: &State, spec: &ServiceSpec, node: NodeId) -> bool {
    state.node(node).is_some_and(|node| node.is_up() && !node.draining && is_eligible(spec, node))
}

/// `host-a and host-b`; of many nodes only the first few.
pub fn node_names(state: &State, nodes: &Nodes) -> String {
    const NAMED: usize = 5;
    let mut names: Vec<String> = nodes.iter().map(|node| state.node_name(*node)).collect();
    names.sort();
    if names.len() > NAMED {
        let more = names.split_off(NAMED - 1).len();
        names.push(format!("{more} more"));
    }
    match names.split_last() {
        Some((last, first @ [_, ..])) => format!("{} and {last}", first.join(", ")),
        _ => names.concat(),
    }
}

/// What is wrong with `Location::Ambiguous`, and what to do.
pub fn ambiguity(state: &State, project: &ProjectName, need: &Need, nodes: &Nodes) -> (String, String) {
    let problem = match nodes.len() {
        1 => format!(
            "the only copy of {need} is on {}, and may be out of date because it was abandoned earlier",
            node_names(state, nodes)
        ),
        _ => format!(
            "{need} exists on {}, and the cluster cannot determine which copy is current",
            node_names(state, nodes)
        ),
    };
    let title = title(project, &need.name);
    let choose = format!(
        "choose a copy from `ctl volume list`, then run `{}`",
        command!("ctl volume use {} --node NODE", title)
    );
    let or = match nodes.len() {
        1 => ". Only if you want to start without data, specify another node and add --empty".to_owned(),
        _ => format!(
            ". If all copies are the same network storage, set `x-wherry: {{shared_storage: [{}]}}` instead",
            need.key
        ),
    };
    (problem, choose + &or)
}
