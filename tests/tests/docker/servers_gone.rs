//! Promise: servers are killed, paused, cut off, replaced, and all gone at once: no container is touched for it, names and
//! published ports answer all the time, a container that dies meanwhile is started again, and afterwards changes are
//! carried out as before.
//!
//! Three servers and two nodes with an engine each, all on hosts of their own. WHERRY_FAULTS: how many faults, in turns of
//! all kinds (one turn in a usual run).

use std::collections::BTreeMap;

use std::time::{Duration, Instant};

use proto::v1;
use tests::docker::dev::{project, service};
use tests::docker::engine::Container;
use tests::docker::engine_kind::Engines;
use tests::docker::load::{Clients, Way};
use tests::docker::private_engine::{Options, PrivateEngine};
use tests::docker::{IMAGE, until_true};
use tests::lab::Lab;
use tests::lab_node::Node;
use tests::site::{snapshot, until};

const ALL: [usize; 3] = [0, 1, 2];
const ORDERS: [[usize; 3]; 6] = [[2, 1, 0], [0, 1, 2], [1, 2, 0], [0, 2, 1], [2, 0, 1], [1, 0, 2]];
/// Each client of the services rests so long: the machine is to do something else too.
const REST: Duration = Duration::from_millis(50);
/// Published on both nodes.
const PORT: u16 = 8080;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    LeaderKilled,
    LeaderPaused,
    LeaderCutOff,
    /// The one that an agent talks with, while the others live.
    AgentsServerKilled,
    /// Started again in this order.
    AllKilled([usize; 3]),
    ReplacedOneByOne,
}

/// The faults of a run: every turn has another two orders of starting.
fn faults() -> Vec<Fault> {
    let turn = |n: usize| {
        let order = |more: usize| Fault::AllKilled(ORDERS[(2 * n + more) % ORDERS.len()]);
        let leader = [Fault::LeaderKilled, Fault::LeaderPaused, Fault::LeaderCutOff];
        let others = [order(0), Fault::AgentsServerKilled, Fault::ReplacedOneByOne, order(1)];
        leader.into_iter().chain(others)
    };
    let count = std::env::var("WHERRY_FAULTS").ok().and_then(|n| n.parse().ok()).unwrap_or(turn(0).count());
    (0..).flat_map(turn).take(count).collect()
}

/// `web` on both nodes once `store` is healthy, and `spare`, which is scaled and killed.
fn manifest() -> String {
    let healthy =
        "healthcheck: {test: [CMD, /shop, check], interval: 1s, timeout: 5s, retries: 5, start_interval: 200ms}";
    let hello = format!("    image: {IMAGE}\n    command: [hello]\n    {healthy}\n");
    let web = "    ports: [\"8080:8080\"]\n    deploy: {mode: global}\n    depends_on: {store: {condition: service_healthy}}\n";
    let services =
        [format!("  store:\n{hello}"), format!("  web:\n{hello}{web}"), service("spare", "exec sleep 10000", "")];
    project("world", &services)
}

struct World {
    lab: Lab,
    nodes: Vec<Node>,
    cluster: String,
    /// How many `spare` has.
    spares: usize,
}

impl World {
    async fn new() -> World {
        let lab = Lab::of(ALL.len()).await;
        let engines = std::thread::scope(|scope| {
            let start = |at| PrivateEngine::start(Options { data_mb: 384, ..Engines::Mixed.kind(at).into() });
            [0, 1].map(|at| scope.spawn(move || start(at))).map(|started| started.join().expect("an engine starts"))
        });
        let mut nodes = Vec::new();
        for (number, engine) in engines.into_iter().enumerate() {
            nodes.push(Node::join(&lab, ALL.len(), number, engine, &lab.token("agent").await));
        }
        let version = lab.control(0).get_version(v1::GetVersionRequest::default()).await.expect("it answers");
        let cluster = version.into_inner().hello.expect("it says who it is").cluster;
        let world = World { lab, nodes, cluster, spares: 1 };
        world.all_ready().await;
        let file = world.lab.dir().join("compose.yaml");
        std::fs::write(&file, manifest()).expect("writes");
        world.ctl(&["apply", "--timeout", "120s", "-f", &file.display().to_string()]);
        world
    }

    /// Calls `ctl` on the host of the first server.
    fn ctl(&self, words: &[&str]) {
        self.lab.ctl(0, words).expect(0);
    }

    /// Waits until servers, nodes and tasks are as they should be.
    async fn all_ready(&self) {
        self.lab.leader(&ALL).await;
        until("nodes and tasks are ready", async || {
            let found = snapshot(self.lab.control(0), v1::GetSnapshotRequest::default()).await?;
            let nodes = found.nodes.iter().filter(|node| node.state == "ready").count();
            (nodes == self.nodes.len() && found.tasks.iter().all(|task| task.state == "ready")).then_some(())
        })
        .await;
    }

    /// The containers of both nodes, as their engines tell.
    fn containers(&self) -> BTreeMap<String, Container> {
        let all = self.nodes.iter().enumerate().flat_map(|(at, node)| {
            node.containers(&self.cluster).into_iter().map(move |(name, container)| (format!("{at}/{name}"), container))
        });
        all.collect()
    }

