//! The delegated DNS zone in ctl: the records to create, and whether this machine reaches the nodes that they name.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};
use proto::dns_client::{DnsClient, PORT, Transport};
use proto::finding::{Finding, Level};
use proto::route::ZONE;
use proto::states::{NodeState, RouteState};
use proto::v1;
use proto::zone::is_in_zone;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::client::Client;
use crate::output::table::Table;
use crate::session::Session;

const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The records that the parent zone needs.
pub(super) fn records(zone: &v1::ZoneStatus) -> String {
    let mut table = Table::new(&["NAME", "TYPE", "VALUE", "NODE", "FOUND"]);
    let found = |server: &v1::NameServerStatus| if server.delegated { "yes" } else { "no" };
    let mut row = |cells: [&str; 5]| table.row(cells.map(Into::into).into());
    zone.name_servers.iter().for_each(|ns| row([&ns.name, "A", &ns.address, &ns.node, found(ns)]));
    zone.name_servers.iter().for_each(|ns| row([&zone.name, "NS", &ns.name, &ns.node, found(ns)]));
    table.render(None)
}

pub(super) fn to_json(zone: &v1::ZoneStatus) -> Value {
    let name_servers = zone.name_servers.iter().map(|server| {
        json!({"name": server.name, "address": server.address, "node": server.node, "delegated": server.delegated})
    });
    json!({"name": zone.name, "name_servers": Vec::from_iter(name_servers), "entry_addresses": zone.entry_addresses})
}

/// What is left to do about a zone that was set `before`, and is not `now`.
pub(super) fn notes_on_leaving(before: &v1::GetGatewayResponse, now: &v1::GetGatewayResponse) -> Vec<String> {
    let Some(old) = before.zone.as_ref().filter(|old| now.settings.get(ZONE) != Some(&old.name)) else {
        return Vec::new();
    };
    let hosts = now.routes.iter().flat_map(|route| &route.urls).map(|url| crate::command::get::routes::host_of(url));
    let stranded = hosts.filter(|host| is_in_zone(host, &old.name)).count();
    let mut notes =
        vec![format!("the nodes no longer answer for {}; delete its NS records at your DNS provider", old.name)];
    notes.extend((stranded > 0).then(|| {
        format!(
            "routes keep their names in {}, which no longer resolve; `ctl get routes` lists them. Apply their projects \
             again, with a `host` for each route if there is no other zone",
            old.name
        )
    }));
    notes
}

/// After a change of a node that concerns the zone. The change is made, whatever this finds.
pub async fn say_entries(session: &mut Session, client: &Client) {
    let Some(zone) = client.gateway("", "").await.ok().and_then(|gateway| gateway.zone) else { return };
    if !zone.entry_addresses.is_empty() {
        session.terminal.say(&format!("{} sends visitors to {}", zone.name, zone.entry_addresses.join(", ")));
    }
    session.terminal.server_notes(&zone.warnings);
}

/// Asks as a resolver and a visitor would, because a firewall may treat the cluster's own hosts differently.
pub async fn probe(gateway: &v1::GetGatewayResponse, nodes: &[v1::Node]) -> Vec<Finding> {
    let Some(zone) = &gateway.zone else { return Vec::new() };
    let down = nodes.iter().filter(|node| node.state() == Some(NodeState::Down)).flat_map(|node| &node.info);
    let servers = zone.name_servers.iter().filter(|server| down.clone().all(|info| info.hostname != server.node));
    let of_servers = join_all(servers.map(|server| probe_name_server(&zone.name, server)));
    let ports = served_ports(gateway);
    let addresses = zone.entry_addresses.iter().filter_map(|address| address.parse().ok());
    let of_entries = join_all(addresses.map(|address| probe_entry(&zone.name, address, &ports)));
    let (of_servers, of_entries) = tokio::join!(of_servers, of_entries);
    [of_servers, of_entries].into_iter().flat_map(errors_if_all_failed).collect()
}

fn errors_if_all_failed(found: Vec<Option<Finding>>) -> impl Iterator<Item = Finding> {
    let have_failed = found.iter().flatten().all(|finding| finding.level != Level::Ok);
    found
        .into_iter()
        .flatten()
        .map(move |finding| if have_failed { Finding { level: Level::Error, ..finding } } else { finding })
}

/// The ports on which the gateway listens.
fn served_ports(gateway: &v1::GetGatewayResponse) -> Vec<u16> {
    let urls = || {
        gateway.routes.iter().filter(|route| route.state() != Some(RouteState::Inactive)).flat_map(|route| &route.urls)
    };
    let needed = [("http-port", urls().next().is_some()), ("https-port", urls().any(|url| !url.starts_with("http:")))];
    needed
        .into_iter()
        .filter_map(|(setting, is_on)| gateway.settings.get(setting).filter(|_| is_on)?.parse().ok())
        .collect()
}

async fn probe_name_server(zone: &str, server: &v1::NameServerStatus) -> Option<Finding> {
    let (name, address) = (Name::from_ascii(format!("{zone}.")).ok()?, server.address.parse::<IpAddr>().ok()?);
    for (transport, protocol) in [(Transport::Udp, "udp"), (Transport::Tcp, "tcp")] {
        let client = DnsClient { transport, wants_recursion: false, tries: 2, within: ANSWER_WITHIN };
        let why = match client.ask((address, PORT).into(), Query::query(name.clone(), RecordType::SOA)).await {
            Ok(answer) if answer.metadata.authoritative && !answer.answers.is_empty() => continue,
            Ok(_) => "another DNS server answered".to_owned(),
            Err(error) => error.to_string(),
        };
        let message = format!("{} does not answer for {zone} on {address}, port {PORT}/{protocol}: {why}", server.node);
        let remedy = "open port 53 for UDP and TCP in the node's firewall and at your provider. This \
             machine's own network may also block DNS queries";
        return Some(Finding::new("zone", Level::Warning, message).remedy(remedy));
    }
    Some(Finding::new("zone", Level::Ok, format!("{} answers for {zone} on {address}", server.node)))
}

async fn probe_entry(zone: &str, address: IpAddr, ports: &[u16]) -> Option<Finding> {
    let if_closed = async |port: &u16| {
        let connected = timeout(ANSWER_WITHIN * 2, TcpStream::connect((address, *port))).await;
        (!matches!(connected, Ok(Ok(_)))).then(|| port.to_string())
    };
    let closed = Vec::from_iter(join_all(ports.iter().map(if_closed)).await.into_iter().flatten()).join(" or ");
    if closed.is_empty() {
        return (!ports.is_empty()).then(|| Finding::new("zone", Level::Ok, format!("{address} accepts visitors")));
    }
    let message = format!("{zone} leads to {address}, but this machine cannot connect to its port {closed}");
    let remedy = "open the gateway's ports in the node's firewall and at your provider. To send no visitors to a \
         node, run `ctl node label NODE wherry.public-ip=off`";
    Some(Finding::new("zone", Level::Warning, message).remedy(remedy))
}
