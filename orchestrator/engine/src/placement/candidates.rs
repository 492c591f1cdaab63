//! An incrementally maintained ranking of nodes, for placing many tasks of one service quickly.
//!
//! Nodes without a task of the service come from one load order shared by all services; the few with one are tracked
//! separately. A rejected node is not checked again, because a plan only consumes capacity. A property test verifies
//! that the result matches a full scan. Used only by `placer`.

use proto_model::id::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use super::FreeCapacity;
use super::filter::{TaskRequirements, check_node, usable};
use super::free_capacity::TaskCount;
use super::score::{Spread, values};
use crate::model::{Node, Service};
use crate::state::State;

/// A node's sort key: reserved share in thousandths, task count, id.
pub type Load = (u64, u32, NodeId);

/// All usable nodes, the least loaded first.
#[derive(Debug, Clone, Default)]
pub struct Order(BTreeSet<Load>);

// === impl Order ===

impl Order {
    /// Builds the order from State plus the plan's placements so far.
    pub fn of(state: &State, free_capacity: &FreeCapacity) -> Order {
        let nodes = state.nodes().filter(|n| usable(n).is_ok());
        Order(nodes.map(|n| load(free_capacity, n)).collect())
    }

    /// Re-sorts a node whose load changed.
    pub fn moved(&mut self, before: Load, after: Load) {
        if self.0.remove(&before) {
            self.0.insert(after);
        }
    }

    fn after(&self, last: Option<Load>) -> Option<Load> {
        match last {
            None => self.0.first().copied(),
            Some(last) => self.0.range((Excluded(last), Unbounded)).next().copied(),
        }
    }
}

/// How full a node is, with its id.
pub fn load(free_capacity: &FreeCapacity, node: &Node) -> Load {
    let (share, tasks) = free_capacity.load(node);
    (share, tasks, node.info.id)
}

/// The ranked candidate nodes for one service.
#[derive(Debug)]
pub struct Candidates {
    wanted: TaskRequirements,
    spread: Spread,
    /// Nodes grouped by their spread attribute values; a single group if the service has no spread preference.
    groups: BTreeMap<Vec<String>, Group>,
}

/// Nodes with the same spread attribute values.
#[derive(Debug, Default)]
struct Group {
    /// Nodes with tasks of the service: how many, and their load.
    held: BTreeSet<(TaskCount, Load)>,
    /// Nodes without a task of the service that passed the filters.
    fit: BTreeSet<Load>,
    /// Nodes not looked at yet.
    rest: Rest,
}

/// A cursor over the nodes not examined yet, in load order.
#[derive(Debug)]
enum Rest {
    /// Continue in the shared `Order` after this entry.
    After(Option<Load>),
    /// An explicit list, with the least loaded node last.
    Listed(Vec<Load>),
}

impl Default for Rest {
    fn default() -> Self {
        Rest::Listed(Vec::new())
    }
}

// === impl Candidates ===

impl Candidates {
    /// Builds the ranking from State plus the plan's placements so far.
    pub fn of(state: &State, free_capacity: &FreeCapacity, order: &Order, service: &Service) -> Candidates {
        let spread = Spread::of(state, free_capacity, service);
        let mut groups: BTreeMap<Vec<String>, Group> = BTreeMap::new();
        if service.spec.placement.spread.is_empty() {
            groups.insert(Vec::new(), Group { rest: Rest::After(None), ..Group::default() });
        } else {
            for load in order.0.iter().rev() {
                let Some(node) = state.node(load.2) else { continue };
                if let Rest::Listed(list) = &mut groups.entry(values(&service.spec, node)).or_default().rest {
                    list.push(*load);
                }
            }
        }
        for (id, count) in &spread.tasks {
            if let Some(node) = state.node(*id).filter(|n| usable(n).is_ok()) {
                groups.entry(values(&service.spec, node)).or_default().held.insert((*count, load(free_capacity, node)));
            }
        }
        Candidates { wanted: TaskRequirements::of(state, service), spread, groups }
    }

    /// Whether this ranking was built for the service's current spec.
    pub fn is_of(&self, service: &Service) -> bool {
        self.wanted.is_of(service)
    }

