//! A service's place on the cluster's network. Compose Specification, section 06.
//!
//! None of it is part of the container, so it changes without a restart.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::is_default;
use crate::id::ProjectName;
use crate::ranges::Cidr;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Connectivity {
    pub endpoint_mode: EndpointMode,
    /// Those of the service's networks that have settings, by the manifest's keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: BTreeMap<String, NetworkAttachment>,
}

/// What a service's name resolves to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum EndpointMode {
    /// One address that lasts as long as the service, balanced over its tasks.
    #[default]
    Vip,
    /// The addresses of its tasks.
    Dnsrr,
}

/// A network's settings, and the service's settings on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct NetworkAttachment {
    /// The name in the whole cluster; `None`: `PROJECT_KEY`, as in Compose. Projects that use one name share the network.
    #[serde(default, skip_serializing_if = "is_default")]
    pub name: Option<String>,
    /// Another project may define the network, and so make it internal.
    #[serde(default, skip_serializing_if = "is_default")]
    pub external: bool,
    /// The network gives no way out of the cluster.
    #[serde(default, skip_serializing_if = "is_default")]
    pub internal: bool,
    /// The part of the cluster's service range that the service's address comes from (`ipam`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub subnet: Option<Cidr>,
    /// The service's address, if the manifest fixes it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ipv4_address: Option<Ipv4Addr>,
}

impl Connectivity {
    /// Whether it asks for something that must not be ignored by a server or agent that has no service addresses or
    /// separation.
    pub fn is_binding(&self) -> bool {
        self.networks.values().any(|on| on.internal || on.subnet.is_some() || on.ipv4_address.is_some())
    }
}

impl NetworkAttachment {
    pub fn name_in_cluster(&self, project: &ProjectName, key: &str) -> String {
        self.name.clone().unwrap_or_else(|| format!("{project}_{key}"))
    }
}
