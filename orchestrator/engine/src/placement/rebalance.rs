//! Chooses the moves that spread tasks evenly: first each service over the nodes, then the number of tasks per node.
//!
//! Only tasks that move without an outage are chosen, and each move is an improvement, so repeating it comes to rest.
//! Called by the API for `ctl rebalance`, and by `reconcile/moves` for a node that has joined or returned,
//! and for a service whose update ends.

use proto_model::id::{NodeId, ServiceKey, TaskId};
use proto_model::revision::Time;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::{Node, Service, Task};
use crate::placement::filter::{TaskRequirements, check_eligible, check_node, usable};
use crate::placement::moves;
use crate::placement::{FreeCapacity, score};
use crate::state::State;

/// Moves in one rebalancing: bounds its log entry.
pub const MOVES_MAX: usize = 2_000;
/// The emptiest nodes that are considered for a task, so that the work does not grow with tasks times nodes.
pub const TARGETS_MAX: usize = 32;

/// The moves to make, besides those under way. With `only`, no other node gets a task.
pub fn plan(state: &State, only: Option<NodeId>) -> Vec<(TaskId, NodeId)> {
    let mut balance = Balance::of(state, state.services().map(|service| &**service), only);
    let coupled = sharing_a_network_namespace(state);
    let is_free =
        |s: &Service| !s.is_updating() && is_movable(s) && !moves::stops_first(s) && !coupled.contains(&s.key);
    for by_totals in [false, true] {
        state.services().filter(|s| is_free(s)).for_each(|service| balance.spread(service, by_totals));
    }
    balance.moves.into_iter().collect()
}

/// The moves that spread a service again when its update ends. A node without room for the old and the new task at
/// once has lost its replica to another node. Only tasks that were created since `began` move.
pub(crate) fn after_update(state: &State, service: &Service, began: Time) -> BTreeMap<TaskId, NodeId> {
    // Writers that overlap in an update do not in a move. Such a move waits until another replica serves.
    let has_overlapped = service.spec.overlap_writers && state.stop_first(service).is_none();
    if service.replicas() < 2 || !is_movable(service) || (moves::stops_first(service) && !has_overlapped) {
        return BTreeMap::new();
    }
    let mut balance = Balance { created_since: began, ..Balance::of(state, std::iter::once(service), None) };
    state.tasks_of(&service.key).filter(|task| !task.is_wanted()).for_each(|task| balance.capacity.release(task));
    balance.spread(service, false);
    balance.moves
}

fn is_movable(service: &Service) -> bool {
    let is_job = service.spec.restart == proto_model::spec::RestartPolicy::No;
    service.is_active() && !is_job && !service.is_global()
}

fn sharing_a_network_namespace(state: &State) -> BTreeSet<ServiceKey> {
    let pairs = state.services().filter_map(|s| {
        let service = s.spec.container.isolation.network_of.clone()?;
        Some([s.key.clone(), ServiceKey { project: s.key.project.clone(), service }])
    });
    pairs.flatten().collect()
}

/// The cluster as it will be after the moves chosen so far.
struct Balance<'a> {
    state: &'a State,
    capacity: FreeCapacity,
    totals: BTreeMap<NodeId, u32>,
    /// Nodes that may get tasks, the emptiest first.
    targets: BTreeSet<(u32, NodeId)>,
    moves: BTreeMap<TaskId, NodeId>,
    /// Older tasks stay where they are.
    created_since: Time,
}

