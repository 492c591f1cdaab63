//! Decides whether a machine may act as a node. See `docs/decisions/0070-one-machine-for-each-node.md`.
//!
//! # Guarantees
//! While the node's machine sends heartbeats, no other machine is admitted. One that was refused for that reason stays
//! refused until an admin revokes the node.
//!
//! # Caveats
//! A clone whose original stays silent for `HARDWARE_WAIT_MS` cannot be told from the original with new hardware.

use proto_model::compat::versions::MACHINES;
use proto_model::id::NodeId;
use proto_model::machine::{Machine, MachineClaim};
use proto_model::revision::{Time, Wall};
use std::net::IpAddr;

use crate::command::Command;
use crate::model::{ClaimVerdict, Claimant, Node};
use crate::state::State;

/// How long other hardware waits for the node's machine, which may only be rebooting.
pub const HARDWARE_WAIT_MS: u64 = 90_000;
/// The other machines that one node remembers. A refused agent also remembers its refusal itself.
pub const CLAIMANTS_KEPT: usize = 4;
/// A machine that keeps asking is written to the log only this often.
pub const CLAIM_NOTED_EVERY_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    pub node: NodeId,
    /// `None` from an agent of version 0.4.0.
    pub said: Option<MachineClaim>,
    pub address: Option<IpAddr>,
}

/// What the leader knows of the machine that has acted as the node so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Holder {
    /// Its session has sent heartbeats since the claim arrived.
    Answers,
    Silent,
    /// The node is that of the only server, and the claim comes from that server's host.
    Moved,
}

impl Claim {
    fn machine(&self) -> Option<&Machine> {
        self.said.as_ref().map(|said| &said.machine)
    }

    fn earlier<'a>(&self, node: &'a Node) -> Option<&'a Claimant> {
        node.claimants.iter().find(|other| is_claimant(other, self.machine(), self.address))
    }

    /// Whether it plainly comes from the node's own machine, so that no heartbeat has to be waited for.
    pub fn is_of_holder(&self, state: &State) -> bool {
        let Some(node) = state.node(self.node) else { return true };
        match node.machine.as_ref().zip(self.machine()) {
            Some((holder, machine)) => holder.boot == machine.boot && holder.has_hardware_of(machine),
            None => self.address == node.info.addresses.first().copied(),
        }
    }
}

/// `waited_until` is the cluster's time, which tests may advance to shorten `HARDWARE_WAIT_MS`.
pub fn decide(state: &State, claim: &Claim, holder: Holder, waited_until: Time) -> ClaimVerdict {
    let Some(node) = state.node(claim.node).filter(|_| !claim.is_of_holder(state)) else { return ClaimVerdict::Admit };
    match holder {
        Holder::Answers => return ClaimVerdict::Refuse,
        Holder::Moved => return ClaimVerdict::Admit,
        Holder::Silent => {}
    }
    let earlier = claim.earlier(node);
    let is_clone = claim.said.as_ref().is_some_and(|said| said.was_refused) || earlier.is_some_and(|e| e.is_clone);
    let Some(held_by) = &node.machine else {
        // A new address alone proves nothing, and an agent's memory of a refusal does not outlast a revocation.
        let is_released = earlier.is_none() && (state.version() >= MACHINES || !node.is_up());
        return if is_clone && !is_released { ClaimVerdict::Refuse } else { ClaimVerdict::Admit };
    };
    if is_clone {
        return ClaimVerdict::Refuse;
    }
    // After a restore, a node that has reported is alive although it is down.
    let has_reported = state.recovery().is_some_and(|r| r.holds(claim.node) && r.reported.contains(&claim.node));
    let waits_since = earlier.zip(node.down_since()).map(|(earlier, down)| earlier.since.max(down));
    let has_waited = waits_since.is_some_and(|since| waited_until.since_ms(since) >= HARDWARE_WAIT_MS);
    let is_same = claim.machine().is_some_and(|machine| held_by.is_same(machine));
    if is_same || (has_waited && !has_reported) { ClaimVerdict::Admit } else { ClaimVerdict::Wait }
}

/// The command that records a verdict, unless State has it already or cannot hold it.
pub fn note(state: &State, claim: &Claim, verdict: ClaimVerdict, wall: Wall) -> Option<Command> {
    let node = state.node(claim.node).filter(|_| state.version() >= MACHINES)?;
    let is_known = match (verdict, claim.earlier(node)) {
        (ClaimVerdict::Admit, earlier) => earlier.is_none() && node.machine.as_ref() == claim.machine(),
        (_, Some(earlier)) => {
            earlier.is_clone == (verdict == ClaimVerdict::Refuse)
                && earlier.seen.0.abs_diff(wall.0) < CLAIM_NOTED_EVERY_MS
        }
        // More clones than are kept must not push each other out with every attempt.
        (ClaimVerdict::Refuse, None) => asking(node, wall).count() >= CLAIMANTS_KEPT,
        (ClaimVerdict::Wait, None) => asking(node, wall).filter(|other| !other.is_clone).count() >= CLAIMANTS_KEPT,
    };
    let (machine, address) = (claim.machine().cloned(), claim.address);
    (!is_known).then_some(Command::NoteClaim { node: claim.node, machine, address, verdict })
}

/// The other machines that still ask to act as the node.
pub fn asking(node: &Node, wall: Wall) -> impl Iterator<Item = &Claimant> {
    node.claimants.iter().filter(move |other| other.seen.0.abs_diff(wall.0) < 2 * CLAIM_NOTED_EVERY_MS)
}

/// The boot counts too, so that the original is not taken for a clone that has the same hardware ids.
pub(crate) fn is_claimant(known: &Claimant, machine: Option<&Machine>, address: Option<IpAddr>) -> bool {
    match known.machine.as_ref().zip(machine) {
        Some((known, machine)) => known.boot == machine.boot && known.has_hardware_of(machine),
        None => known.address == address,
    }
}

/// An address for a message.
pub fn place(address: Option<IpAddr>) -> String {
    address.map_or_else(|| "an unknown address".to_owned(), |address| address.to_string())
}

pub fn place_of(node: &Node) -> String {
    place(node.info.addresses.first().copied())
}
