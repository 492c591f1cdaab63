//! Records which machine acts as a node, and which others ask to. `claim` decides.

use proto_model::id::NodeId;
use proto_model::machine::{INTERFACES_MAX, Machine};
use std::net::IpAddr;
use std::sync::Arc;

use super::done;
use crate::claim::{CLAIMANTS_KEPT, is_claimant, place, place_of};
use crate::model::{ClaimVerdict, Claimant, EventKind, EventSubject};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(super) fn note(
    state: &mut State,
    id: NodeId,
    machine: Option<&Machine>,
    address: Option<IpAddr>,
    verdict: ClaimVerdict,
) -> Outcome {
    let Some(known) = state.nodes.get(&id) else { return Outcome::Rejected(Rejection::NoNode(id)) };
    let mut node = (**known).clone();
    let mut machine = machine.cloned();
    machine.iter_mut().for_each(|machine| machine.interfaces.truncate(INTERFACES_MAX));
    let earlier = node.claimants.iter().position(|other| is_claimant(other, machine.as_ref(), address));
    let earlier = earlier.map(|at| node.claimants.remove(at));
    let (subject, here, there) = (EventSubject::cluster(&node.info.hostname), place(address), place_of(&node));
    if verdict == ClaimVerdict::Admit {
        if node.machine.as_ref().zip(machine.as_ref()).is_some_and(|(old, new)| !old.is_same(new)) {
            let text = format!("the node now runs on other hardware, at {here}; it was at {there}");
            state.record(subject, EventKind::NodeMachineChanged, text);
        }
        // Its disk may have gone back while it was off.
        if node.machine.as_ref().map(|old| old.boot) != machine.as_ref().map(|new| new.boot) {
            super::volume::sync::doubt(state, "the follower's host was restarted", |follower| follower.node == id);
        }
        node.machine = machine;
    } else {
        let was_clone = earlier.as_ref().is_some_and(|earlier| earlier.is_clone);
        let is_clone = was_clone || verdict == ClaimVerdict::Refuse;
        if is_clone && !was_clone {
            let text = format!("the host at {here} was refused: it has the same identity as this node, at {there}");
            state.record(subject, EventKind::NodeCloned, text);
        }
        let since = earlier.map_or(state.clock, |earlier| earlier.since);
        if node.claimants.len() >= CLAIMANTS_KEPT {
            node.claimants.remove(0);
        }
        node.claimants.push(Claimant { machine, address, is_clone, since, seen: state.wall });
    }
    state.nodes.insert(id, Arc::new(node));
    done(state, true)
}

/// A revoked node belongs to the machine that joins as it next.
pub(super) fn release(state: &mut State, id: NodeId) {
    if let Some(node) = state.nodes.get_mut(&id).map(Arc::make_mut) {
        (node.machine, node.claimants) = (None, Vec::new());
    }
}