    async fn another_leads(&self, than: usize) {
        let (other, lost) = ((than + 1) % ALL.len(), self.lab.id(than));
        until("another leads", async || {
            let servers = self.lab.servers_seen(other).await?;
            servers.iter().any(|s| s.role == "leader" && s.id != lost).then_some(())
        })
        .await;
    }

    /// Does it, sees it happen, and mends it.
    async fn strike(&mut self, fault: Fault, clients: &[Clients]) {
        let leader = self.lab.leader(&ALL).await;
        match fault {
            Fault::LeaderKilled => {
                self.lab.kill(leader);
                self.another_leads(leader).await;
                self.lab.start(leader).await;
            }
            Fault::LeaderPaused => {
                self.lab.pause(leader);
                self.another_leads(leader).await;
                self.lab.resume(leader);
            }
            Fault::LeaderCutOff => {
                self.lab.cut(leader);
                self.another_leads(leader).await;
                self.lab.heal(leader);
            }
            Fault::AgentsServerKilled => {
                let own = until("the agent talks with one", async || self.nodes[0].servers().first().copied()).await;
                self.lab.kill(own);
                let talks = || self.nodes[0].servers();
                until_true("it talks with another", || talks().iter().any(|at| *at != own) && !talks().contains(&own));
                self.lab.start(own).await;
            }
            Fault::AllKilled(order) => {
                ALL.iter().for_each(|at| self.lab.kill(*at));
                assert!(self.lab.pids().is_empty(), "none is there");
                self.alone(clients);
                for at in order {
                    self.lab.start(at).await;
                }
            }
            Fault::ReplacedOneByOne => {
                for at in ALL {
                    let before = self.lab.pids();
                    self.lab.stop(at);
                    self.lab.start(at).await;
                    assert_ne!(self.lab.pids(), before, "another process");
                    self.lab.leader(&ALL).await;
                }
            }
        }
    }

    /// What nodes do while no server is there: all is answered, and what dies is started again, and nothing else.
    fn alone(&self, clients: &[Clients]) {
        let before = self.containers();
        let (name, spare) = before.iter().find(|(name, _)| name.contains("spare")).expect("it runs");
        let node = &self.nodes[usize::from(name.starts_with("1/"))];
        node.engine.docker(&["kill", &spare.id]);
        let again =
            || self.containers().get(name).is_some_and(|now| now.id == spare.id && now.started_at != spare.started_at);
        until_true("it runs again", again);
        let answered: Vec<u64> = clients.iter().map(Clients::answered).collect();
        until_true("all is answered", || clients.iter().zip(&answered).all(|(c, before)| c.answered() > before + 20));
        let untouched =
            |all: BTreeMap<String, Container>| all.into_iter().filter(|(n, _)| n != name).collect::<Vec<_>>();
        assert_eq!(untouched(self.containers()), untouched(before.clone()), "only {name} was killed");
    }

    /// One more of `spare`, which is a container more and nothing else.
    fn scale_up(&mut self) {
        let before = self.containers();
        self.spares += 1;
        self.ctl(&["scale", &format!("world/spare={}", self.spares), "--timeout", "90s"]);
        let mut after = self.containers();
        assert_eq!(after.len(), before.len() + 1, "one more than {before:?}: {after:?}");
        after.retain(|name, _| before.contains_key(name));
        assert_eq!(after, before);
    }

    /// Clients of both nodes: of the port on each, and of the name `store` where that is.
    fn clients(&self) -> Vec<Clients> {
        let begin = |node: &Node| {
            let mut ways = vec![Way::Port(PORT)];
            if let Some(store) = node.containers(&self.cluster).keys().find(|name| name.contains("store")) {
                let name = "store.world.svc.cluster.local".to_owned();
                ways.push(Way::Name { resolver: node.resolver(store), name, port: 8080 });
            }
            node.engine.there(|| Clients::resting(REST, &ways))
        };
        self.nodes.iter().map(begin).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_touched_none() {
    let mut world = World::new().await;
    let clients = world.clients();
    for fault in faults() {
        let (before, begun) = (world.containers(), Instant::now());
        world.strike(fault, &clients).await;
        world.all_ready().await;
        let mut after = world.containers();
        if let Fault::AllKilled(_) = fault {
            // But for the one that was killed by hand, which has its id still.
            let mut killed = 0;
            for (name, now) in after.iter_mut().filter(|(name, _)| name.contains("spare")) {
                killed += u32::from(now.started_at != before[name].started_at);
                now.started_at.clone_from(&before[name].started_at);
            }
            assert_eq!(killed, 1, "one was killed");
        }
        assert_eq!(after, before, "{fault:?} touched a container");
        eprintln!("{fault:?}: all ready again {:.1?} after it began", begun.elapsed());
        world.scale_up();
    }
    let (mut answered, count) = (0, world.containers().len());
    for clients in clients {
        let tally = clients.stop();
        answered += tally.total();
        tally.assert_spotless();
    }
    eprintln!("containers touched: 0 of {count}; {answered} requests answered, none failed");
}
