//! What each task has asked the resolver: the names that did not resolve, and the names behind outside addresses.
//!
//! Search lists make most failed queries harmless, so a name counts as missing only if none of its forms has resolved.
//! The agent takes the results, and reports them with the task's calls.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr};

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::RData;
use proto::id::{ServiceKey, TaskId};
use proto::service_calls::Destination;
use proto::sync::Mutex;
use serde::{Deserialize, Serialize};

use super::service::NameMeaning;
use super::zone::Zone;
use super::{SERVICE_DOMAIN, wire};

/// For each task: of the names without a dot, and as many of the others, which a crawler has plenty of.
const MISSING_MAX: usize = 8;
const RESOLVED_MAX: usize = 128;
const ADDRESSES_PER_NAME_MAX: usize = 16;
/// Type A, class IN. A missing AAAA record is no fault.
const ADDRESS_QUERY: [u8; 4] = [0, 1, 0, 1];

#[derive(Debug, Default)]
pub struct Lookups(Mutex<BTreeMap<Ipv4Addr, Client>>);

#[derive(Debug)]
struct Client {
    task: TaskId,
    service: ServiceKey,
    missing: BTreeMap<String, u64>,
    /// Outside names with their addresses, the newest last.
    resolved: VecDeque<(String, Vec<Ipv4Addr>)>,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Names {
    pub missing: Vec<MissingName>,
    /// For each client and address that was asked about, the name that the client last got that address for.
    pub behind: Vec<Option<String>>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingName {
    pub service: ServiceKey,
    pub task: TaskId,
    pub name: String,
    pub queries: u64,
}

impl Lookups {
    /// A task that has gone is kept until its missing names are taken, or another task has its address.
    pub(crate) fn follow(&self, tasks: &BTreeMap<TaskId, (&ServiceKey, Ipv4Addr)>) {
        let mut clients = self.0.lock();
        clients.retain(|_, client| tasks.contains_key(&client.task) || !client.missing.is_empty());
        for (&task, &(service, address)) in tasks {
            if clients.get(&address).is_none_or(|client| client.task != task) {
                let (service, missing, resolved) = (service.clone(), BTreeMap::new(), VecDeque::new());
                clients.insert(address, Client { task, service, missing, resolved });
            }
        }
    }

    /// Takes the names that were missing since the last call.
    pub(crate) fn take(&self, dialled: &[(Ipv4Addr, Ipv4Addr)]) -> Names {
        let (mut clients, mut missing) = (self.0.lock(), Vec::new());
        for client in clients.values_mut() {
            let all = std::mem::take(&mut client.missing);
            let is_missing =
                |name: &String| !all.keys().any(|other| is_with_suffix(name, other)) && !client.has_resolved(name);
            missing.extend(all.iter().filter(|(name, _)| is_missing(name)).map(|(name, queries)| MissingName {
                service: client.service.clone(),
                task: client.task,
                name: name.clone(),
                queries: *queries,
            }));
        }
        let name = |(client, address): &(Ipv4Addr, Ipv4Addr)| {
            Some(clients.get(client)?.resolved.iter().rfind(|(_, all)| all.contains(address))?.0.clone())
        };
        Names { missing, behind: dialled.iter().map(name).collect() }
    }
}

impl Client {
    fn has_resolved(&self, name: &str) -> bool {
        let is_form = |found: &str| found == name || is_with_suffix(name, found);
        self.resolved.iter().any(|(found, _)| is_form(found))
    }
}

fn is_with_suffix(long: &str, short: &str) -> bool {
    long.strip_prefix(short).is_some_and(|suffix| suffix.starts_with('.'))
}

impl Lookups {
    /// Notes a reply of this server if it says that a name does not exist. It is cheap for other replies.
    pub(super) fn note_own_reply(&self, zone: &Zone, client: IpAddr, reply: &[u8]) {
        if reply.get(3).is_some_and(|flags| flags & 0x0f == ResponseCode::NXDomain.low()) {
            self.note_reply(zone, client, reply);
        }
    }

    pub(super) fn note_reply(&self, zone: &Zone, client: IpAddr, reply: &[u8]) -> Option<()> {
        let IpAddr::V4(address) = client else { return None };
        wire::question(reply).filter(|question| question.ends_with(&ADDRESS_QUERY))?;
        let message = Message::from_vec(reply).ok()?;
        let labels = Vec::from_iter(message.queries.first()?.name.iter().map(<[u8]>::to_ascii_lowercase));
        let asked = String::from_utf8(labels.join(&b'.')).ok()?;
        let mut clients = self.0.lock();
        let own = clients.get_mut(&address)?;
        let name = without_search_domain(&asked, own.service.project.as_str());
        if !Destination::unresolved(name.to_owned()).is_printable() {
            return None;
        }
        match message.metadata.response_code {
            ResponseCode::NoError => {
                // A search list has completed that name. Later on, `api` is not hidden by `api.example.com`.
                own.missing.retain(|short, _| !is_with_suffix(name, short));
                let of_record = |data: &RData| if let RData::A(found) = data { Some(found.0) } else { None };
                let addresses = message.answers.iter().filter_map(|record| of_record(&record.data));
                let mut addresses = Vec::from_iter(addresses.take(ADDRESSES_PER_NAME_MAX));
                if let Some(at) = own.resolved.iter().position(|(known, _)| known == name) {
                    // A client may keep an address for longer than its record lives.
                    let earlier = own.resolved.remove(at)?.1.into_iter().filter(|old| !addresses.contains(old));
                    addresses.extend(Vec::from_iter(earlier.take(ADDRESSES_PER_NAME_MAX)));
                } else if own.resolved.len() >= RESOLVED_MAX {
                    own.resolved.pop_front();
                }
                own.resolved.push_back((name.to_owned(), addresses));
            }
            ResponseCode::NXDomain => {
                let labels = Vec::from_iter(name.split('.').map(str::as_bytes));
                let is_ours = !matches!(zone.find(&labels, Some(client)), NameMeaning::Nothing | NameMeaning::Outside);
                let alike = own.missing.keys().filter(|other| other.contains('.') == name.contains('.')).count();
                if !is_ours && (alike < MISSING_MAX || own.missing.contains_key(name)) {
                    *own.missing.entry(name.to_owned()).or_default() += 1;
                }
            }
            _ => {}
        }
        Some(())
    }
}

fn without_search_domain<'a>(mut name: &'a str, project: &str) -> &'a str {
    for domain in [SERVICE_DOMAIN, project] {
        name = name.strip_suffix(domain).and_then(|rest| rest.strip_suffix('.')).unwrap_or(name);
    }
    name
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::{OpCode, Query};
    use hickory_proto::rr::rdata::A;
    use hickory_proto::rr::{Name, Record, RecordType};

