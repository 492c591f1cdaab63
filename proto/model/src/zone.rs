//! The DNS zone that is delegated to the cluster: what nodes are told about it, and the names that services get in it.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use crate::digest::short_hash;
use crate::id::{NodeId, ProjectName, ServiceKey};
use crate::route::Route;
use crate::route::rule::is_one_host;

/// Noticing a lost node takes 5 s, and a resolver can take as long to give up on a dead name server.
pub const ZONE_TTL_S: u32 = 20;
/// How long visitors may still come to an address that was withdrawn. Some resolvers keep every answer for 30 s.
pub const WITHDRAWAL_MS: u64 = 30_000;
/// The node label with the address under which visitors reach a node, or `off`.
pub const PUBLIC_IP_LABEL: &str = "wherry.public-ip";
/// Stands in a route's rule for the service's automatic host name, until a server fills that in.
pub const AUTOMATIC_HOST: &str = "automatic.invalid";

const LABEL_MAX_BYTES: usize = 63;
/// Leaves 21 characters for the service.
const PROJECT_PART_MAX_BYTES: usize = 40;
const HASH_DIGITS: usize = 12;
const SEPARATOR: &str = "--";
/// Begins an internationalised label.
const PUNYCODE: &str = "xn";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublicZone {
    pub name: String,
    /// The names in its NS records.
    pub name_servers: Vec<String>,
    pub entries: Vec<EntryNode>,
    /// Further addresses that the delegation names. Their nodes answer for the zone there, but get no visitors.
    pub delegated: Vec<EntryNode>,
    pub challenges: Vec<TxtRecord>,
}

/// A node, and an address under which it is reached from outside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntryNode {
    pub node: NodeId,
    pub address: Ipv4Addr,
}

/// The answer to a DNS challenge. Names are in lower case, without a final dot.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TxtRecord {
    pub name: String,
    pub value: String,
}

impl PublicZone {
    pub fn is_entry(&self, node: NodeId) -> bool {
        self.entries.iter().any(|entry| entry.node == node)
    }

    /// The addresses at which resolvers may ask the node.
    pub fn addresses_of(&self, node: NodeId) -> BTreeSet<Ipv4Addr> {
        self.entries.iter().chain(&self.delegated).filter(|one| one.node == node).map(|one| one.address).collect()
    }
}

/// Whether `name` is the zone's own name, or a name or wildcard below it.
pub fn is_in_zone(name: &str, zone: &str) -> bool {
    name.strip_suffix(zone).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

/// The value of [`PUBLIC_IP_LABEL`]; `None` is `off`.
pub fn public_ip(value: &str) -> Result<Option<Ipv4Addr>, &'static str> {
    let is_usable =
        |ip: &Ipv4Addr| !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || ip.is_broadcast());
    match value {
        "off" => Ok(None),
        _ => value.parse().ok().filter(is_usable).map(Some).ok_or("use an IPv4 address such as 203.0.113.7, or `off`"),
    }
}

/// Whether the route still waits for its automatic name.
pub fn is_automatic(route: &Route) -> bool {
    route.claims().iter().any(|host| host == AUTOMATIC_HOST)
}

/// `web--shop.ZONE`. It has one label, so that the zone's wildcard certificate covers it.
pub fn automatic_host(key: &ServiceKey, zone: &str) -> String {
    let project = project_part(&key.project);
    let room = LABEL_MAX_BYTES - SEPARATOR.len() - project.len();
    let name = key.service.as_str();
    let service = match plain(name, name.len()) {
        // Hyphens in the third and fourth place are reserved (RFC 5890), and CAs refuse them.
        whole if whole.len() == 2 => whole + "-svc",
        whole if whole.len() <= room => whole,
        _ => format!("{}-{:.6}", plain(name, room - 7), short_hash(&name)),
    };
    format!("{service}{SEPARATOR}{project}.{zone}")
}

/// Whether `host` has the form of this project's automatic names.
pub fn is_reserved_for(host: &str, zone: &str, project: &ProjectName) -> bool {
    owner(host, zone).is_some_and(|owner| owner == project_part(project))
}

/// Whether it has the form of any other project's.
pub fn is_reserved_for_other(host: &str, zone: &str, project: &ProjectName) -> bool {
    owner(host, zone).is_some_and(|owner| owner != project_part(project))
}

fn owner<'a>(host: &'a str, zone: &str) -> Option<&'a str> {
    let label = host.split_once('.').filter(|(_, parent)| *parent == zone).map(|(label, _)| label);
    let parts = label.and_then(|label| label.split_once(SEPARATOR));
    parts.filter(|(service, _)| *service != PUNYCODE && is_one_host(service)).map(|(_, owner)| owner)
}

/// A name that had to be changed gets a hash behind a separator, which no unchanged name contains.
fn project_part(project: &ProjectName) -> String {
    let name = project.as_str();
    if plain(name, PROJECT_PART_MAX_BYTES) == name {
        return name.to_owned();
    }
    let start = plain(name, PROJECT_PART_MAX_BYTES - SEPARATOR.len() - HASH_DIGITS);
    format!("{start}{SEPARATOR}{:.HASH_DIGITS$}", short_hash(&name))
}

/// Lower-case letters and digits, with single hyphens between them.
fn plain(name: &str, most: usize) -> String {
    let words = name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let joined = Vec::from_iter(words).join("-").to_ascii_lowercase();
    format!("{joined:.most$}").trim_end_matches('-').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::rule::host_name;

    const ZONE: &str = "apps.example.com";

    fn key(project: &str, service: &str) -> ServiceKey {
        ServiceKey { project: project.parse().unwrap(), service: service.parse().unwrap() }
    }

    #[test]
    fn an_automatic_name_is_one_valid_label_that_only_its_project_may_claim() {
        assert_eq!(automatic_host(&key("shop", "Web.App"), ZONE), "web-app--shop.apps.example.com");
        let (long, longer) = ("a".repeat(62), "a".repeat(63));
        let imitation = project_part(&"b_c".parse().unwrap());
        let names = ["a", "a-", "a-b", "b", "b-c", "b_c", "b--c", "c", "xn", &long, &longer, &imitation];
        for (project, service) in names.into_iter().flat_map(|project| names.map(|service| (project, service))) {
            let host = automatic_host(&key(project, service), ZONE);
            assert_eq!(host_name(&host).as_ref(), Ok(&host));
            assert!(!host.contains('_') && !host.contains("-.") && &host[2..4] != "--", "{host}");
            for other in names {
                assert_eq!(is_reserved_for_other(&host, ZONE, &other.parse().unwrap()), other != project, "{host}");
            }
        }
        assert_ne!(automatic_host(&key("a", &long), ZONE), automatic_host(&key("a", &longer), ZONE));
    }

    #[test]
    fn other_names_are_not_reserved() {
        let names = ["web-shop.apps.example.com", "xn--bcher-kva.apps.example.com", "a--b.example.com", ZONE];
        assert_eq!(names.map(|name| is_reserved_for_other(name, ZONE, &"wiki".parse().unwrap())), [false; 4]);
        assert_eq!(names.map(|name| is_in_zone(name, ZONE)), [true, true, false, true]);
        assert!(!is_in_zone("myapps.example.com", ZONE));
    }
}
