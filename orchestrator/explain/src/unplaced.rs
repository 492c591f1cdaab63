//! Explains why a task is unschedulable: how many nodes each filter rejected, with one example each.
//!
//! Runs `placement::filter::check_node`, so a new filter shows up automatically. Pure. Called by `why` and by dry runs.

use proto_model::id::{NodeId, Slot};

use super::Explanation;
use orchestrator_engine::model::{Node, Service};
use orchestrator_engine::placement::holders::{self, Reader};
use orchestrator_engine::placement::preemption::{self, Claim};
use orchestrator_engine::placement::{FreeCapacity, Refusal, filter};
use orchestrator_engine::state::State;

const NODES_WITH_HOLDERS: usize = 5;

/// The nodes that one scheduler filter rejected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FilterCount {
    /// The filter's stable name.
    pub filter: String,
    /// How many nodes it refused.
    pub nodes: u32,
    /// Hostname of the rejected node with the lowest id.
    pub example: String,
    /// Why the filter rejected the `example` node.
    pub refusal: Refusal,
}

/// The result of running the scheduler's filters on every node for one task.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NoNode {
    pub nodes: u32,
    /// The number of nodes that pass all filters.
    pub fit: u32,
    /// The filters that refused, the one with most nodes first.
    pub filters: Vec<FilterCount>,
}

// === impl NoNode ===

impl NoNode {
    /// Runs the filters on all nodes, excluding `avoid`.
    pub fn of(state: &State, service: &Service, avoid: Option<NodeId>) -> NoNode {
        NoNode::filter_nodes(state, service, avoid, |_| true)
    }

    /// Runs the filters on the nodes that match `those`.
    pub(super) fn among(state: &State, service: &Service, those: impl Fn(&Node) -> bool) -> NoNode {
        NoNode::filter_nodes(state, service, None, those)
    }

    fn filter_nodes(state: &State, service: &Service, avoid: Option<NodeId>, those: impl Fn(&Node) -> bool) -> NoNode {
        let (free_capacity, wanted) = (FreeCapacity::of(state), filter::TaskRequirements::of(state, service));
        let mut all = NoNode::default();
        for node in state.nodes().filter(|n| those(n)) {
            all.nodes += 1;
            let verdict = match avoid {
                Some(avoided) if avoided == node.info.id => Err(Refusal::Avoided),
                _ => filter::check_node(state, &free_capacity, &wanted, node),
            };
            match verdict {
                Ok(()) => all.fit += 1,
                Err(refusal) => all.count(refusal, &node.info.hostname),
            }
        }
        all.filters.sort_by(|a, b| b.nodes.cmp(&a.nodes).then(a.filter.cmp(&b.filter)));
        all
    }

    fn count(&mut self, refusal: Refusal, hostname: &str) {
        let filter = refusal.kind();
        match self.filters.iter_mut().find(|f| f.filter == filter) {
            Some(known) => known.nodes += 1,
            None => self.filters.push(FilterCount {
                filter: filter.into_owned(),
                nodes: 1,
                example: hostname.to_owned(),
                refusal,
            }),
        }
    }

    /// One line: the refusal itself where there is one node, an example for each filter where there are several.
    pub fn one_line(&self) -> String {
        match (self.nodes, self.filters.as_slice()) {
            (0, _) => "there is no node".to_owned(),
            (1, [only]) => format!("0 of 1 node can run it: {}", only.refusal),
            (nodes, [only]) if matches!(only.refusal, Refusal::Data(_)) => {
                format!("{} of {nodes} nodes can run it: {}", self.fit, only.refusal)
            }
            (nodes, filters) => {
                let describe = |f: &FilterCount| match f.nodes {
                    1 => format!("on {}, {}", f.example, f.refusal),
                    count => format!("on {}, {} (similar on {} more)", f.example, f.refusal, count - 1),
                };
                let reasons: Vec<String> = filters.iter().map(describe).collect();
                format!("{} of {nodes} nodes can run it: {}", self.fit, reasons.join("; "))
            }
        }
    }

