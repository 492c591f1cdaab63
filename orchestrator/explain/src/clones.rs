//! The words about machines that ask to act as a node and are not its machine, for `ctl why`, alerts and their agents.

use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::machine::clone_remedy;
use proto_model::revision::Wall;
use std::collections::BTreeSet;
use std::net::IpAddr;

use orchestrator_engine::claim::{HARDWARE_WAIT_MS, asking, place, place_of};
use orchestrator_engine::model::{Claimant, Node};
use orchestrator_engine::state::State;
use orchestrator_engine::words::span;

/// What a refused machine is told.
pub fn refusal(node: &Node, address: Option<IpAddr>) -> String {
    format!(
        "this host ({}) is refused as a clone: it has the identity of node {}, which belongs to the host at {}",
        place(address),
        node.info.hostname,
        place_of(node)
    )
}

/// What a machine is told that has to wait.
pub fn wait(node: &Node, address: Option<IpAddr>) -> String {
    format!(
        "this host ({}) has the identity of node {}, which last ran on other hardware, at {}. In case this host is a \
         clone, it starts nothing until the node has been down for another {}",
        place(address),
        node.info.hostname,
        place_of(node),
        span(HARDWARE_WAIT_MS)
    )
}

/// The cause and the next step, while refused clones of the node keep asking.
pub(crate) fn refused(state: &State, node: &Node, wall: Wall) -> Option<(String, String)> {
    // The remedy would remove a clone that has meanwhile joined as a node of its own.
    let has_joined = |clone: &Claimant| {
        let mut machines = state.nodes().filter(|one| one.info.id != node.info.id).flat_map(|one| &one.machine);
        clone.machine.as_ref().is_some_and(|own| machines.any(|known| known.boot != 0 && known.boot == own.boot))
    };
    let clones = Vec::from_iter(asking(node, wall).filter(|other| other.is_clone && !has_joined(other)));
    let addresses = BTreeSet::from_iter(clones.iter().map(|clone| clone.address));
    let places = Vec::from_iter(addresses.into_iter().map(place)).join(" and at ");
    let effect = match clones.iter().any(|clone| clone.machine.is_none()) {
        true => "its agent is too old to stop its containers, so they may be running twice",
        false => "it runs no containers",
    };
    let (host, own) = (&node.info.hostname, place_of(node));
    let cause = format!("a host at {places} has the same identity as {host} at {own}. It is refused; {effect}");
    (!clones.is_empty()).then(|| (cause, clone_remedy(host, &CommandLine::default())))
}

/// The next step, while other hardware waits to take the node over.
pub(crate) fn awaited(node: &Node, wall: Wall) -> Option<String> {
    let other = asking(node, wall).find(|other| !other.is_clone)?;
    Some(format!(
        "a host with other hardware, at {}, has this node's identity. It takes the node over after {}, unless the \
         host at {} comes back. If it is a clone, power it off. To skip the wait, run `{}` and join it with a new token",
        place(other.address),
        span(HARDWARE_WAIT_MS),
        place_of(node),
        command!("ctl node revoke {}", node.info.hostname)
    ))
}
