//! The settings and paths of a dev cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use proto::needs::Permission;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DevConfig {
    pub name: String,
    /// The cluster's directory. Must exist, be private, and be locked by this process.
    pub dir: PathBuf,
    /// The containers' address range. `None`: the stored one, or for a new cluster the first free one.
    pub range: Option<String>,
    /// The Docker Engine, `unix:///var/run/docker.sock`.
    pub docker: String,
    /// Extra privileges that containers may request (`--allow`).
    pub allow: BTreeSet<Permission>,
    /// The labels of its node, for placement.
    pub labels: BTreeMap<String, String>,
}

impl DevConfig {
    /// The unix socket that ctl connects to.
    pub fn api_socket(&self) -> PathBuf {
        self.dir.join("api.sock")
    }
    /// The unix socket that the agent connects to.
    pub fn agents_socket(&self) -> PathBuf {
        self.dir.join("agents.sock")
    }
    pub fn server_dir(&self) -> PathBuf {
        self.dir.join("server")
    }
    pub fn agent_dir(&self) -> PathBuf {
        self.dir.join("agent")
    }
}
