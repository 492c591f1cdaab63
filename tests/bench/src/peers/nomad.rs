//! Nomad with three agents that are both server and client. Its containers are on Docker's default bridge.
//!
//! Its empty control groups named `nomad` stay until the next boot, because another Nomad may share them.

use serde_json::json;
use tests::docker::cluster::Cluster;
use tests::docker::daemon::Daemon;
use tests::docker::host::Host;
use tests::docker::quorum::eventually;
use tests::docker::{IMAGE, cache};

use super::contender::{Contender, HOSTS, bare_hosts};

pub struct Nomad {
    /// Declared first, so that the agents stop before their hosts are removed.
    _agents: Vec<Daemon>,
    cluster: Cluster,
}

impl Nomad {
    pub fn start() -> Nomad {
        let cluster = bare_hosts();
        Nomad { _agents: cluster.hosts.iter().enumerate().map(start_agent).collect(), cluster }
    }

    fn run_job(&self, replicas: usize, release: &str, options: &str) {
        let task = json!({
            "Name": "web",
            "Driver": "docker",
            "KillSignal": "SIGKILL",
            "Env": {"RELEASE": release},
            "Config": {"image": IMAGE, "entrypoint": ["sleep", "9000"], "healthchecks": [{"disable": true}]},
        });
        let job = json!({"Job": {"ID": "web", "TaskGroups": [{"Name": "web", "Count": replicas, "Tasks": [task]}]}});
        self.cluster.hosts[0].write("job.json", &job.to_string());
        self.nomad(0, &format!("job run {options} -json job.json")).expect("Nomad accepts the job");
    }

    fn nomad(&self, at: usize, line: &str) -> Result<String, String> {
        let engine = &self.cluster.hosts[at].engine;
        let (dir, address) = (engine.beside().display(), Cluster::address(at));
        engine.inside(&["sh", "-c", &format!("cd {dir} && NOMAD_ADDR=http://{address}:4646 ./nomad {line}")])
    }
}

fn start_agent((at, host): (usize, &Host)) -> Daemon {
    let dir = host.engine.beside();
    // The host's clean-up finds processes by this directory, and Nomad's log collectors outlive their agent.
    std::fs::copy(cache().join("wherry-nomad/nomad"), dir.join("nomad")).expect("run `tests/unpack-program nomad`");
    host.write("nomad.hcl", include_str!("nomad.hcl"));
    let (docker, path, own, first) = (host.engine.host(), dir.display(), Cluster::address(at), Cluster::address(0));
    let options = format!("-config nomad.hcl -data-dir {path}/nomad-data -node h{at} -bind {own} -retry-join {first}");
    let line = format!("env DOCKER_HOST={docker} TMPDIR={path} {path}/nomad agent {options}");
    Daemon::start(&host.net, dir, "nomad.log", &line)
}

impl Contender for Nomad {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn settle(&self) -> usize {
        let all = |at, line, word| self.nomad(at, line).is_ok_and(|table| table.matches(word).count() == HOSTS);
        eventually("Nomad's clients are ready, and its servers vote", || {
            (0..HOSTS).all(|at| all(at, "node status", "ready") && all(at, "operator raft list-peers", "true"))
        });
        let leader = self.nomad(0, "operator api -X GET /v1/status/leader").expect("Nomad answers");
        (0..HOSTS).find(|at| leader.contains(&format!("{}:", Cluster::address(*at)))).expect("Nomad has a leader")
    }

    fn deploy(&self, replicas: usize) {
        self.run_job(replicas, "1", "-detach");
    }

    fn update(&self, replicas: usize) {
        self.run_job(replicas, "2", "");
    }

    fn remove(&self) {
        self.nomad(0, "job stop -detach -purge web").expect("Nomad removes the job");
    }
}
