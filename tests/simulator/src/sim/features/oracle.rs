//! Whether a placement exists, by trying all of them. It follows the manual, and shares no code with the scheduler.
//!
//! It puts no reservation on a small host, because the scheduler does not promise to pack tasks optimally.

use proto::id::{NodeId, ServiceName};
use proto::spec::{ProjectSpec, Reservations, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

use super::machine::Machine;
use super::project::{data_of, has_portable_paths, is_on_every_node};

pub type Nodes = BTreeSet<NodeId>;
pub type Placement<'a> = BTreeMap<&'a ServiceName, Nodes>;

/// What cannot move any more.
#[derive(Debug, Default)]
pub struct Fixed {
    /// The copies of each volume and host path.
    pub data: BTreeMap<String, Nodes>,
    /// The copy that services with only one have used.
    pub primaries: BTreeMap<String, NodeId>,
    /// By service and slot.
    pub replicas: BTreeMap<ServiceName, BTreeMap<u32, NodeId>>,
}

/// The sets of nodes that a service may still get.
type Choices<'a> = (&'a ServiceName, Vec<&'a Nodes>);

pub fn placement<'a>(project: &'a ProjectSpec, machines: &[Machine], fixed: &Fixed) -> Option<Placement<'a>> {
    let subset = |bits: u32| machines.iter().filter(|m| bits >> (m.number - 1) & 1 == 1).map(|m| m.id()).collect();
    let subsets: Vec<Nodes> = (1..1 << machines.len()).map(subset).collect();
    let choices = project.services.iter().map(|(name, service)| {
        let suit = |nodes: &&Nodes| suits(service, machines, nodes) && respects(fixed, name, service, nodes);
        (name, subsets.iter().filter(suit).collect())
    });
    let mut found = search(project, &Vec::from_iter(choices))?;
    found.reverse();
    Some(project.services.keys().zip(found).collect())
}

/// The nodes of each service, the last one first.
fn search(project: &ProjectSpec, open: &[Choices<'_>]) -> Option<Vec<Nodes>> {
    let Some(((name, own), others)) = open.split_first() else { return Some(Vec::new()) };
    own.iter().filter(|_| others.iter().all(|(_, choices)| !choices.is_empty())).find_map(|here| {
        let mut left = others.to_vec();
        for (other, choices) in &mut left {
            choices
                .retain(|there| allows(project, name, here, other, there) && allows(project, other, there, name, here));
        }
        let mut found = search(project, &left)?;
        found.push((*here).clone());
        Some(found)
    })
}

/// The volumes and host paths that tie a service to a node.
pub fn local_data(service: &ServiceSpec) -> impl Iterator<Item = &str> {
    let are_paths_free = has_portable_paths(service) || service.job.is_some() && is_on_every_node(service);
    let all = service.container.mounts.iter().filter_map(data_of);
    all.filter(move |data| !(service.shared_storage.contains(*data) || are_paths_free && data.starts_with('/')))
}

fn replicas(service: &ServiceSpec) -> usize {
    service.replicas.max(1) as usize
}

/// The fewest nodes that `max_replicas_per_node` allows. A service with local data has exactly so many copies.
fn fewest(service: &ServiceSpec) -> usize {
    match service.placement.max_per_node {
        0 => 1,
        most => replicas(service).div_ceil(most as usize),
    }
}

fn suits(service: &ServiceSpec, machines: &[Machine], nodes: &Nodes) -> bool {
    let suits_machine = |machine: &Machine| match nodes.contains(&machine.id()) {
        true if machine.is_small && service.reservations != Reservations::default() => false,
        true if machine.is_limited && service.container.isolation.privileged => false,
        true => machine.is_selected_by(service),
        false => !(is_on_every_node(service) && machine.is_selected_by(service)),
    };
    let least = if service.ports.is_empty() { fewest(service) } else { replicas(service) };
    let most = if local_data(service).next().is_some() { fewest(service) } else { replicas(service) };
    (is_on_every_node(service) || (least..=most).contains(&nodes.len())) && machines.iter().all(suits_machine)
}

fn respects(fixed: &Fixed, name: &ServiceName, service: &ServiceSpec, nodes: &Nodes) -> bool {
    let finds = |data: &str| {
        fixed.data.get(data).is_none_or(|copies| are_nested(copies, nodes))
            && fixed.primaries.get(data).is_none_or(|primary| nodes.contains(primary))
    };
    let stays = |slots: &BTreeMap<u32, NodeId>| {
        let taken = Nodes::from_iter(slots.values().copied());
        taken.is_subset(nodes) && nodes.len() - taken.len() + slots.len() <= replicas(service)
    };
    is_on_every_node(service) || local_data(service).all(finds) && fixed.replicas.get(name).is_none_or(stays)
}

fn are_nested(one: &Nodes, other: &Nodes) -> bool {
    one.is_subset(other) || other.is_subset(one)
}

/// Whether the rules of the service `name` hold with regard to `other`.
fn allows(project: &ProjectSpec, name: &ServiceName, here: &Nodes, other: &ServiceName, there: &Nodes) -> bool {
    let (own, its) = (&project.services[name], &project.services[other]);
    let follows = own.affinity.beside.contains(other) || own.container.isolation.network_of.as_ref() == Some(other);
    let shares = local_data(own).any(|data| local_data(its).any(|same| same == data));
    (!follows || here.is_subset(there))
        && (!own.affinity.away_from.contains(other) || here.is_disjoint(there))
        && (!shares || are_nested(here, there))
}
