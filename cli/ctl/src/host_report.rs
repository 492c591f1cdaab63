//! What `ctl doctor --local -o json` prints. ctl on a laptop reads it over SSH, before it changes a host.

use proto::finding::Finding;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostReport {
    /// The version of the program that made the report.
    pub version: String,
    pub at_unix_ms: u64,
    pub findings: Vec<Finding>,
    /// The ids of this host's node and server, if a cluster has accepted them.
    pub node: Option<String>,
    pub server: Option<String>,
    pub listen: Option<std::net::IpAddr>,
    pub socket: String,
    /// The `wherry` that this host runs or has installed, and else where it would be installed.
    pub program: String,
    pub is_installed: bool,
    /// The version of that program.
    pub installed_version: String,
    /// Whether all that runs here is the program that made the report.
    pub is_current: bool,
}

impl HostReport {
    pub fn is_member(&self) -> bool {
        self.node.is_some() || self.server.is_some()
    }

    /// Whether the host stays on a program of 0.1.0 or 0.2.0, which lacks the flags for set-up over SSH.
    pub fn keeps_early_program(&self) -> bool {
        self.is_member() && self.installed_version.starts_with("0.1.")
    }
}
