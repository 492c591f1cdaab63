//! What the comparison needs from an orchestrator.

use tests::docker::cluster::Cluster;
use tests::docker::engine_kind::EngineKind;

pub const HOSTS: usize = 3;

/// An orchestrator with default settings on three hosts, each of which is a server and runs containers.
pub trait Contender {
    fn cluster(&self) -> &Cluster;

    /// Waits until all hosts are ready, and returns the index of the leader.
    fn settle(&self) -> usize;

    /// Starts a service whose containers only sleep. It may return before they run.
    fn deploy(&self, replicas: usize);

    /// Gives that service another variable, and returns when the orchestrator calls the update complete.
    fn update(&self, replicas: usize);

    /// Removes that service.
    fn remove(&self);
}

/// Hosts with Docker 28 and its default bridge, and no orchestrator.
pub fn bare_hosts() -> Cluster {
    let mut cluster = Cluster::wired_with(&[EngineKind::Classic; HOSTS]);
    cluster.hosts.iter_mut().for_each(|host| host.engine.add_default_bridge());
    cluster
}
