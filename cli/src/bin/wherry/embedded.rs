//! Connects ctl to this program's server and agent.

use std::collections::BTreeSet;
use std::path::Path;

use agent::images::garbage_collection::OwnImages;
use agent::runtime::ContainerRuntime;
use agent::runtime::docker::DockerRuntime;
use cli_ctl::dev::config::DevConfig;
use cli_ctl::dev::embedded::{DevCluster, Embedded};
use proto::finding::Finding;
use proto::host_plan::HostPlan;

use crate::dev_cluster;

pub struct ServerAndAgent;

#[async_trait::async_trait]
impl Embedded for ServerAndAgent {
    async fn start(&self, config: DevConfig) -> anyhow::Result<Box<dyn DevCluster>> {
        Ok(Box::new(dev_cluster::start(config).await?))
    }

    async fn remove_cluster(&self, config: &DevConfig, volumes: &[String]) -> anyhow::Result<Option<String>> {
        let warning = agent::teardown(&dev_cluster::agent_config(config)).await?;
        let engine = DockerRuntime::new(&config.docker);
        for volume in volumes {
            engine.remove_volume(volume).await?;
        }
        Ok(warning)
    }

    async fn remove_node(&self, agent_dir: &Path, docker: &str) -> anyhow::Result<Option<String>> {
        Ok(agent::teardown_at(agent_dir, docker).await?)
    }

    async fn remove_dataplane(&self, agent_dir: &Path) -> std::io::Result<()> {
        agent_dataplane::program::remove(&agent_dataplane::protocol::DataplaneDir::open(agent_dir)?).await
    }

    fn check_network(&self) -> Result<(), String> {
        agent_dataplane::network::kernel::check_host()
    }

    async fn check_host(&self, docker: &str, plan: &HostPlan<'_>) -> Vec<Finding> {
        agent::doctor::check(&DockerRuntime::new(docker), plan).await
    }

    async fn images(&self, docker: &str) -> anyhow::Result<BTreeSet<String>> {
        Ok(DockerRuntime::new(docker).images().await?)
    }

    fn record_built_image(&self, agent_dir: &Path, id: &str, before: anyhow::Result<BTreeSet<String>>) {
        OwnImages::of(agent_dir).note_new(id, before);
    }
}
