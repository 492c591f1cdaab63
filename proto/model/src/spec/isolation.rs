//! A container's isolation from its host: privileges, capabilities, devices, namespaces.
//!
//! `needs` checks whether a node allows these settings. Each field defaults to Docker's default, which grants nothing
//! extra. Compose Specification, section 05.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use super::is_default;
use crate::id::ServiceName;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Isolation {
    /// Run with full root privileges on the host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub privileged: bool,
    /// Capabilities on top of the engine's default set, in capitals and without `CAP_`; `ALL`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cap_add: BTreeSet<String>,
    /// Capabilities to remove from the default set.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cap_drop: BTreeSet<String>,
    /// Options such as `no-new-privileges:true`; a seccomp profile is carried whole (`seccomp={...}`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub security_opt: Vec<String>,
    /// Devices of the host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub devices: Vec<Device>,
    /// Rules of the device cgroup (`c 1:3 mr`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub device_cgroup_rules: Vec<String>,
    /// Supplementary groups, by name or id.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group_add: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub pid: Namespace,
    #[serde(default, skip_serializing_if = "is_default")]
    pub ipc: Namespace,
    #[serde(default, skip_serializing_if = "is_default")]
    pub uts: Namespace,
    #[serde(default, skip_serializing_if = "is_default")]
    pub userns: Namespace,
    #[serde(default, skip_serializing_if = "is_default")]
    pub cgroup: Namespace,
    #[serde(default, skip_serializing_if = "is_default")]
    pub cgroup_parent: Option<String>,
    /// Loopback only: the container has no IP address and no DNS name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_network: bool,
    /// The OCI runtime's name in Docker, such as `runc`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub runtime: Option<String>,
    /// Devices that a driver of the engine chooses and prepares: GPUs, and those of the Container Device Interface.
    #[serde(default, skip_serializing_if = "is_default")]
    pub device_requests: Vec<DeviceRequest>,
    /// `network_mode: host`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_network: bool,
    /// `network_mode: service:NAME`: the container joins the network namespace of that service's task on its node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network_of: Option<ServiceName>,
}

impl Isolation {
    /// Whether the container has an interface and an address of its own on the node's bridge.
    pub fn is_on_bridge(&self) -> bool {
        !self.no_network && !self.borrows_network()
    }

    /// Whether the container uses the network namespace of the host or of another service.
    pub fn borrows_network(&self) -> bool {
        self.host_network || self.network_of.is_some()
    }
}

/// A request to a Docker device driver, for example for GPUs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct DeviceRequest {
    /// The driver (`nvidia`, `cdi`); `None`: the first that has the capabilities.
    pub driver: Option<String>,
    /// The number of devices; -1 for all, 0 if `ids` is used.
    pub count: i64,
    /// Specific devices, by name or index.
    pub ids: Vec<String>,
    /// Required device capabilities, such as `gpu` or `compute`.
    pub capabilities: Vec<String>,
    pub options: BTreeMap<String, String>,
}

/// The mode of one of a container's Linux namespaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum Namespace {
    /// Docker's default: private, unless the daemon is configured otherwise.
    #[default]
    Default,
    /// The container gets its own namespace.
    Private,
    /// Private, but other containers may join it.
    Shareable,
    /// Docker's `none` mode, where supported.
    Absent,
    Host,
}

/// A device of the host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Device {
    /// Path on the host.
    pub source: String,
    /// Path in the container.
    pub target: String,
    /// Letters of `rwm`: read, write, make nodes.
    pub permissions: String,
}
