//! Where previews and builds from Git may not connect, and the exceptions that an admin has allowed.
//!
//! Nodes generate their rules from these values, and use them to tell a blocked connection from one that was refused.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

use crate::id::ProjectName;
use crate::overlay::OverlayNode;
use crate::ranges::Cidr;

pub const EXCEPTIONS_MAX: usize = 100;
/// All that is not the internet, and Azure's metadata address, which is a public one.
pub const BLOCKED_RANGES: [(Ipv4Addr, u8); 11] = [
    (Ipv4Addr::new(0, 0, 0, 0), 8),
    (Ipv4Addr::new(10, 0, 0, 0), 8),
    (Ipv4Addr::new(100, 64, 0, 0), 10),
    (Ipv4Addr::new(127, 0, 0, 0), 8),
    (Ipv4Addr::new(168, 63, 129, 16), 32),
    (Ipv4Addr::new(169, 254, 0, 0), 16),
    (Ipv4Addr::new(172, 16, 0, 0), 12),
    (Ipv4Addr::new(192, 0, 0, 0), 24),
    (Ipv4Addr::new(192, 168, 0, 0), 16),
    (Ipv4Addr::new(198, 18, 0, 0), 15),
    (Ipv4Addr::new(224, 0, 0, 0), 3),
];

/// A range that restricted containers may reach, on one port or on all. As text it is `ADDRESS[/PREFIX][:PORT]`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct EgressException {
    pub range: Cidr,
    pub port: Option<u16>,
}

/// What nodes do about their tasks' outgoing connections. The default is what servers up to 0.4.0 mean.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EgressPolicy {
    pub finds_names: bool,
    pub counts_calls: bool,
    pub restricted: BTreeSet<ProjectName>,
    pub exceptions: BTreeSet<EgressException>,
}

impl EgressPolicy {
    pub fn is_unused(&self) -> bool {
        *self == EgressPolicy::default()
    }

    /// A restricted project is always counted, so that its blocked connections can be named.
    pub fn is_counted(&self, project: &ProjectName) -> bool {
        self.counts_calls || self.restricted.contains(project)
    }

    /// For a restricted container, and an address that belongs to no service or task.
    pub fn blocks(&self, nodes: &[OverlayNode], address: Ipv4Addr, port: u16) -> bool {
        let is_inside = blocked_ranges().any(|range| range.contains(address)) || hosts(nodes).any(|at| at == address);
        is_inside && !self.exceptions.iter().any(|one| one.allows(address, port))
    }
}

pub fn blocked_ranges() -> impl Iterator<Item = Cidr> {
    BLOCKED_RANGES.into_iter().filter_map(|(address, prefix)| Cidr::containing(address, prefix).ok())
}

/// Every known address of the cluster's hosts, public ones and those of their bridges included.
pub fn hosts(nodes: &[OverlayNode]) -> impl Iterator<Item = Ipv4Addr> {
    nodes
        .iter()
        .flat_map(|node| node.address.iter().chain(&node.other_addresses).chain([&node.network.gateway]))
        .copied()
}

/// That of most clouds.
pub const METADATA_ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 169, 254);

/// Whether a cloud hands out the host's credentials there.
pub fn is_metadata(address: Ipv4Addr) -> bool {
    address.is_link_local() || matches!(address.octets(), [168, 63, 129, 16] | [100, 100, 100, 200] | [192, 0, 0, 192])
}

/// What to do about a blocked connection.
pub fn remedy(address: Ipv4Addr, port: u16) -> String {
    if is_metadata(address) {
        return "that is a cloud's metadata service, which would hand out the host's credentials; pass what is needed \
                as a variable instead"
            .to_owned();
    }
    let exception = EgressException { range: Cidr::host(address), port: Some(port) };
    let allow = crate::command!("ctl cluster settings --allow-egress {}", exception);
    format!("to allow it for all previews and builds, an admin can run `{allow}`")
}

impl EgressException {
    pub fn allows(&self, address: Ipv4Addr, port: u16) -> bool {
        self.range.contains(address) && self.port.is_none_or(|allowed| allowed == port)
    }
}

impl FromStr for EgressException {
    type Err = String;

    fn from_str(text: &str) -> Result<EgressException, String> {
        let wrong = || "expected an IPv4 address or range with an optional port, such as 10.0.0.5:3142 or 10.1.0.0/16";
        let (range, port) = match text.split_once(':') {
            Some((range, port)) if !port.contains(':') && !range.is_empty() => {
                let port = port
                    .parse::<std::num::NonZeroU16>()
                    .map_err(|_| "expected one port from 1 to 65535 after the colon")?;
                (range, Some(port.get()))
            }
            _ => (text, None),
        };
        let range = match range.split_once('/') {
            Some((address, _)) if address.parse::<Ipv4Addr>().is_ok() => {
                range.parse::<Cidr>().map_err(|error| error.to_string())?
            }
            _ => Cidr::host(range.parse().map_err(|_| wrong())?),
        };
        Ok(EgressException { range, port })
    }
}

impl fmt::Display for EgressException {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.range.prefix() {
            32 => write!(f, "{}", self.range.address())?,
            _ => write!(f, "{}", self.range)?,
        }
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl TryFrom<String> for EgressException {
    type Error = String;

    fn try_from(text: String) -> Result<EgressException, String> {
        text.parse()
    }
}

impl From<EgressException> for String {
    fn from(exception: EgressException) -> String {
        exception.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_reads_back_and_opens_only_its_port() {
        for text in ["10.0.0.5:3142", "10.1.0.0/16", "10.1.0.0/16:80", "192.168.1.1"] {
            assert_eq!(text.parse::<EgressException>().map(String::from).as_deref(), Ok(text));
        }
        for text in ["mirror:80", "10.0.0.5:0", "10.0.0.5:", "10.0.0.5/8", "10.0.0.5:65536", "::1", ""] {
            assert!(text.parse::<EgressException>().is_err(), "{text}");
        }
        assert!("http://10.0.0.5:3142".parse::<EgressException>().unwrap_err().contains("such as 10.0.0.5:3142"));
        let policy = EgressPolicy { exceptions: ["10.0.0.5:3142".parse().unwrap()].into(), ..Default::default() };
        let blocks = |address: &str, port| policy.blocks(&[], address.parse().unwrap(), port);
        assert!(!blocks("10.0.0.5", 3142) && !blocks("203.0.113.7", 443));
        assert!(blocks("10.0.0.5", 22) && blocks("10.0.0.6", 3142));
        assert_eq!(blocked_ranges().count(), BLOCKED_RANGES.len());
    }
}