    use super::*;

    const CLIENT: Ipv4Addr = Ipv4Addr::new(10, 210, 0, 2);
    const OUTSIDE: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);

    /// The client has a search list, and only the names in `found` exist.
    fn names_after(asked: &[(&str, RecordType)], found: &[&str]) -> Names {
        let (lookups, service) = (Lookups::default(), "shop/web".parse().expect("a key"));
        let client = Client { task: TaskId(1), service, missing: BTreeMap::new(), resolved: VecDeque::new() };
        lookups.0.lock().insert(CLIENT, client);
        for (text, kind) in asked {
            let (mut reply, name) = (Message::response(1, OpCode::Query), Name::from_ascii(text).expect("a name"));
            reply.queries = vec![Query::query(name.clone(), *kind)];
            match found.contains(text) {
                true => reply.answers = vec![Record::from_rdata(name, 5, RData::A(A(OUTSIDE)))],
                false => reply.metadata.response_code = ResponseCode::NXDomain,
            }
            lookups.note_reply(&Zone::default(), CLIENT.into(), &reply.to_vec().expect("a message"));
        }
        lookups.take(&[(CLIENT, OUTSIDE)])
    }

    fn missing(names: &Names) -> Vec<&str> {
        names.missing.iter().map(|one| one.name.as_str()).collect()
    }

    #[test]
    fn search_domains_and_missing_ipv6_addresses_are_no_faults() {
        let asked = [
            ("Redsi.shop.svc.cluster.local", RecordType::A),
            ("redsi.svc.cluster.local", RecordType::A),
            ("redsi.corp.example", RecordType::A),
            ("nas.shop.svc.cluster.local", RecordType::A),
            ("nas.corp.example", RecordType::A),
            ("pay.example.com.shop.svc.cluster.local", RecordType::A),
            ("pay.example.com.corp.example", RecordType::A),
            ("pay.example.com", RecordType::A),
            ("old.example.com", RecordType::AAAA),
        ];
        let names = names_after(&asked, &["nas.corp.example", "pay.example.com"]);
        assert_eq!(missing(&names), ["redsi"]);
        assert_eq!(names.behind, [Some("pay.example.com".to_owned())]);
    }

    #[test]
    fn a_crawlers_dead_links_do_not_hide_a_misspelt_service() {
        let links = Vec::from_iter((0..1_000).map(|n| format!("site{n}.example")));
        let asked = Vec::from_iter(links.iter().map(String::as_str).chain(["redsi"]).map(|name| (name, RecordType::A)));
        let names = names_after(&asked, &[]);
        assert!(missing(&names).contains(&"redsi") && names.missing.len() == MISSING_MAX + 1);
    }

    #[test]
    fn the_oldest_resolved_name_is_forgotten() {
        let links = Vec::from_iter((0..=RESOLVED_MAX).map(|n| format!("site{n}.example")));
        let found = Vec::from_iter(links.iter().map(String::as_str));
        // With the suffix of a search list, a name counts as missing only if it is not known to resolve.
        let searched = ["site0.example.corp", "site1.example.corp"];
        let asked = Vec::from_iter(found.iter().chain(&searched).map(|name| (*name, RecordType::A)));
        assert_eq!(missing(&names_after(&asked, &found)), ["site0.example.corp"]);
    }
}
