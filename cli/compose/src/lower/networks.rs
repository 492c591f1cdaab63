//! `networks`: declared at the top level, joined by services.
//!
//! Whether fixed addresses fit the cluster's range is for the server to say. Called by `lower` and `service`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use proto_model::ranges::Cidr;
use proto_model::spec::{NetworkAttachment, ServiceMode, UpdateOrder};

use super::super::tree::{Mark, Value, shorten};
use super::super::words::is_host_name;
use super::deploy::Deploy;
use super::model::{FixedAddress, Service};
use super::{Declared, check_key, is_docker_name, keys};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// The networks of a service, and what it says of its place on them.
#[derive(Default)]
pub struct ServiceNetworks {
    /// By name, each with the service's aliases on it.
    pub names: BTreeMap<String, BTreeSet<String>>,
    /// Its interface's address, as written, and where.
    pub mac_address: Option<(String, Mark)>,
    /// Fixed IPv6 addresses, which cannot be honoured.
    pub addresses: Vec<FixedAddress>,
    /// The networks that have settings, by name.
    pub settings: BTreeMap<String, NetworkAttachment>,
}

/// The network of services that name none.
const DEFAULT: &str = "default";

/// What a network may say that has no effect here, each with why.
const WITHOUT_EFFECT: [(&str, &str); 5] = [
    ("attachable", "only services of the cluster can join the network"),
    ("driver_opts", "Wherry manages the cluster's network itself, including its MTU"),
    ("enable_ipv4", "each container always gets one IPv4 address"),
    ("enable_ipv6", "each container always gets one IPv4 address"),
    ("labels", "Wherry manages the cluster's network itself"),
];

/// What a service may say of a network that has no effect here, each with why.
const WITHOUT_EFFECT_ON_SERVICE: [(&str, &str); 5] = [
    ("driver_opts", "Wherry manages the cluster's network itself"),
    ("gw_priority", "a container has one interface for all its networks"),
    ("interface_name", "a container has one interface, `eth0`"),
    ("link_local_ips", "the cluster assigns the addresses"),
    ("priority", "a container has one interface for all its networks"),
];

/// The settings of the networks declared at the top level.
pub fn declared(cx: &mut Context<'_>, section: Option<&Field<'_>>) -> BTreeMap<String, NetworkAttachment> {
    let mut networks = BTreeMap::new();
    let Some(entries) = section.and_then(|field| cx.map(field)) else { return networks };
    for (key, field) in entries.all() {
        check_key(cx, "network", key, field.at);
        if field.node.value != Value::Null {
            networks.extend(declared_one(cx, key, &field).map(|settings| (key.to_owned(), settings)));
        }
    }
    networks
}

fn declared_one(cx: &mut Context<'_>, key: &str, field: &Field<'_>) -> Option<NetworkAttachment> {
    let mut keys = cx.map(field)?;
    let mut name = cluster_name(cx, &mut keys);
    let external = keys.take("external").is_some_and(|external| match external.node.value {
        // The old form, `external: {name: proxy}`.
        Value::Map(_) => cx.map(&external).is_some_and(|mut inner| {
            name = cluster_name(cx, &mut inner).or(name.take());
            inner.finish(cx, &[]);
            true
        }),
        _ => cx.boolean(&external) == Some(true),
    });
    let name = name.or_else(|| external.then(|| key.to_owned()));
    if let Some(builtin @ ("host" | "none")) = name.as_deref() {
        let text = format!("`{}` is treated as `network_mode: {builtin}` for the services on this network", field.path);
        cx.notice(NoticeKind::Reinterpreted, field.at, text);
    }
    if let Some(driver) = keys.take("driver")
        && let Some(text) = cx.text(&driver)
    {
        match text {
            "bridge" | "default" | "overlay" => {
                cx.no_effect(NoticeKind::NoEffect, &driver, "Wherry manages the cluster's network itself")
            }
            "macvlan" | "ipvlan" => cx.problem(
                driver.node.at,
                format!("`{}: {text}` is not supported: containers cannot get their own LAN address", driver.path),
                "publish the service's ports on one address of a node, as in `192.168.1.53:53:53/udp`; \
                 for broadcast, multicast or DHCP on the LAN, use `network_mode: host`",
            ),
            _ => cx.problem(
                driver.node.at,
                format!("`{}: {}` is not supported yet", driver.path, shorten(text)),
                "remove this key: Wherry connects containers across nodes without a network driver",
            ),
        }
    }
    say_without_effect(cx, &mut keys, &WITHOUT_EFFECT);
    let internal = keys.take("internal").is_some_and(|f| cx.boolean(&f) == Some(true));
    let subnet = keys.take("ipam").and_then(|f| ipam(cx, &f));
    keys.finish(cx, keys::NETWORK);
    Some(NetworkAttachment { name, external, internal, subnet, ipv4_address: None })
}

