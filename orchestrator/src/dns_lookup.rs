//! Looks up public DNS records for the leader: through the host's resolver, or at a domain's own name servers.
//!
//! Those know of a change at once, and only they can tell what a parent zone says about its child.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures_util::future::{join_all, select_ok};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use proto::dns_client::{DnsClient, PORT, Transport, nameservers};
use proto::route::rule::host_name;

use crate::engine::model::gateway::{DelegatedServer, NAME_SERVERS_MAX};
use crate::http_client::Failure;

const RESOLV_CONF: &str = "/etc/resolv.conf";
const OF_RESOLVER: DnsClient =
    DnsClient { transport: Transport::Udp, wants_recursion: true, tries: 2, within: Duration::from_secs(2) };
const OF_AUTHORITY: DnsClient = DnsClient { wants_recursion: false, ..OF_RESOLVER };
/// So many servers get each question, and the first useful answer counts.
const ASKED_AT_ONCE: usize = 3;

/// The NS records of `zone` in its parent, with their addresses. Empty if the parent has none.
pub async fn delegation(zone: &str) -> Result<Vec<DelegatedServer>, Failure> {
    let (name, parent) = (absolute(zone)?, zone.split_once('.').map_or(zone, |(_, parent)| parent));
    let is_answer =
        |answer: &Message| answer.metadata.authoritative || !name_servers_in(&answer.authorities, &name).is_empty();
    let answer = ask(OF_AUTHORITY, &authorities_of(parent).await?, &name, RecordType::NS, &is_answer).await?;
    let names = &name_servers_in(&answer.answers, &name) | &name_servers_in(&answer.authorities, &name);
    let with_addresses = async |server: String| {
        let owner = absolute(&server)?;
        let glue = addresses_in(answer.additionals.iter().filter(|record| record.name == owner));
        let addresses = if glue.is_empty() { addresses(&server).await? } else { glue };
        Ok(DelegatedServer { name: server, addresses })
    };
    join_all(names.into_iter().take(NAME_SERVERS_MAX).map(with_addresses)).await.into_iter().collect()
}

/// The target of the CNAME record of `name`, if it has one. The resolver may remember that it had none.
pub async fn alias(name: &str) -> Result<Option<String>, Failure> {
    let (owner, parent) = (absolute(name)?, name.split_once('.').map_or(name, |(_, parent)| parent));
    let at_authority = async {
        let is_answer = |answer: &Message| answer.metadata.authoritative;
        ask(OF_AUTHORITY, &authorities_of(parent).await?, &owner, RecordType::CNAME, &is_answer).await
    };
    let answer = match at_authority.await {
        Ok(answer) => answer,
        Err(_) => resolve(&owner, RecordType::CNAME).await?,
    };
    Ok(answer.answers.iter().find_map(|record| match &record.data {
        RData::CNAME(target) if record.name == owner => host_name(&target.0.to_ascii()).ok(),
        _ => None,
    }))
}

/// Whether the name server that is called `server` has this TXT record.
pub async fn has_text(server: &str, name: &str, value: &str) -> Result<bool, Failure> {
    let addresses = Vec::from_iter(addresses(server).await?.into_iter().map(IpAddr::V4));
    let answer = ask(OF_AUTHORITY, &addresses, &absolute(name)?, RecordType::TXT, &|_| true).await?;
    let is_it =
        |record: &Record| matches!(&record.data, RData::TXT(text) if text.txt_data.concat() == value.as_bytes());
    Ok(answer.answers.iter().any(is_it))
}

async fn addresses(host: &str) -> Result<Vec<Ipv4Addr>, Failure> {
    Ok(addresses_in(resolve(&absolute(host)?, RecordType::A).await?.answers.iter()))
}

/// The addresses of the name servers of the closest zone that contains `name`.
async fn authorities_of(name: &str) -> Result<Vec<IpAddr>, Failure> {
    let mut zone = absolute(name)?;
    while !zone.is_root() {
        let names = name_servers_in(&resolve(&zone, RecordType::NS).await?.answers, &zone);
        if !names.is_empty() {
            let found = join_all(names.iter().take(ASKED_AT_ONCE).map(|server| addresses(server))).await;
            return Ok(found.into_iter().filter_map(|addresses| Some(IpAddr::V4(*addresses.ok()?.first()?))).collect());
        }
        zone = zone.base_name();
    }
    Err(format!("the resolver knows no name servers for {name}").into())
}

async fn resolve(name: &Name, kind: RecordType) -> Result<Message, Failure> {
    let resolvers = nameservers(&tokio::fs::read_to_string(RESOLV_CONF).await.unwrap_or_default());
    let mut answer = Err(format!("{RESOLV_CONF} names no resolver").into());
    // In their order, because only the first may know a private domain.
    for resolver in resolvers.into_iter().take(ASKED_AT_ONCE) {
        if answer.is_err() {
            answer = ask(OF_RESOLVER, &[resolver], name, kind, &|_| true).await;
        }
    }
    answer
}

async fn ask(
    client: DnsClient,
    servers: &[IpAddr],
    name: &Name,
    kind: RecordType,
    is_answer: &(dyn Fn(&Message) -> bool + Sync),
) -> Result<Message, Failure> {
    let mut asking = Vec::new();
    for server in servers.iter().copied().take(ASKED_AT_ONCE) {
        asking.push(Box::pin(async move {
            let why = match client.ask((server, PORT).into(), Query::query(name.clone(), kind)).await {
                Ok(answer) => match answer.metadata.response_code {
                    ResponseCode::NoError | ResponseCode::NXDomain if is_answer(&answer) => return Ok(answer),
                    ResponseCode::NoError | ResponseCode::NXDomain => "its answer is not authoritative".to_owned(),
                    code => code.to_string(),
                },
                Err(error) => error.to_string(),
            };
            Err(Failure::from(format!("asking {server} for the {kind} records of {name} failed: {why}")))
        }));
    }
    if asking.is_empty() {
        return Err(format!("the name servers for {name} have no IPv4 address").into());
    }
    Ok(select_ok(asking).await?.0)
}

fn absolute(name: &str) -> Result<Name, Failure> {
    Ok(Name::from_ascii(format!("{name}."))?)
}

fn name_servers_in(records: &[Record], zone: &Name) -> BTreeSet<String> {
    let target = |record: &Record| match &record.data {
        RData::NS(server) if record.name == *zone => host_name(&server.0.to_ascii()).ok(),
        _ => None,
    };
    records.iter().filter_map(target).collect()
}

/// In order, so that a server that rotates them causes no change of State.
fn addresses_in<'a>(records: impl Iterator<Item = &'a Record>) -> Vec<Ipv4Addr> {
    let all = records.filter_map(|record| if let RData::A(address) = &record.data { Some(address.0) } else { None });
    BTreeSet::from_iter(all).into_iter().collect()
}
