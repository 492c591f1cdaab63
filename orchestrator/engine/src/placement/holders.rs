//! Words a node's refusal for lack of room, with the services that hold that room and do not give way.

use proto_model::id::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::FreeCapacity;
use super::filter::{Bytes, Cpus, Refusal};
use super::preemption::{Evict, gives_way, lacking};
use crate::model::Service;
use crate::state::State;
use crate::words::first_few;

const NAMES_SHOWN: usize = 5;

/// Who reads a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    /// Anybody with a role in the service's project, who may not learn the names in others.
    OfProject,
    /// Only those who may see every project.
    OfCluster,
}

/// `refusal` is the verdict of `preemption::fit` for a task of `service`, with `free`.
pub fn describe(
    state: &State,
    service: &Service,
    node: NodeId,
    free: &FreeCapacity,
    refusal: &Refusal,
    reader: Reader,
) -> String {
    match reserved_by(state, service, node, free, refusal, reader) {
        Some(held) => format!("{refusal}; the rest is reserved by {held}"),
        None => refusal.to_string(),
    }
}

/// The services that hold what the node lacks, each with its amount; `None` if none does.
pub fn reserved_by(
    state: &State,
    service: &Service,
    node: NodeId,
    free: &FreeCapacity,
    refusal: &Refusal,
    reader: Reader,
) -> Option<String> {
    let amount_of = lacking(&Err(refusal.clone()))?;
    let own = state.rank(&service.key.project);
    let staying = state.tasks_on(node).filter(|t| t.is_wanted() && !gives_way(state, t, own, Evict::LowerPriority));
    let present = staying.map(|task| (&task.service, amount_of(&task.reservations)));
    let coming = state.services().filter(|other| free.placed_of(node, &other.key) > 0);
    let mut held = BTreeMap::<_, u64>::new();
    for (key, amount) in present.chain(coming.map(|other| (&other.key, amount_of(&other.spec.reservations)))) {
        let is_visible = reader == Reader::OfCluster || key.project == service.key.project;
        *held.entry(is_visible.then_some(key)).or_default() += amount;
    }
    held.retain(|_, amount| *amount > 0);
    let mut held = Vec::from_iter(held);
    held.sort_by_key(|(_, amount)| Reverse(*amount));
    let named = held.iter().map(|(key, amount)| {
        let name = key.map_or("other projects".to_owned(), ToString::to_string);
        match refusal {
            Refusal::Cpu { .. } => format!("{name} ({} CPUs)", Cpus(*amount)),
            _ => format!("{name} ({})", Bytes(*amount)),
        }
    });
    (!held.is_empty()).then(|| first_few(named, NAMES_SHOWN))
}
