//! Explains a global service node by node: where it should run, and why it does not.
//!
//! Pure. Uses the scheduler's own filters. Called by `explain` and `why`.

use proto_model::id::Slot;
use proto_model::states::TaskState;

use super::unplaced::NoNode;
use super::{Explanation, task as summarize_task};
use orchestrator_engine::model::{Node, Service};
use orchestrator_engine::placement::slot_set::{SlotSet, slot_of};
use orchestrator_engine::placement::{FreeCapacity, filter};
use orchestrator_engine::state::State;

/// Maximum nodes listed individually; the rest are only counted.
pub const NODES_LISTED_MAX: usize = 20;

/// Explains why no node is eligible for the service.
pub(super) fn nowhere(state: &State, service: &Service) -> String {
    NoNode::of(state, service, None).one_line()
}

/// The nodes without a ready task of the service: counts for each filter, then one line for each node.
pub(super) fn node_by_node(state: &State, service: &Service) -> Vec<String> {
    let told: Vec<(&Node, String)> =
        state.nodes().filter_map(|node| Some((&**node, on(state, service, node)?))).collect();
    let is_empty = |node: &Node| !has_task(state, service, node);
    let mut lines = NoNode::among(state, service, is_empty).by_filter();
    let width = told.iter().map(|(node, _)| node.info.hostname.len()).max().unwrap_or(0);
    lines.extend(
        told.iter().take(NODES_LISTED_MAX).map(|(node, words)| format!("{:width$}  {words}", node.info.hostname)),
    );
    if told.len() > NODES_LISTED_MAX {
        lines.push(format!("and {} more nodes", told.len() - NODES_LISTED_MAX));
    }
    lines
}

/// Whether the service should have a task on this node but has none.
pub(super) fn lacks_its_task(state: &State, service: &Service, node: &Node) -> bool {
    SlotSet::of(state, service).contains(slot_of(node)) && !has_task(state, service, node)
}

fn has_task(state: &State, service: &Service, node: &Node) -> bool {
    state.tasks_in(&service.key, slot_of(node)).any(|t| t.is_wanted() && t.node == node.info.id)
}

/// Describes the service's problem on one node; `None` if its task there is ready or complete.
fn on(state: &State, service: &Service, node: &Node) -> Option<String> {
    let slot = slot_of(node);
    let here = state.tasks_in(&service.key, slot).filter(|t| t.node == node.info.id);
    if let Some(task) = here.max_by_key(|t| (t.is_wanted(), t.spec_hash == service.spec_hash, t.id)) {
        let summary = summarize_task(state, task);
        return match (summary.state, summary.reason.as_str()) {
            (TaskState::Ready | TaskState::Complete, _) => None,
            (word, "") => Some(format!("replica {slot} is {word}")),
            (word, reason) => Some(format!("replica {slot} is {word}: {reason}")),
        };
    }
    if let Err(refusal) = filter::check_eligible(&service.spec, node) {
        return Some(format!("no task should run here: {refusal}"));
    }
    if node.draining {
        return Some("no task should run here: the node is drained".to_owned());
    }
    if !node.is_up() {
        return Some("no task should run here: the node is lost".to_owned());
    }
    Some(
        match filter::check_node(
            state,
            &FreeCapacity::of(state),
            &filter::TaskRequirements::on(state, service, node.info.id),
            node,
        ) {
            Err(refusal) => format!("replica {slot} does not fit on the node: {refusal}"),
            Ok(()) if service.unmet_dependencies().next().is_some() => {
                format!("replica {slot} waits for its dependencies")
            }
            Ok(()) => format!("replica {slot} is being scheduled"),
        },
    )
}

/// The answer of `ctl why` for a slot that should have no task; `None` if it should have one.
pub(super) fn of_surplus_slot(state: &State, service: &Service, set: &SlotSet, slot: Slot) -> Option<Explanation> {
    if set.contains(slot) {
        return None;
    }
    let name = format!("{}.{slot}", service.key);
    let Some(node) = state.nodes().find(|n| slot_of(n) == slot) else {
        return Some(Explanation::new(
            format!("{name} is not supposed to run"),
            format!(
                "`{}` is global (one replica for each node), and no node has replica number {slot}",
                service.key.service
            ),
            "nothing; each node that joins gets its own replica",
        ));
    };
    let host = &node.info.hostname;
    let (cause, next) = match filter::check_eligible(&service.spec, node) {
        Err(refusal) => {
            (format!("{host} is not eligible: {refusal}"), "the node gets a task as soon as it is eligible")
        }
        Ok(()) if node.draining => {
            (format!("{host} is drained"), "the node gets a task after you run `ctl node activate NODE`")
        }
        Ok(()) => (format!("{host} is lost"), "the node gets a task as soon as it is back online"),
    };
    Some(Explanation::new(format!("{name}, the task of this global service for {host}, is not running"), cause, next))
}

/// The answer of `ctl why` for slots whose node cannot hold them; `None` when it could now.
pub(super) fn without_capacity(state: &State, service: &Service, slots: &[Slot]) -> Option<Explanation> {
    let free_capacity = FreeCapacity::of(state);
    let refused: Vec<(&Node, filter::Refusal)> = state
        .nodes()
        .filter(|n| slots.contains(&slot_of(n)))
        .filter_map(|node| {
            let wanted = filter::TaskRequirements::on(state, service, node.info.id);
            Some((&**node, filter::check_node(state, &free_capacity, &wanted, node).err()?))
        })
        .collect();
    let (first, why) = refused.first()?;
    let host = &first.info.hostname;
    let now = match refused.len() {
        1 => format!("{}.{} cannot be scheduled on {host}", service.key, slot_of(first)),
        n => {
            format!("{n} of {} nodes cannot run their replica of {}", SlotSet::of(state, service).count(), service.key)
        }
    };
    let cause = match refused.len() {
        1 => why.to_string(),
        _ => format!("{host}: {why}"),
    };
    let next = "the task is scheduled as soon as its node can run it: free some capacity there, or reduce the \
                service's reservations";
    Some(Explanation { now, cause, next: next.into(), detail: node_by_node(state, service) })
}
