//! The ports that a service publishes and exposes.

use serde::{Deserialize, Serialize};
use std::net::IpAddr;

use super::is_default;
use crate::states::states;

/// A published port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortSpec {
    /// Name, for SRV records.
    pub name: Option<String>,
    /// Port inside.
    pub target: u16,
    /// Port on the host; 0: any free one, chosen by the agent and shown.
    pub published: u16,
    /// The ports of which any free one is taken, when `published` is 0; `None`: all.
    #[serde(default, skip_serializing_if = "is_default")]
    pub among: Option<PortRange>,
    /// Address on the host as written; `None`: all.
    pub host_ip: Option<IpAddr>,
    /// TCP or UDP.
    pub protocol: Protocol,
    /// Who forwards.
    pub mode: PortMode,
}

/// Ports that follow each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortRange {
    pub first: u16,
    pub last: u16,
}

states! {
    #[derive(Hash, Default)]
    Protocol {
        /// TCP.
        #[default]
        Tcp = "tcp",
        /// UDP.
        Udp = "udp",
    }
}

/// Who forwards a published port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum PortMode {
    /// The agent, over all ready endpoints.
    #[default]
    Ingress,
    /// Docker's own binding, to the task on that host: one task of it per host.
    Host,
}

/// A port served inside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExposedPort {
    /// Port inside.
    pub port: u16,
    /// TCP or UDP.
    pub protocol: Protocol,
}
