//! What is wrong with the delegated DNS zone, for `ctl doctor`, alerts, and the commands that take a node away.

use proto_model::command;
use proto_model::finding::{Finding, Level};
use proto_model::id::NodeId;
use proto_model::route::is_local_name;
use proto_model::zone::{PUBLIC_IP_LABEL, public_ip};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use orchestrator_engine::model::gateway::DelegatedServer;
use orchestrator_engine::networking::zone::{
    entries, entry_address, has_other_entry, is_public, name_servers, nodes_at,
};
use orchestrator_engine::state::State;

pub(super) const SET_ADDRESS: &str = "`ctl node label NODE wherry.public-ip=ADDRESS`";
pub(super) const CREATE_RECORDS: &str = "create the DNS records that `ctl gateway settings` lists";

pub fn finding(level: Level, message: String) -> Finding {
    Finding::new("zone", level, message)
}

/// Each address in the delegation, with its name server.
fn delegated(state: &State) -> impl Iterator<Item = (&DelegatedServer, Ipv4Addr)> {
    let servers = state.gateway().delegation.iter().flatten();
    servers.flat_map(|server| server.addresses.iter().map(move |address| (server, *address)))
}

/// What is wrong with the nodes that visitors are sent to.
pub fn of_entries(state: &State) -> Vec<Finding> {
    let Some(zone) = &state.gateway().settings.zone else { return Vec::new() };
    let mut found = Vec::from_iter(state.nodes().filter_map(|node| {
        let (why, host) = (public_ip(node.label(PUBLIC_IP_LABEL)?).err()?, &node.info.hostname);
        let message = format!("the zone leaves out {host}, because its label `{PUBLIC_IP_LABEL}` is invalid");
        let remedy = format!("run `{}`; {why}", command!("ctl node label {} wherry.public-ip=ADDRESS", host));
        Some(finding(Level::Warning, message).remedy(remedy))
    }));
    let entries = entries(state);
    let addresses = BTreeSet::from_iter(entries.iter().map(|(_, address)| *address));
    let is_labelled = entries.iter().any(|(node, _)| node.label(PUBLIC_IP_LABEL).is_some());
    let (level, message, remedy) = match entries.first() {
        None => (
            Level::Error,
            format!("{zone} has no entry node to send visitors to"),
            format!("choose nodes with {SET_ADDRESS}"),
        ),
        Some(_) if !is_labelled && !is_local_name(zone) && !addresses.iter().any(|at| is_public(*at)) => (
            Level::Warning,
            format!("{zone} leads to private addresses, which cannot be reached from the internet"),
            format!("give each node the address that your visitors use, with {SET_ADDRESS}"),
        ),
        Some((node, _)) if addresses.len() == 1 && state.nodes().count() > 1 => (
            Level::Warning,
            format!("{zone} leads only to {}, so losing that host would take its sites down", node.info.hostname),
            format!("give another node an address that visitors can reach, with {SET_ADDRESS}"),
        ),
        Some(_) => return found,
    };
    found.push(finding(level, message).remedy(remedy));
    found
}

/// Whoever has such an address can answer for the zone, and get certificates for its names.
pub(super) fn foreign_name_server(state: &State) -> Option<Finding> {
    let zone = state.gateway().settings.zone.as_ref()?;
    let (server, address) = delegated(state).find(|(_, address)| nodes_at(state, *address).next().is_none())?;
    let message = format!(
        "{zone} is delegated to {} ({address}), which is no node of this cluster; whoever has that address can \
         redirect visitors and get certificates for the zone",
        server.name
    );
    let remedy = format!(
        "delete that NS record at your DNS provider. If the address leads to a node, say so with {SET_ADDRESS}"
    );
    Some(finding(Level::Error, message).remedy(remedy))
}

/// Compares the parent zone's records with the nodes. Empty while those records are not known.
pub fn of_delegation(state: &State) -> Vec<Finding> {
    let gateway = state.gateway();
    let Some((zone, servers)) = gateway.settings.zone.as_ref().zip(gateway.delegation.as_ref()) else {
        return Vec::new();
    };
    if servers.is_empty() {
        let message = format!("{zone} is not delegated: its parent zone has no NS record for it");
        // Without public addresses, the local network's resolver may forward the zone instead.
        let is_reachable = entries(state).iter().any(|(_, address)| is_public(*address));
        return vec![finding(if is_reachable { Level::Error } else { Level::Warning }, message).remedy(CREATE_RECORDS)];
    }
    let mut found = Vec::from_iter(foreign_name_server(state));
    found.extend(servers.iter().filter(|server| server.addresses.is_empty()).map(|server| {
        finding(Level::Error, format!("the name server {} has no A record", server.name))
            .remedy(format!("{CREATE_RECORDS}, or delete that NS record"))
    }));
    let wanted = name_servers(state);
    let working = BTreeSet::from_iter(wanted.iter().filter(|server| server.is_delegated).map(|server| server.node));
    if let ([only], true) = (&Vec::from_iter(&working)[..], wanted.iter().any(|server| !server.is_delegated)) {
        let message = format!("{} is the only name server of {zone}", state.node_name(**only));
        found.push(finding(Level::Warning, message).remedy(CREATE_RECORDS));
    }
    if found.is_empty() {
        let hosts = Vec::from_iter(working.iter().map(|node| state.node_name(*node))).join(", ");
        found.push(finding(Level::Ok, format!("{zone} is delegated to {hosts}")));
    }
    found
}

/// For a node that is about to be removed.
pub fn removal_warnings(state: &State, id: NodeId) -> Vec<String> {
    let (gateway, host) = (state.gateway(), state.node_name(id));
    let Some(zone) = &gateway.settings.zone else { return Vec::new() };
    let danger = "or whoever gets that address next can take over the zone";
    let is_its = |address: Ipv4Addr| nodes_at(state, address).map(|node| node.info.id).eq([id]);
    let mut warnings = Vec::from_iter(delegated(state).filter(|(_, at)| is_its(*at)).map(|(server, address)| {
        format!(
            "{zone} is delegated to {}, which leads to {host} ({address}). Delete that NS record at your DNS provider, \
             {danger}; `ctl gateway settings` then lists a replacement",
            server.name
        )
    }));
    // Behind NAT, only its label may have tied such an address to this node.
    warnings.extend(foreign_name_server(state).map(|found| format!("{}; {}", found.message, found.remedy)));
    if let Some(address) = entry_address(state, id).filter(|_| gateway.delegation.is_none() && !is_local_name(zone)) {
        warnings.push(format!(
            "the NS records of {zone} could not be checked. If one leads to {host} ({address}), delete it, {danger}"
        ));
    }
    warnings
}

/// For a node that is drained.
pub fn drain_warning(state: &State, id: NodeId) -> Option<String> {
    let zone = state.gateway().settings.zone.as_ref()?;
    (entry_address(state, id).is_some() && !has_other_entry(state, id)).then(|| {
        format!("{zone} still leads to {}, because no other node can receive its visitors", state.node_name(id))
    })
}