impl<'a> Balance<'a> {
    /// Counts the tasks of these services.
    fn of(state: &'a State, services: impl Iterator<Item = &'a Service>, only: Option<NodeId>) -> Balance<'a> {
        let (totals, targets, moves, created_since) = Default::default();
        let mut balance = Balance { state, capacity: FreeCapacity::of(state), totals, targets, moves, created_since };
        for service in services {
            for (node, count) in balance.counts(service) {
                *balance.totals.entry(node).or_default() += count;
            }
        }
        let open = state.nodes().filter(|n| usable(n).is_ok() && !n.draining && !n.is_shutting_down());
        let open = open.map(|node| node.info.id).filter(|id| only.is_none_or(|only| only == *id));
        balance.targets = open.map(|id| (balance.total(id), id)).collect();
        balance
    }

    fn total(&self, node: NodeId) -> u32 {
        self.totals.get(&node).copied().unwrap_or(0)
    }

    /// The service's slots per node. A slot counts where its newest task is, or is going.
    fn counts(&self, service: &Service) -> BTreeMap<NodeId, u32> {
        let tasks = self.state.tasks_of(&service.key).filter(|t| t.is_wanted() && !t.is_complete());
        let slots: BTreeMap<_, _> =
            tasks.map(|t| (t.slot, self.moves.get(&t.id).copied().or(t.move_to).unwrap_or(t.node))).collect();
        let mut counts = BTreeMap::new();
        slots.into_values().for_each(|node| *counts.entry(node).or_default() += 1);
        counts
    }

    fn may_move(&self, service: &Service, task: &Task) -> bool {
        let is_alone = self.state.tasks_in(&service.key, task.slot).filter(|t| t.is_wanted()).count() == 1;
        let is_chosen = task.move_to.is_some() || self.moves.contains_key(&task.id);
        is_alone
            && !is_chosen
            && task.created >= self.created_since
            && task.is_wanted()
            && task.status.is_ready()
            && moves::obstacle(self.state, service, task).is_none()
    }

    fn spread(&mut self, service: &Service, by_totals: bool) {
        let (state, mut counts) = (self.state, self.counts(service));
        let wanted = TaskRequirements::of(state, service);
        for task in state.tasks_of(&service.key) {
            let Some(from) = state.node(task.node).filter(|node| node.is_up() && !node.draining) else { continue };
            let count = |node: NodeId| counts.get(&node).copied().unwrap_or(0);
            let (here, total_here) = (count(task.node), self.total(task.node));
            let emptier =
                self.targets.iter().take_while(|(total, _)| if by_totals { total + 1 < total_here } else { here > 1 });
            let eligible =
                emptier.filter_map(|(_, id)| state.node(*id)).filter(|n| check_eligible(&service.spec, n).is_ok());
            let better = eligible.take(TARGETS_MAX).filter(|to| count(to.info.id) + u32::from(!by_totals) < here);
            let fitting = better.filter(|to| {
                check_node(state, &self.capacity, &wanted, to).is_ok()
                    && keeps_preferences(state, service, &counts, from, to)
                    && !is_avoided_on(state, service, to.info.id)
            });
            let Some(to) = fitting.map(|to| to.info.id).min_by_key(|to| count(*to)) else { continue };
            if self.moves.len() < MOVES_MAX && self.may_move(service, task) {
                self.moves.insert(task.id, to);
                self.capacity.place(to, service);
                *counts.entry(to).or_default() += 1;
                counts.insert(task.node, here - 1);
                self.set_total(to, self.total(to) + 1);
                self.set_total(task.node, total_here - 1);
            }
        }
    }

    fn set_total(&mut self, node: NodeId, total: u32) {
        if self.targets.remove(&(self.totals.insert(node, total).unwrap_or(0), node)) {
            self.targets.insert((total, node));
        }
    }
}

/// A service that can sleep may take a node from those that keep away from it, but should do so only to wake.
fn is_avoided_on(state: &State, service: &Service, node: NodeId) -> bool {
    let avoids = |other: &Service| {
        other.key.project == service.key.project && other.spec.affinity.away_from.contains(&service.key.service)
    };
    service.spec.can_sleep()
        && state.tasks_on(node).any(|task| state.service(&task.service).is_some_and(|other| avoids(other)))
}

/// Whether a move stays within a zone of `placement.preferences`, or leads to one with fewer tasks of the service.
fn keeps_preferences(state: &State, service: &Service, counts: &BTreeMap<NodeId, u32>, from: &Node, to: &Node) -> bool {
    let zone = |node: &Node| score::values(&service.spec, node);
    let (from, to) = (zone(from), zone(to));
    let Some(level) = from.iter().zip(&to).position(|(a, b)| a != b) else { return true };
    let tasks_in = |values: &[String]| -> u32 {
        let inside = counts.iter().filter(|(id, _)| state.node(**id).is_some_and(|n| zone(n).starts_with(values)));
        inside.map(|(_, count)| count).sum()
    };
    tasks_in(&to[..=level]) < tasks_in(&from[..=level])
}
