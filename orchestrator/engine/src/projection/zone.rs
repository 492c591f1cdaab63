//! Projection: what nodes need to answer for the delegated DNS zone.

use proto_model::zone::{EntryNode, PublicZone, is_in_zone};
use std::collections::BTreeSet;

use crate::model::gateway::ChallengeRecord;
use crate::networking::zone::{entries, name_servers};
use crate::state::State;

pub(super) fn public_zone(state: &State) -> Option<PublicZone> {
    let gateway = state.gateway();
    let name = gateway.settings.zone.clone()?;
    // Resolvers prefer the zone's own NS records to the parent's, so a name that the parent lacks would mislead them.
    let mut servers = BTreeSet::from_iter(gateway.delegation.iter().flatten().map(|server| server.name.clone()));
    let wanted = name_servers(state);
    if servers.is_empty() {
        servers.extend(wanted.iter().map(|server| server.name.clone()));
    }
    let challenges = gateway.certificates.values().filter_map(|certificate| match certificate.challenge_record()? {
        ChallengeRecord::Zone(record) if is_in_zone(&record.name, &name) => Some(record.clone()),
        ChallengeRecord::Zone(_) | ChallengeRecord::Cloudflare(_) => None,
    });
    let entries =
        Vec::from_iter(entries(state).iter().map(|(node, at)| EntryNode { node: node.info.id, address: *at }));
    let delegated = wanted.iter().map(|server| EntryNode { node: server.node, address: server.address });
    Some(PublicZone {
        name_servers: servers.into_iter().collect(),
        delegated: delegated.filter(|one| !entries.contains(one)).collect(),
        entries,
        challenges: challenges.collect(),
        name,
    })
}

/// False only if no node differs in what `public_zone` reads.
pub(super) fn nodes_may_differ(before: &State, after: &State) -> bool {
    let mut changed = State::nodes_changed(before, after).filter(|versions| {
        let [old, new] = versions.map(|node| node.map(|node| (&node.info, &node.labels, node.draining)));
        old != new
    });
    after.gateway().settings.zone.is_some() && (before.revoked_nodes != after.revoked_nodes || changed.next().is_some())
}
