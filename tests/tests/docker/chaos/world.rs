//! What the faults strike: three servers on disks that can fail, and three nodes with engines and a project.

use proto::v1;
use tests::crowd;
use tests::docker::clock::remove_shared_memory;
use tests::docker::dev::project;
use tests::docker::engine_kind::Engines;
use tests::docker::private_engine::PrivateEngine;
use tests::lab::Lab;
use tests::lab_node::Node;
use tests::site::{snapshot, until};

use crate::chaos::clients::REGISTERS;
use crate::chaos::deploys::Deploys;
use crate::chaos::witness::{FENCED, Witness, witnessed};

pub const ALL: [usize; 3] = [0, 1, 2];
/// Three of `web` and one of `db`. The fenced one comes on top.
pub const CONTAINERS: usize = 4;

pub struct World {
    pub nodes: Vec<Node>,
    pub deploys: Option<Deploys>,
    pub lab: Lab,
    pub witness: Witness,
}

impl World {
    pub async fn new() -> World {
        World::with_builders(&[]).await
    }

    /// With a second project, which is deployed from Git. The first node builds nothing, since it must not be killed.
    pub async fn with_deploys() -> World {
        let mut world = World::with_builders(&ALL[1..]).await;
        world.deploys = Some(Deploys::start(&world.lab, &world.nodes));
        world.until_whole().await;
        world
    }

    async fn with_builders(builders: &[usize]) -> World {
        let engines = ALL.map(|at| std::thread::spawn(move || PrivateEngine::start(Engines::Mixed.kind(at))));
        let mut lab = Lab::on_disks(ALL.len()).await;
        // A line of the audit for each of a million writes would fill the disk.
        ALL.iter().for_each(|at| {
            lab.set_variable(*at, "WHERRY_LOG", "info,audit=off,orchestrator::audit_log=off,openraft=off")
        });
        let mut nodes = Vec::new();
        for (number, engine) in engines.into_iter().enumerate() {
            let engine = engine.join().expect("an engine starts");
            let allow = if builders.contains(&number) { "host-paths,build" } else { "host-paths" };
            nodes.push(Node::join_allowing(allow, &lab, ALL.len(), number, engine, &lab.token("agent").await));
        }
        until("the registers' nodes join", async || crowd::streams(&lab, &[lab.control(0)], REGISTERS).await.ok())
            .await;
        for register in 0..REGISTERS {
            lab.ctl(0, &["node", "drain", &crowd::node(register)]).expect(0);
        }
        let dir = lab.dir().join("witness");
        let world = World { nodes, deploys: None, lab, witness: Witness::new(&dir) };
        world.until_tasks(0).await;
        let services = [
            witnessed(
                "web",
                &dir,
                false,
                "    deploy: {replicas: 3, update_config: {order: start-first, monitor: 500ms}}\n",
            ),
            witnessed("db", &dir, true, ""),
            witnessed(FENCED, &dir, false, ""),
        ];
        std::fs::write(world.lab.dir().join("compose.yaml"), project("p", &services) + "volumes: {data: {}}\n")
            .expect("writes");
        world.lab.ctl(0, &["apply"]).expect(0);
        world
    }

    /// Waits for three voters, three nodes, and all tasks.
    pub async fn until_whole(&self) {
        self.lab.leader(&ALL).await;
        self.until_tasks(CONTAINERS + 1).await;
    }

    async fn until_tasks(&self, count: usize) {
        let is_usable =
            |node: &&v1::Node| node.state == "ready" && node.info.iter().all(|info| !info.engine_version.is_empty());
        self.until("the cluster is whole", |found| {
            found.servers.iter().filter(|server| server.role != "learner" && server.state == "ready").count()
                == ALL.len()
                && found.nodes.iter().filter(is_usable).count() == self.nodes.len()
                && found.tasks.iter().filter(|task| task.service.iter().all(|key| key.project == "p")).count() == count
                && found.tasks.iter().all(|task| task.state == "ready" && !task.moving)
        })
        .await;
    }

    /// Waits for a state of the cluster. In each one on the way, every task that does not run must have a reason.
    pub async fn until(&self, what: &str, holds: impl Fn(&v1::Snapshot) -> bool) -> v1::Snapshot {
        until(what, async || {
            tokio::time::sleep(std::time::Duration::from_millis(150)).await;
            let found = snapshot(self.lab.control(0), v1::GetSnapshotRequest::default()).await?;
            for task in &found.tasks {
                let runs = task.status.as_ref().is_some_and(|status| status.phase() == v1::Phase::Running)
                    && task.state != "lost";
                let is_under_way = ["starting", "stopping"].contains(&task.state.as_str());
                assert!(runs || is_under_way || !task.reason.is_empty(), "a task has no reason: {task:?}");
            }
            Some(found).filter(&holds)
        })
        .await
    }

    pub fn node_id(&self, at: usize) -> String {
        let text = std::fs::read_to_string(self.nodes[at].engine.beside().join("agent/node-id"));
        text.expect("it has joined").trim().to_owned()
    }
}

/// Starts a server, which may have a clock of its own.
pub async fn start_server(lab: &mut Lab, at: usize) {
    lab.start(at).await;
    remove_shared_memory(lab.process(at));
}

impl Drop for World {
    fn drop(&mut self) {
        for at in ALL.into_iter().filter(|_| std::thread::panicking()) {
            let log = self.lab.log(at);
            let lines: Vec<&str> =
                log.lines().filter(|line| !line.contains("audit") && !line.contains("openraft")).collect();
            eprintln!("the log of server {at}:\n{}", lines[lines.len().saturating_sub(40)..].join("\n"));
        }
    }
}
