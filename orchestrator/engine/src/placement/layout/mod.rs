//! Considers together the services that local data, a network namespace, `beside` or `away_from` tie to each other.
//!
//! It says whether a node for one task leaves a node for all the others, and which tasks are in the way if none does.
//! This is advice: the filters still decide where a task may run. Where no layout exists, or the cluster or the
//! services are too large for a search, `companions` ranks the nodes alone.

mod search;

use proto_model::id::{NodeId, ServiceKey, Slot};
use proto_model::spec::{MountSource, Reservations, RestartPolicy, ServiceSpec};
use std::collections::BTreeMap;

use super::data::can_run;
use super::filter::usable;
use super::location::{Location, locate};
use super::{FreeCapacity, preemption};
use crate::model::data::copies_wanted;
use crate::model::{Need, Node, Service, Task, Tie};
use crate::state::State;
pub use search::SearchBudget;
use search::{NodeSet, Problem, Shape};

/// Of all services together. One that runs on every node counts once.
const REPLICAS_SEARCHED: u32 = 32;

/// The nodes that a plan has chosen.
pub type Chosen = BTreeMap<(ServiceKey, Slot), NodeId>;

/// A service with its local data.
type Member<'a> = (&'a Service, Vec<Need>);

#[derive(Debug)]
struct Replica<'a> {
    service: &'a Service,
    slot: Slot,
    task: Option<&'a Task>,
    possible: NodeSet,
    /// The node that it has or is about to get, and otherwise all that are possible.
    present: NodeSet,
}

#[derive(Debug)]
pub struct Layout<'a> {
    nodes: Vec<&'a Node>,
    replicas: Vec<Replica<'a>>,
    problem: Problem,
}

