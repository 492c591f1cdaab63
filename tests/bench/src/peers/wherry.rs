//! Wherry, set up as the manual describes.

use std::path::Path;

use tests::docker::IMAGE;
use tests::docker::cluster::Cluster;
use tests::docker::quorum::{ctl, leader, start_servers, until_whole};

use super::contender::{Contender, bare_hosts};

pub struct Wherry(Cluster);

impl Wherry {
    pub fn start() -> Wherry {
        Wherry(start_servers(bare_hosts()))
    }

    /// `program` has the link `ctl` beside it.
    pub fn of_release(program: &Path) -> Wherry {
        let mut cluster = bare_hosts();
        cluster.hosts.iter_mut().for_each(|host| host.program = program.to_owned());
        Wherry(start_servers(cluster))
    }

    fn apply(&self, replicas: usize, release: &str) {
        let web = serde_json::json!({
            "image": IMAGE,
            "entrypoint": ["sleep", "9000"],
            "healthcheck": {"disable": true},
            "stop_signal": "SIGKILL",
            "scale": replicas,
            "environment": {"RELEASE": release},
        });
        self.0.hosts[0].apply(&format!("name: p\nservices:\n  web: {web}\n"));
    }
}

impl Contender for Wherry {
    fn cluster(&self) -> &Cluster {
        &self.0
    }

    fn settle(&self) -> usize {
        until_whole(&self.0);
        leader(&self.0)
    }

    fn deploy(&self, replicas: usize) {
        self.apply(replicas, "1");
    }

    fn update(&self, replicas: usize) {
        self.apply(replicas, "2");
    }

    fn remove(&self) {
        ctl(&self.0.hosts[0], "delete project p --yes").expect(0);
    }
}