    /// One line per filter with its count and an example. Empty for a single node, where `one_line` is enough.
    pub fn by_filter(&self) -> Vec<String> {
        if self.nodes <= 1 {
            return Vec::new();
        }
        let word = self.filters.iter().map(|f| f.filter.len()).max().unwrap_or(0);
        let number = self.nodes.to_string().len();
        let line = |f: &FilterCount| {
            let plural = if f.nodes == 1 { " " } else { "s" };
            format!("{:word$}  {:>number$} node{plural}  {}: {}", f.filter, f.nodes, f.example, f.refusal)
        };
        self.filters.iter().map(line).collect()
    }
}

/// The answer of `ctl why` for slots that no node can hold; `None` when one would take them now.
pub(super) fn explain(state: &State, service: &Service, slots: &[Slot]) -> Option<Explanation> {
    let none = NoNode::of(state, service, None);
    if none.fit > 0 {
        return None;
    }
    let now = match slots {
        [one] => format!("{}.{one} has no node", service.key),
        several => format!(
            "{} of {} replicas of {} have no node (replicas {})",
            several.len(),
            service.replicas(),
            service.key,
            ranges(several)
        ),
    };
    let is_being_freed = preemption::find(state, &FreeCapacity::of(state), Claim::of(service), None).is_some();
    let next = match none.nodes {
        _ if is_being_freed => "the task is scheduled as soon as the tasks that make room for it have stopped",
        0 => "the task is scheduled as soon as a node joins",
        _ if none.filters.iter().any(|f| matches!(f.refusal, Refusal::Data(_))) => {
            "the task is scheduled as soon as a node can provide its data; `ctl volume list` shows where the data is"
        }
        _ if state.nodes().all(|node| is_constrained(service, node)) => {
            "the task is scheduled as soon as a node meets its constraints: label a node \
             (`ctl node label NODE KEY=VALUE`), or change the constraints"
        }
        _ if none.filters.iter().all(|f| !matches!(f.refusal, Refusal::Cpu { .. } | Refusal::Memory { .. })) => {
            "the task is scheduled as soon as a node can run it: resolve the cause on one node, or add a suitable node"
        }
        _ => {
            "the task is scheduled as soon as a node can run it: free some capacity, add a node, or reduce the \
             service's reservations"
        }
    };
    let detail = [none.by_filter(), holders(state, service, None)].concat();
    Some(Explanation { now, cause: none.one_line(), next: next.into(), detail })
}

/// A line for each of the first nodes that lack CPU or memory because it is reserved, with the services that hold it.
pub(super) fn holders(state: &State, service: &Service, only: Option<NodeId>) -> Vec<String> {
    let free = FreeCapacity::of(state);
    let wanted = match only {
        Some(node) => filter::TaskRequirements::on(state, service, node),
        None => filter::TaskRequirements::of(state, service),
    };
    let line = |node: &Node| {
        let refusal = filter::check_node(state, &free, &wanted, node).err()?;
        let held = holders::reserved_by(state, service, node.info.id, &free, &refusal, Reader::OfProject)?;
        Some(format!("on {}, the rest is reserved by {held}", node.info.hostname))
    };
    let nodes = state.nodes().filter(|node| only.is_none_or(|id| id == node.info.id));
    nodes.filter_map(|node| line(node)).take(NODES_WITH_HOLDERS).collect()
}

fn is_constrained(service: &Service, node: &Node) -> bool {
    matches!(filter::check_eligible(&service.spec, node), Err(Refusal::Constraint { .. }))
}

/// Formats sorted slots as `1, 3-5, 9`.
fn ranges(slots: &[Slot]) -> String {
    let mut runs: Vec<(u32, u32)> = Vec::new();
    for slot in slots {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == slot.0 => *last = slot.0,
            _ => runs.push((slot.0, slot.0)),
        }
    }
    let words = runs.iter().map(|(first, last)| match last - first {
        0 => first.to_string(),
        1 => format!("{first}, {last}"),
        _ => format!("{first}-{last}"),
    });
    words.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_in_a_row_are_one_range() {
        let of = |numbers: &[u32]| ranges(&numbers.iter().map(|n| Slot(*n)).collect::<Vec<_>>());
        assert_eq!(of(&[1]), "1");
        assert_eq!(of(&[1, 2]), "1, 2");
        assert_eq!(of(&[1, 3, 4, 5, 9]), "1, 3-5, 9");
    }
}
