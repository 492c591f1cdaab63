//! Docker Swarm with three managers. Its containers are on Docker's default bridge, or on an overlay network.

use tests::docker::IMAGE;
use tests::docker::cluster::Cluster;
use tests::docker::quorum::eventually;

use super::contender::{Contender, HOSTS, bare_hosts};

pub struct Swarm {
    cluster: Cluster,
    /// The image's id. With a name, each start would query a registry.
    image: String,
    /// The options of `service create` that choose the network.
    network: &'static str,
}

impl Swarm {
    pub fn start() -> Swarm {
        let cluster = bare_hosts();
        let (first, address) = (&cluster.hosts[0].engine, Cluster::address(0).to_string());
        first.docker(&["swarm", "init", "--advertise-addr", &address]);
        let token = first.docker(&["swarm", "join-token", "-q", "manager"]);
        for host in &cluster.hosts[1..] {
            host.engine.docker(&["swarm", "join", "--token", &token, &address]);
        }
        let image = first.docker(&["image", "inspect", "-f", "{{.Id}}", IMAGE]);
        Swarm { cluster, image, network: "" }
    }

    /// As under `docker stack deploy`, but with addresses from DNS, because a virtual IP needs a kernel with IPVS.
    pub fn with_overlay() -> Swarm {
        let swarm = Swarm { network: "--network stack --endpoint-mode dnsrr", ..Swarm::start() };
        swarm.docker(0, "network create --driver overlay stack").expect("Swarm creates the network");
        swarm
    }

    fn docker(&self, at: usize, line: &str) -> Result<String, String> {
        self.cluster.hosts[at].engine.attempt(&Vec::from_iter(line.split_whitespace()))
    }
}

impl Contender for Swarm {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn settle(&self) -> usize {
        let is_whole = |nodes: String| nodes.matches("Ready").count() == HOSTS && !nodes.contains("Unreachable");
        eventually("Swarm's nodes are ready", || (0..HOSTS).all(|at| self.docker(at, "node ls").is_ok_and(is_whole)));
        let leads =
            |at: &usize| self.docker(*at, "node inspect self -f {{.ManagerStatus.Leader}}").as_deref() == Ok("true");
        (0..HOSTS).find(leads).expect("Swarm has a leader")
    }

    fn deploy(&self, replicas: usize) {
        let options = "--detach --name web --no-resolve-image --no-healthcheck --stop-signal KILL --entrypoint sleep";
        let line = format!("service create {options} {} --replicas {replicas} {} 9000", self.network, self.image);
        self.docker(0, &line).expect("Swarm accepts the service");
    }

    fn update(&self, _: usize) {
        self.docker(0, "service update --detach --no-resolve-image --env-add RELEASE=2 web").expect("Swarm accepts it");
        // The CLI's own wait would add five seconds.
        let state = || self.docker(0, "service inspect -f {{.UpdateStatus.State}} web");
        eventually("Swarm completes the update", || state().as_deref() == Ok("completed"));
    }

    fn remove(&self) {
        self.docker(0, "service rm web").expect("Swarm removes the service");
    }
}
