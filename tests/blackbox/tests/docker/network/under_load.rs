//! On three hosts no request is lost: not in updates, not with an agent, not while server and agents are all away.
//!
//! Each host has clients by name and by service address, and clients from outside at its published port.

use std::time::Duration;

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::RunningTask;
use tests_blackbox::docker::load::{Clients, Tally, Way};
use tests_blackbox::docker::wire::get;
use tests_blackbox::docker::{amount, figures, until_true};

use crate::network::setup::{DOCKER_RESOLVER, idle, resolve, running};

fn manifest(release: u64) -> String {
    let keys = format!(
        "environment: {{GREETING: r{release}}} | ports: ['8000:8080'] | deploy: {{replicas: 3, update_config: {{monitor: 1s}}}} \
         | x-wherry: {{health: {{http: {{port: 8080, path: /healthz}}}}}}"
    );
    // Kept connections drain for the whole grace period, and the program then needs time to close them.
    let web = running("web", "exec /shop hello", &keys).replace("period: 1s", "period: 3s");
    // With a volume a client keeps its container when its node is lost.
    project("p", &[idle("client", "deploy: {mode: global} | volumes: [/data]"), web])
}

struct Load(Vec<Clients>);

impl Load {
    fn start(cluster: &Cluster, clients: &[RunningTask], rest: Duration) -> Load {
        let inside = [
            Way::Name { resolver: DOCKER_RESOLVER, name: "web".to_owned(), port: 8080 },
            Way::Address((resolve(&clients[0], "web")[0], 8080).into()),
        ];
        let ports = [0, 1, 2].map(|at| Way::Address((Cluster::address(at), 8000).into()));
        let places = clients.iter().map(|client| (&client.net, &inside[..])).chain([(&cluster.switch, &ports[..])]);
        Load(places.map(|(net, ways)| net.enter(|| Clients::resting(rest, ways))).collect())
    }

    fn answered(&self) -> u64 {
        self.0.iter().map(Clients::answered).sum()
    }

    /// Waits for some more answers, and for `total` in all.
    fn reach(&self, total: u64) {
        let total = total.max(self.answered() + 300);
        while let so_far = self.answered()
            && so_far < total
        {
            until_true("clients are served", || self.answered() > so_far);
        }
    }

    #[track_caller]
    fn finish(self, what: &str) -> Vec<Tally> {
        self.reach(0);
        let tallies: Vec<Tally> = self.0.into_iter().map(Clients::stop).collect();
        let failed: Vec<usize> = tallies.iter().map(|tally| tally.failed.len()).collect();
        let total: u64 = tallies.iter().map(Tally::total).sum();
        figures::note(&format!("{what}: {total} requests answered; failed on each host and outside: {failed:?}"));
        tallies.iter().for_each(Tally::assert_spotless);
        tallies
    }
}

fn until_settled(cluster: &Cluster) {
    until_true("each host is ready", || (0..3).all(|at| cluster.node_state(at) == "ready"));
    until_true("three clients and three servers are ready, and nothing else runs", || {
        std::thread::sleep(Duration::from_millis(200));
        let tasks = cluster.hosts[0].get("tasks");
        tasks.iter().filter(|task| task["phase"] == "running").map(|task| task["state"] == "ready").eq([true; 6])
    });
}

#[test]
fn no_request_is_lost_in_updates_with_an_agent_or_without_the_control_plane() {
    let cluster = Cluster::for_failover(3, Engines::Mixed).started();
    let hosts = &cluster.hosts;
    hosts[0].apply(&manifest(0));
    let clients = [0, 1, 2].map(|at| hosts[at].task(&format!("p-client-{}", at + 1)));
    until_true("every host has the port", || {
        (0..3).all(|at| cluster.switch.enter(|| get((Cluster::address(at), 8000), "/")).is_ok())
    });

    let (updates, requests) = (amount("WHERRY_UPDATES", 1), amount("WHERRY_REQUESTS", 0));
    let load = Load::start(&cluster, &clients, Duration::from_millis(if requests > 0 { 5 } else { 40 }));
    for release in 1..=updates {
        if release == updates.div_ceil(2) {
            until_settled(&cluster);
            // Killed at once, it would be given time to restart.
            kill_process(hosts[2].process("agent"), Signal::STOP).expect("the agent runs");
            until_true("its node counts as lost", || cluster.node_state(2) == "down");
            hosts[2].end("agent", Signal::KILL);
            until_true("its task is replaced", || resolve(&clients[0], "tasks.web").len() == 3);
            load.reach(0);
            cluster.start(2);
            until_settled(&cluster);
        }
        hosts[0].apply(&manifest(release));
        load.reach(requests * release / updates);
    }
    until_settled(&cluster);
    for tally in load.finish(&format!("{updates} updates and a lost agent")) {
        assert_eq!(tally.releases.len() as u64, updates + 1, "every release has answered");
    }

    let containers = || hosts.iter().map(|host| host.running_containers()).collect::<Vec<_>>();
    let (before, away) = (containers(), amount("WHERRY_AWAY_SECONDS", 4));
    let load = Load::start(&cluster, &clients, Duration::from_millis(40));
    hosts[0].end("orchestrator", Signal::KILL);
    hosts.iter().for_each(|host| host.end("agent", Signal::KILL));
    std::thread::sleep(Duration::from_secs(away));
    for client in &clients {
        let tasks = resolve(client, "tasks.web");
        assert_eq!(tasks.iter().filter(|task| client.net.enter(|| get((**task, 8080), "/")).is_ok()).count(), 3);
    }
    (0..3).for_each(|at| cluster.start(at));
    until_settled(&cluster);
    load.finish(&format!("server and agents away for {away} s"));
    assert_eq!(containers(), before);
}