impl<'a> Layout<'a> {
    /// `None` if the service's tasks can be placed one by one, or no layout is found.
    pub fn of(
        state: &'a State,
        free: &FreeCapacity,
        chosen: &Chosen,
        service: &'a Service,
        tries: &mut SearchBudget,
    ) -> Option<Layout<'a>> {
        let members = members(state, service).filter(|_| state.nodes().nth(NodeSet::BITS as usize).is_none())?;
        let nodes =
            state.nodes().map(|node| &**node).filter(|node| usable(node).is_ok() && !free.is_lost(node.info.id));
        let mut layout = Layout { nodes: nodes.collect(), replicas: Vec::new(), problem: Problem::default() };
        layout.problem.room = layout.nodes.iter().map(|node| capacity_left(state, free, &members, node)).collect();
        for (a, one) in members.iter().enumerate() {
            layout.add(state, chosen, one);
            for (b, other) in members.iter().enumerate().filter(|(b, _)| a != *b) {
                let has_fewer_copies = !one.0.is_global() && copies_wanted(&one.0.spec) <= copies_wanted(&other.0.spec);
                if follows(one.0, other.0) || has_fewer_copies && share_data(one, other) {
                    layout.problem.within.push((a, b));
                }
                if avoids(one.0, other.0) || avoids(other.0, one.0) {
                    layout.problem.apart.push((a, b));
                }
            }
        }
        layout.problem.solve(layout.replicas.iter().map(|replica| replica.possible).collect(), tries).map(|_| layout)
    }

    fn set(&self, has: impl Fn(&Node) -> bool) -> NodeSet {
        self.nodes.iter().enumerate().filter(|(_, node)| has(node)).fold(0, |set, (at, _)| set | 1 << at)
    }

    fn only(&self, id: NodeId) -> NodeSet {
        self.set(|node| node.info.id == id)
    }

    fn add(&mut self, state: &'a State, chosen: &Chosen, &(service, ref needs): &Member<'a>) {
        let (spec, first) = (&service.spec, self.replicas.len());
        let mut open = self.set(|node| !node.draining && !node.is_shutting_down() && can_run(state, service, node));
        let (mut most_nodes, mut covers) = (if needs.is_empty() { usize::MAX } else { copies_wanted(spec) }, 0);
        for need in needs.iter().filter(|_| !is_on_every_node(spec)) {
            if let Location::Recorded(nodes) | Location::Found(nodes) = locate(state, &service.key.project, spec, need)
            {
                // Replicas that were spread before State 11 have a primary copy each, and stay spread.
                let primaries =
                    state.records_of(&need.name).filter(|copy| copy.is_primary && nodes.contains(&copy.key.node));
                most_nodes = usize::max(most_nodes, primaries.count());
                let having = self.set(|node| nodes.contains(&node.info.id));
                if nodes.len() >= most_nodes { open &= having } else { covers |= having }
            }
        }
        for node in search::each(open).filter(|_| is_on_every_node(spec)) {
            self.replicas.push(Replica { service, slot: Slot(0), task: None, possible: 1 << node, present: 1 << node });
        }
        for slot in (1..=service.replicas().max(1)).map(Slot).filter(|_| !is_on_every_node(spec)) {
            let tasks = state.tasks_in(&service.key, slot).map(|task| &**task);
            let task = tasks.filter(|task| task.is_wanted() && !state.is_task_lost(task)).last();
            let stays = |task: &&Task| {
                task.spec_hash == service.spec_hash && (task.is_complete() || state.is_bound(service, task))
            };
            let fixed = task.filter(stays).map(|task| task.node).or(state.volume_node(service, slot));
            let planned = chosen.get(&(service.key.clone(), slot)).copied();
            let gets_data =
                !needs.is_empty() || spec.container.mounts.iter().any(|m| m.source == MountSource::Anonymous);
            let possible = fixed.or(planned.filter(|_| gets_data)).map_or(open, |node| self.only(node));
            let node = planned.or(task.map(|t| t.move_to.unwrap_or(t.node)));
            let present = node.map(|node| self.only(node) & possible).filter(|set| *set != 0).unwrap_or(possible);
            self.replicas.push(Replica { service, slot, task, possible, present });
        }
        let most_per_node = match spec.placement.max_per_node {
            _ if service.host_ports().iter().any(|port| port.published != 0) => 1,
            0 => usize::MAX,
            most => most as usize,
        };
        let (replicas, reservations) = (first..self.replicas.len(), spec.reservations);
        self.problem.shapes.push(Shape { replicas, most_per_node, most_nodes, covers, reservations });
    }

    /// The first of these nodes for a slot of the service that leaves a node for all other replicas. One with which
    /// nothing else has to move is preferred.
    pub fn first_good(&self, slot: Slot, nodes: &[NodeId], tries: &mut SearchBudget) -> Option<NodeId> {
        let own = self.problem.shapes[0].replicas.clone().find(|at| self.replicas[*at].slot == slot)?;
        let first = |choices: Vec<NodeSet>, tries: &mut SearchBudget| {
            nodes.iter().copied().find(|node| self.is_solvable_with(&choices, own, self.only(*node), tries))
        };
        first(self.replicas.iter().map(|replica| replica.present).collect(), tries)
            .or_else(|| first(self.with_fewest_moves(Some(own), tries), tries))
            .or_else(|| first(self.replicas.iter().map(|replica| replica.possible).collect(), tries))
    }

    fn is_solvable_with(&self, choices: &[NodeSet], at: usize, set: NodeSet, tries: &mut SearchBudget) -> bool {
        self.problem.solve([&choices[..at], &[set], &choices[at + 1..]].concat(), tries).is_some()
    }

    /// Keeps one replica after another where it is, as long as a layout remains; first those whose move is an outage.
    /// The order is the same whichever service asks, or a task that was stopped to make way could return to its node.
    fn with_fewest_moves(&self, except: Option<usize>, tries: &mut SearchBudget) -> Vec<NodeSet> {
        let mut choices = Vec::from_iter(self.replicas.iter().map(|replica| replica.possible));
        let mut order = Vec::from_iter(self.replicas.iter().enumerate().filter(|(at, _)| Some(*at) != except));
        order.sort_by_cached_key(|&(_, Replica { service, slot, .. })| {
            (service.spec.restart != RestartPolicy::No, service.stop_first().is_none(), service.key.clone(), *slot)
        });
        for (at, replica) in order {
            if replica.present != replica.possible && self.is_solvable_with(&choices, at, replica.present, tries) {
                choices[at] = replica.present;
            }
        }
        choices
    }

    /// The tasks that must move so that every replica has a node, each with the nodes that it could go to.
    pub fn tasks_to_move(&self, tries: &mut SearchBudget) -> Vec<(&'a Service, &'a Task, Vec<NodeId>)> {
        let choices = self.with_fewest_moves(None, tries);
        let moving = self.replicas.iter().enumerate().filter(|(at, replica)| choices[*at] != replica.present);
        let found = moving.filter_map(|(at, replica)| {
            let nodes =
                search::each(replica.possible).filter(|node| self.is_solvable_with(&choices, at, 1 << node, tries));
            Some((replica.service, replica.task?, nodes.map(|node| self.nodes[node].info.id).collect()))
        });
        found.collect()
    }
}

