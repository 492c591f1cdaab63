//! Where the addresses of a host name lead, for `ctl why HOST`. The client looks them up, as a visitor would.

use proto_model::zone::{ZONE_TTL_S, is_in_zone};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use super::zone::{CREATE_RECORDS, SET_ADDRESS};
use orchestrator_engine::model::Node;
use orchestrator_engine::networking::zone::{entries, nodes_at};
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;

const ADDRESSES_SHOWN: usize = 8;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DnsVerdict {
    pub summary: String,
    /// Empty if nothing is wrong.
    pub cause: String,
    pub next: String,
}

/// An address, and the node that has it.
type Target<'a> = (Ipv4Addr, Option<&'a Node>);

/// Nodes report no IPv6 addresses, so those are not judged.
pub fn verdict(state: &State, host: &str, resolved: &BTreeSet<IpAddr>) -> DnsVerdict {
    let targets = Vec::from_iter(resolved.iter().filter_map(|address| match address {
        IpAddr::V4(address) => Some((*address, nodes_at(state, *address).max_by_key(|node| node.is_up()))),
        IpAddr::V6(_) => None,
    }));
    let others = resolved.iter().filter(|address| address.is_ipv6()).map(ToString::to_string);
    let summary = match resolved.is_empty() {
        true => format!("{host} has no address"),
        false => format!("{host} resolves to {}", first_few(targets.iter().map(shown).chain(others), ADDRESSES_SHOWN)),
    };
    let is_judged = resolved.is_empty() || targets.iter().any(|(address, _)| !address.is_loopback());
    let (cause, next) = problem(state, host, &targets).filter(|_| is_judged).unwrap_or_default();
    DnsVerdict { summary, cause, next }
}

fn shown((address, node): &Target<'_>) -> String {
    match node {
        Some(node) if node.is_up() => format!("{address} ({})", node.info.hostname),
        Some(node) => format!("{address} ({}, which is down)", node.info.hostname),
        None if address.is_loopback() => format!("{address} (this machine)"),
        None => format!("{address} (no node of this cluster)"),
    }
}

fn problem(state: &State, host: &str, targets: &[Target<'_>]) -> Option<(String, String)> {
    let settings = &state.gateway().settings;
    let is_own = settings.zone.as_ref().is_some_and(|zone| is_in_zone(host, zone));
    let remedy = match &settings.zone {
        Some(_) if is_own => format!("{CREATE_RECORDS}, and check them with `ctl doctor`"),
        Some(zone) => format!("at your DNS provider, make {host} a CNAME for {zone}"),
        None => format!(
            "at your DNS provider, point {host} to a node that is up. To have visitors follow when a host is lost, \
             see `zone` in `ctl gateway settings --help`"
        ),
    };
    let nodes = Vec::from_iter(targets.iter().filter_map(|(_, node)| *node));
    let (lost, foreign) = (nodes.iter().find(|node| !node.is_up()), targets.iter().find(|(_, node)| node.is_none()));
    match (nodes.first(), lost, foreign) {
        (None, _, None) => Some((format!("{host} does not resolve on this machine"), remedy)),
        // These settings are for something that stands in front of the nodes.
        (None, ..) if !is_own && (!settings.trusted_proxies.is_empty() || settings.health_port.is_some()) => None,
        (None, ..) => Some((
            format!("{host} leads to none of the cluster's hosts"),
            format!("unless a NAT router, load balancer or CDN passes visitors on from there, {remedy}"),
        )),
        (_, Some(node), _) => Some((
            format!("{host} leads to {}, which is down", node.info.hostname),
            match is_own {
                true => format!("resolvers drop that address within {ZONE_TTL_S} s, unless no other node can serve"),
                false => format!("visitors who get that address may fail until the host is back; {remedy}"),
            },
        )),
        (.., Some((address, _))) => Some((
            format!("{host} also leads to {address}, which is no node of this cluster"),
            "unless that address passes visitors on to a node, delete its record at your DNS provider".to_owned(),
        )),
        (Some(only), ..) if state.nodes().count() > 1 && nodes.iter().all(|node| node.info.id == only.info.id) => {
            Some((
                format!("{host} leads only to {}, so it is unreachable while that host is down", only.info.hostname),
                match is_own {
                    true if entries(state).len() > 1 => {
                        "the zone lists the other nodes again once they can serve; `ctl doctor` says why they cannot"
                            .to_owned()
                    }
                    true => format!("give another node an address that visitors can reach, with {SET_ADDRESS}"),
                    false if settings.zone.is_some() => remedy,
                    false => "to have visitors follow when a host is lost, see `zone` in `ctl gateway settings --help`"
                        .to_owned(),
                },
            ))
        }
        (Some(_), ..) => None,
    }
}