    /// The best node that can hold one more task; `avoid` is passed over.
    pub fn best(
        &mut self,
        state: &State,
        free_capacity: &FreeCapacity,
        order: &Order,
        avoid: Option<NodeId>,
    ) -> Option<NodeId> {
        let mut by_spread: Vec<(Vec<u32>, Vec<String>)> =
            self.groups.keys().map(|values| (self.spread.shared(values), values.clone())).collect();
        by_spread.sort();
        let mut best: Option<(Vec<u32>, TaskCount, Load)> = None;
        for (shared, values) in by_spread {
            if best.as_ref().is_some_and(|(least, ..)| *least < shared) {
                break;
            }
            let search = Search { state, free_capacity, order, wanted: &self.wanted, tasks: &self.spread.tasks, avoid };
            let Some((count, load)) = self.groups.get_mut(&values).and_then(|group| group.best(&search)) else {
                continue;
            };
            let found = (shared, count, load);
            if best.as_ref().is_none_or(|b| found < *b) {
                best = Some(found);
            }
        }
        best.map(|(_, _, load)| load.2)
    }

    /// Whether a replacement should stay on its slot's node instead of going to `best`. It should if that spreads the
    /// service as well in the end, and `best` has another slot's old task, which it would join for a while.
    pub fn prefers_own(&self, state: &State, free_capacity: &FreeCapacity, own: &Node, best: &Node) -> bool {
        let count = |node: &Node| self.spread.tasks.get(&node.info.id).copied().unwrap_or_default();
        let rank = |node: &Node| (self.spread.shared(&values(self.wanted.spec(), node)), count(node).staying);
        count(best).leaving > 0
            && rank(own) == rank(best)
            && check_node(state, free_capacity, &self.wanted, own).is_ok()
    }

    /// Updates the ranking after a task was placed on `node`, changing its load from `before` to `after`.
    pub fn placed(&mut self, node: &Node, before: Load, after: Load) {
        let values = values(self.wanted.spec(), node);
        self.spread.count(&values, 1);
        let tasks = self.spread.tasks.entry(node.info.id).or_default();
        let group = self.groups.entry(values).or_default();
        group.fit.remove(&before);
        group.held.remove(&(*tasks, before));
        tasks.staying += 1;
        group.held.insert((*tasks, after));
    }
}

/// The inputs for finding the best node in a group.
struct Search<'a> {
    state: &'a State,
    free_capacity: &'a FreeCapacity,
    order: &'a Order,
    wanted: &'a TaskRequirements,
    /// Tasks of the service by node.
    tasks: &'a BTreeMap<NodeId, TaskCount>,
    avoid: Option<NodeId>,
}

// === impl Search ===

impl Search<'_> {
    fn can_hold(&self, load: &Load) -> bool {
        self.state
            .node(load.2)
            .is_some_and(|node| check_node(self.state, self.free_capacity, self.wanted, node).is_ok())
    }

    fn is_avoided(&self, load: &Load) -> bool {
        self.avoid == Some(load.2)
    }
}

// === impl Group ===

impl Group {
    fn best(&mut self, search: &Search<'_>) -> Option<(TaskCount, Load)> {
        let free = self.best_free(search);
        free.map(|load| (TaskCount::default(), load)).or_else(|| self.best_held(search))
    }

    /// The best fitting node that has no task of the service.
    fn best_free(&mut self, search: &Search<'_>) -> Option<Load> {
        let mut refused = Vec::new();
        let known = self.fit.iter().filter(|load| !search.is_avoided(load)).find(|load| {
            let fits = search.can_hold(load);
            if !fits {
                refused.push(**load);
            }
            fits
        });
        let known = known.copied();
        for load in refused {
            self.fit.remove(&load);
        }
        if known.is_some() {
            return known;
        }
        while let Some(load) = self.rest.next(search.order) {
            if search.tasks.contains_key(&load.2) || !search.can_hold(&load) {
                continue;
            }
            self.fit.insert(load);
            if !search.is_avoided(&load) {
                return Some(load);
            }
        }
        None
    }

    /// The best fitting node that already has tasks of the service.
    fn best_held(&mut self, search: &Search<'_>) -> Option<(TaskCount, Load)> {
        let mut refused = Vec::new();
        let found = self.held.iter().filter(|(_, load)| !search.is_avoided(load)).find(|held| {
            let fits = search.can_hold(&held.1);
            if !fits {
                refused.push(**held);
            }
            fits
        });
        let found = found.copied();
        for held in refused {
            self.held.remove(&held);
        }
        found
    }
}

// === impl Rest ===

impl Rest {
    fn next(&mut self, order: &Order) -> Option<Load> {
        match self {
            Rest::Listed(list) => list.pop(),
            Rest::After(last) => {
                let next = order.after(*last)?;
                *last = Some(next);
                Some(next)
            }
        }
    }
}