/// The service, and then all that are tied to it.
fn members<'a>(state: &'a State, service: &'a Service) -> Option<Vec<Member<'a>>> {
    let has_rule = |a: &Service, b: &Service| follows(a, b) || follows(b, a) || avoids(a, b) || avoids(b, a);
    let member = |own: &'a Service| (own, Vec::from_iter(state.needs(own).into_iter().filter(|n| n.tie == Tie::Node)));
    let others = || {
        state
            .services_of(&service.key.project)
            .filter(|s| s.key != service.key && !s.removing && !s.is_stopped() && !s.is_one_off())
    };
    let mut found = vec![member(service)];
    if service.replicas() > REPLICAS_SEARCHED
        || found[0].1.is_empty() && !others().any(|other| has_rule(service, other))
    {
        return None;
    }
    // A run stands in for its job.
    let job = state.job_run(&service.key).map(|(job, _)| job);
    let counting =
        others().filter(|s| Some(&s.key) != job && (s.is_global() || s.spec.replicas > 0 || s.spec.job.is_some()));
    let (mut left, mut next, mut replicas) = (Vec::from_iter(counting.map(|other| member(other))), 0_usize, 0);
    while let Some(one) = found.get(next).filter(|_| replicas <= REPLICAS_SEARCHED) {
        (next, replicas) = (next + 1, replicas + one.0.replicas().max(1));
        let tied = Vec::from_iter(left.extract_if(.., |other| has_rule(one.0, other.0) || share_data(one, other)));
        found.extend(tied);
    }
    (2..=REPLICAS_SEARCHED).contains(&replicas).then_some(found)
}

fn follows(one: &Service, other: &Service) -> bool {
    one.spec
        .affinity
        .beside
        .iter()
        .chain(&one.spec.container.isolation.network_of)
        .any(|name| *name == other.key.service)
}

fn avoids(one: &Service, other: &Service) -> bool {
    one.spec.affinity.away_from.contains(&other.key.service)
}

fn share_data(one: &Member<'_>, other: &Member<'_>) -> bool {
    one.1.iter().any(|need| other.1.iter().any(|its| its.name == need.name))
}

fn is_on_every_node(spec: &ServiceSpec) -> bool {
    copies_wanted(spec) == usize::MAX || spec.job.as_ref().is_some_and(|job| job.every_node)
}

/// What other services leave of a node for good.
fn capacity_left(state: &State, free: &FreeCapacity, members: &[Member<'_>], node: &Node) -> Reservations {
    let (id, rank) = (node.info.id, state.rank(&members[0].0.key.project));
    let gives_way = |task: &Task| {
        !task.is_wanted()
            || members.iter().any(|(member, _)| member.key == task.service)
            || state.service(&task.service).is_some_and(|service| service.is_one_off())
            || preemption::gives_way(state, task, rank, preemption::Evict::LowerPriority)
    };
    let held = state.tasks_on(id).filter(|task| task.reservations != Reservations::default() && gives_way(task));
    let planned = members.iter().flat_map(|(s, _)| (0..free.placed_of(id, &s.key)).map(|_| s.spec.reservations));
    let less = |all: Reservations, part: Reservations| Reservations {
        cpu_millis: all.cpu_millis.saturating_sub(part.cpu_millis),
        memory_bytes: all.memory_bytes.saturating_sub(part.memory_bytes),
    };
    let of_others = held.map(|task| task.reservations).chain(planned).fold(free.reserved(id), less);
    less(Reservations { cpu_millis: node.info.cpu_millis, memory_bytes: node.info.memory_bytes }, of_others)
}