fn cluster_name(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Option<String> {
    cx.text_of_form(&keys.take("name")?, "the name of a network", is_docker_name)
}

/// The network's first IPv4 subnet.
fn ipam(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Cidr> {
    const BY_CLUSTER: &str = "Wherry assigns IP addresses itself";
    let mut keys = cx.map(field)?;
    say_without_effect(cx, &mut keys, &[("driver", BY_CLUSTER), ("options", BY_CLUSTER)]);
    let mut first = None;
    for item in keys.take("config").and_then(|f| cx.list(&f)).unwrap_or_default() {
        let Some(mut pool) = cx.map(&item) else { continue };
        if let Some(subnet) = pool.take("subnet")
            && let Some(text) = cx.filled_text(&subnet)
        {
            let path = &subnet.path;
            match text.parse::<Cidr>() {
                _ if first.is_some() || text.contains(':') => cx.notice(
                    NoticeKind::IgnoredSetting,
                    subnet.at,
                    format!("`{path}` has no effect: only the first IPv4 subnet is used"),
                ),
                Ok(net) => {
                    first = Some(net);
                    let limits = "Outgoing connections from containers have a source address in the cluster's own \
                         IP range, not in this subnet";
                    let text = format!("`{path}` is used only for the `ipv4_address` settings of services. {limits}");
                    cx.notice(NoticeKind::Reinterpreted, subnet.at, text);
                }
                Err(_) => cx.mismatch(&subnet, "a subnet such as 10.211.5.0/24"),
            }
        }
        say_without_effect(
            cx,
            &mut pool,
            &[
                ("aux_addresses", BY_CLUSTER),
                ("gateway", "containers use their node as the default gateway"),
                ("ip_range", BY_CLUSTER),
            ],
        );
        pool.finish(cx, &[]);
    }
    keys.finish(cx, &[]);
    first
}

fn say_without_effect(cx: &mut Context<'_>, keys: &mut Fields<'_>, table: &[(&'static str, &str)]) {
    for &(key, why) in table {
        if let Some(field) = keys.take(key) {
            cx.no_effect(NoticeKind::IgnoredSetting, &field, why);
        }
    }
}

/// The networks a service is on, each with the further names the service has there.
pub fn joined(cx: &mut Context<'_>, service: &mut Fields<'_>, declared: &Declared<'_>) -> ServiceNetworks {
    let mut joined = ServiceNetworks::default();
    let written: Vec<(String, Mark, BTreeSet<String>)> = match service.take("networks") {
        None => Vec::new(),
        Some(field) => match field.node.value {
            Value::List(_) => {
                let names = cx.text_list(&field).unwrap_or_default().into_iter();
                names.map(|(name, at)| (name, at, BTreeSet::new())).collect()
            }
            _ => {
                let entries = cx.map_or(&field, "a list or a map");
                let entries = entries.iter().flat_map(Fields::all);
                entries
                    .map(|(name, field)| (name.to_owned(), field.at, joined_one(cx, name, &field, &mut joined)))
                    .collect()
            }
        },
    };
    for (name, at, aliases) in written {
        if name == DEFAULT || declared.networks.contains(name.as_str()) {
            joined.names.insert(name, aliases);
        } else {
            let known = declared.networks.iter().copied().chain([DEFAULT]);
            cx.undefined(at, "network", &name, "declare the network under the top-level `networks:`", known);
        }
    }
    if joined.names.is_empty() {
        joined.names.insert(DEFAULT.to_owned(), BTreeSet::new());
    }
    for name in joined.names.keys() {
        let Some(network) = declared.network_settings.get(name).filter(|n| **n != NetworkAttachment::default()) else {
            continue;
        };
        let settings = joined.settings.entry(name.clone()).or_default();
        *settings = NetworkAttachment { ipv4_address: settings.ipv4_address, ..network.clone() };
    }
    joined
}

/// What a service says of one network; returns its aliases there.
fn joined_one(cx: &mut Context<'_>, name: &str, field: &Field<'_>, joined: &mut ServiceNetworks) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    if field.node.value == Value::Null {
        return names;
    }
    let Some(mut keys) = cx.map(field) else { return names };
    if let Some(field) = keys.take("aliases") {
        names = aliases(cx, &field);
    }
    for key in ["ipv4_address", "ipv6_address"] {
        let Some(field) = keys.take(key) else { continue };
        let Some(text) = cx.filled_text(&field) else { continue };
        match text.parse::<IpAddr>() {
            Ok(ip) if ip.is_ipv4() != (key == "ipv4_address") => {
                cx.mismatch(&field, if ip.is_ipv4() { "an IPv6 address" } else { "an IPv4 address" })
            }
            Ok(IpAddr::V4(ip)) => joined.settings.entry(name.to_owned()).or_default().ipv4_address = Some(ip),
            Ok(ip) => joined.addresses.push(FixedAddress { ip, path: field.path, at: field.at }),
            Err(_) => cx.mismatch(&field, "an address"),
        }
    }
    if let Some(field) = keys.take("mac_address")
        && let Some(text) = cx.filled_text(&field)
    {
        joined.mac_address = Some((text.to_owned(), field.at));
    }
    say_without_effect(cx, &mut keys, &WITHOUT_EFFECT_ON_SERVICE);
    keys.finish(cx, keys::SERVICE_NETWORK);
    names
}

/// Names of DNS, in lower case: they are asked for in any.
fn aliases(cx: &mut Context<'_>, field: &Field<'_>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (alias, at) in cx.text_list(field).unwrap_or_default() {
        if is_host_name(&alias) {
            names.insert(alias.to_ascii_lowercase());
        } else {
            cx.problem(at, format!("`{}`: `{}` is not a host name", field.path, shorten(&alias)), "");
        }
    }
    names
}

/// `mac_address` of the service, or of it on a network. Two containers with one address would cut each other off: the old one
/// of a slot stops before the new one starts, and there is one slot.
pub fn mac_address(
    cx: &mut Context<'_>,
    service: &mut Fields<'_>,
    on_network: Option<(String, Mark)>,
    deploy: &mut Deploy,
) -> Option<String> {
    let own = service.take("mac_address").and_then(|f| Some((cx.filled_text(&f)?.to_owned(), f.at)));
    let (text, at) = own.or(on_network)?;
    let is_pair = |pair: &str| pair.len() == 2 && pair.bytes().all(|b| b.is_ascii_hexdigit());
    if text.split([':', '-']).count() != 6 || !text.split([':', '-']).all(is_pair) {
        let message = format!("`mac_address`: `{}` is not a MAC address", shorten(&text));
        cx.problem(at, message, "use a MAC address such as `02:42:ac:11:65:43`");
        return None;
    }
    if deploy.replicas > 1 && deploy.mode == ServiceMode::Replicated {
        let message = format!("`mac_address`: {} replicas cannot share one MAC address", deploy.replicas);
        cx.problem(at, message, "remove `mac_address`, or run only one replica");
    }
    if let Some(at) = deploy.updates.start_first_at.take() {
        let why = "both containers would have the same MAC address";
        let text = format!("`order: start-first` is ignored, and the old container stops first: {why}");
        cx.notice(NoticeKind::StartFirstIgnored, at, text);
    }
    for order in [&mut deploy.updates.update.order, &mut deploy.updates.rollback.order] {
        *order = Some(UpdateOrder::StopFirst);
    }
    Some(text.replace('-', ":").to_ascii_lowercase())
}

/// `links` give another name, not a connection.
pub fn check_links(cx: &mut Context<'_>, services: &[Service]) {
    let on_bridge = || services.iter().filter(|service| service.spec.container.isolation.is_on_bridge());
    let networks: BTreeMap<_, _> = on_bridge().map(|service| (&service.name, &service.spec.networks)).collect();
    for Service { name, at, spec, .. } in on_bridge() {
        for target in
            spec.links.values().filter(|target| networks.get(target).is_some_and(|on| on.is_disjoint(&spec.networks)))
        {
            let text = format!("`{name}` links to `{target}`, but cannot reach it: they share no network");
            cx.notice(NoticeKind::LikelyMistake, *at, text);
        }
    }
}

/// Containers get no fixed IPv6 address: that is an error if the manifest uses one elsewhere, else a notice.
pub fn check_ipv6_addresses(cx: &mut Context<'_>, services: &[Service]) {
    for fixed in services.iter().flat_map(|s| &s.addresses) {
        let FixedAddress { ip, path, at } = fixed;
        match services.iter().find(|s| names(s, *ip)) {
            None => cx.notice(
                NoticeKind::IgnoredSetting,
                *at,
                format!("`{path}` has no effect: services have IPv4 addresses only"),
            ),
            Some(other) => {
                let message = format!(
                    "`{path}`: the configuration of `{}` refers to {ip}, but services have IPv4 addresses only",
                    other.name
                );
                cx.problem(*at, message, "refer to the service by its name instead, and remove the IPv6 address");
            }
        }
    }
}

/// Whether a service says the address anywhere: in a variable, a command, as a resolver.
fn names(service: &Service, ip: IpAddr) -> bool {
    let written = serde_json::to_string(&service.spec).unwrap_or_default();
    let ip = ip.to_string();
    let is_part = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric() || c == '.');
    written.match_indices(&ip).any(|(at, _)| {
        let (before, after) = (written.get(..at).unwrap_or_default(), written.get(at + ip.len()..).unwrap_or_default());
        !is_part(before.chars().next_back()) && !is_part(after.chars().next())
    })
}
