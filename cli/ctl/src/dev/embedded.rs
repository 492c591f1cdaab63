//! What `ctl dev` and the host commands need of the server and the agent that are in the same program.
//!
//! This crate links neither, so that a change to them does not compile ctl again. The program `wherry` registers them.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::OnceLock;

use proto::finding::Finding;
use proto::host_plan::HostPlan;

use super::config::DevConfig;

static EMBEDDED: OnceLock<&dyn Embedded> = OnceLock::new();

pub fn register(embedded: &'static dyn Embedded) {
    EMBEDDED.get_or_init(|| embedded);
}

pub(crate) fn embedded() -> &'static dyn Embedded {
    *EMBEDDED.get().expect("wherry registers its server and agent before it runs ctl")
}

#[async_trait::async_trait]
pub trait Embedded: Sync {
    /// Starts a server and an agent, and returns once the API socket is open. The node may still be joining.
    async fn start(&self, config: DevConfig) -> anyhow::Result<Box<dyn DevCluster>>;
    /// Removes a stopped dev cluster's containers, network and mounts, and the given volumes. May return a warning.
    async fn remove_cluster(&self, config: &DevConfig, volumes: &[String]) -> anyhow::Result<Option<String>>;
    /// Removes the containers, network and mounts of a stopped agent. May return a warning.
    async fn remove_node(&self, agent_dir: &Path, docker: &str) -> anyhow::Result<Option<String>>;
    /// Ends a stopped node's data plane, and removes its rules and routes.
    async fn remove_dataplane(&self, agent_dir: &Path) -> std::io::Result<()>;
    /// Checks that this host can load the network's rules.
    fn check_network(&self) -> Result<(), String>;
    /// Runs the checks that an agent runs for `ctl doctor`.
    async fn check_host(&self, docker: &str, plan: &HostPlan<'_>) -> Vec<Finding>;
    /// The ids of an engine's images.
    async fn images(&self, docker: &str) -> anyhow::Result<BTreeSet<String>>;
    /// Lets the agent remove an image that ctl has built once it is unused, unless the engine had it `before`.
    fn record_built_image(&self, agent_dir: &Path, id: &str, before: anyhow::Result<BTreeSet<String>>);
}

/// A server and an agent that run in this process.
#[async_trait::async_trait]
pub trait DevCluster: Send + Sync {
    /// Gracefully stops all containers, dependents first, then agent and server. The next start runs them again.
    async fn stop_with_tasks(self: Box<Self>) -> anyhow::Result<()>;
    /// Stops agent and server. Containers are left as they are.
    async fn shutdown(self: Box<Self>) -> anyhow::Result<()>;
    /// Resolves when the server or the agent has exited by itself, with the reason.
    async fn lost(&self) -> anyhow::Error;
}
