//! What a change, a lost node and an idle minute cost three real servers with 100 agents, and with many more.
//!
//! One in 25 is the product's agent on an engine in memory, the others are a `bare_session`: on two processors some 350
//! whole agents starve each other. All share the machine, so the servers' processor time and bytes say most.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use agent::identity::Join;
use agent::link::ServerAddress;
use agent::runtime::ImageInfo;
use agent::runtime::fake::FakeRuntime;
use anyhow::{Context, ensure};
use proto::id::NodeId;
use proto::spec::Reservations;
use proto::v1;
use tests::lab::Lab;
use tests::site::{Guest, client_id, snapshot};
use tokio::runtime::{Builder, Runtime};

use crate::report::{Report, Values};
use crate::scale::Figure;
use crate::used::used;
use crate::world::project;

/// The agents run in this program. If it is unoptimised, their connections time out from about 700 on two cores.
/// `WHERRY_AGENTS` names another number.
const MANY_AGENTS: u64 = if cfg!(debug_assertions) { 500 } else { 1_000 };
/// Agents that join at once. With them comes a project of two tasks for each.
const WAVE: u32 = 25;
const REPLICAS: u32 = 10;
/// Each event is charged all that the servers do in this time, their idle work included.
const WINDOW: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(120);
const IMAGE: &str = "img:2";

pub fn run(report: &Report) -> anyhow::Result<()> {
    let many = tests::docker::amount("WHERRY_AGENTS", MANY_AGENTS) as usize;
    report.part(&format!("fleet: {many} agents, three servers"));
    proto::open_files::raise_limit();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (lab, dir) = (runtime.block_on(Lab::of(3)), tempfile::tempdir_in("/dev/shm")?);
    let switch = lab.switch();
    // The agents' resolvers bind to their gateways, which have no bridge here.
    switch.sh("ip addr add 10.88.99.1/24 dev hub; ip link set lo up; ip route add local 172.24.0.0/14 dev lo");
    let start = || switch.enter(|| Builder::new_multi_thread().worker_threads(1).enable_all().build());
    let threads = [start()?, start()?, start()?];
    let mut fleet =
        Fleet { lab: &lab, dir: dir.path(), threads: &threads, agents: Vec::new(), sessions: Vec::new(), tasks: 0 };
    let (small, large) = (runtime.block_on(fleet.measure(100))?, runtime.block_on(fleet.measure(many))?);
    for (small, (what, unit, large)) in small.into_iter().zip(large) {
        report.against(&what, &large, "100 agents", &small.2, unit);
    }
    Ok(())
}

struct Fleet<'a> {
    lab: &'a Lab,
    dir: &'a Path,
    /// For the first agent alone, so that it can fall silent; for the other agents; for the bare sessions.
    threads: &'a [Runtime; 3],
    agents: Vec<Guest>,
    /// The containers of each bare session.
    sessions: Vec<Arc<AtomicUsize>>,
    tasks: usize,
}

impl Fleet<'_> {
    fn nodes(&self) -> usize {
        self.agents.len() + self.sessions.len()
    }

    async fn measure(&mut self, agents: usize) -> anyhow::Result<Vec<Figure>> {
        while self.nodes() < agents {
            self.add_wave().await?;
        }
        self.until_at_rest().await?;
        let mut figures = self.cost("an idle minute", Duration::from_secs(60), async { Ok(()) }).await?;
        let memory = self.lab.pids().into_iter().map(|pid| Ok(used(pid)?.rss_kib / 1024.0));
        let memory = memory.collect::<anyhow::Result<Vec<f64>>>()?.into_iter().fold(0.0, f64::max);
        figures[0] = ("resident memory of the largest server".to_owned(), "MiB", Values::of([memory]));

        self.tasks += 1;
        let deployed = async {
            self.apply(agents as u32 + 1, 1, 1).await?;
            self.until_containers(self.tasks).await
        };
        figures.extend(self.cost("one more task", WINDOW, deployed).await?);

        let (resume, silence) = std::sync::mpsc::channel::<()>();
        let lost = self.agents[0].engine.containers().len();
        ensure!(lost > 0, "the first agent has no task");
        self.threads[0].spawn(async move { silence.recv() });
        figures.extend(self.cost("a lost node", WINDOW, self.until_containers(self.tasks + lost)).await?);
        drop(resume);
        self.until_at_rest().await?;
        Ok(figures)
    }

    async fn add_wave(&mut self) -> anyhow::Result<()> {
        // Servers limit the joins and connections of one address.
        let source = format!("10.88.99.{}", 100 + self.nodes() / WAVE as usize);
        self.lab
            .switch()
            .sh(&format!("ip addr add {source}/32 dev hub; ip route replace 10.88.99.0/24 dev hub src {source}"));
        let asked =
            v1::CreateTokenRequest { kind: "agent".into(), uses: WAVE, valid_ms: 600_000, ..Default::default() };
        let token_file = self.dir.join(format!("token-{}", self.nodes()));
        let token = self.lab.control(0).create_token(asked).await?.into_inner().token;
        std::fs::write(&token_file, &token)?;
        let server = |number: usize| format!("{}:7421", Lab::address(number % 3));
        let (address, engine) = (
            ServerAddress::Join(Join { servers: vec![server(self.nodes())], token_file: Some(token_file) }),
            FakeRuntime::new(),
        );
        engine.add_image(IMAGE, ImageInfo::default());
        let thread = self.threads[self.agents.len().min(1)].enter();
        self.agents.push(Guest::start(engine, self.dir, &format!("agent-{}", self.nodes()), address));
        drop(thread);
        for number in (self.nodes()..).take(WAVE as usize - 1) {
            let containers = Arc::default();
            let session =
                tests::bare_session::run(NodeId(number as u64), server(number), token.clone(), Arc::clone(&containers));
            self.threads[2].spawn(async { Box::pin(session).await.inspect_err(|error| eprintln!("!! {error:#}")) });
            self.sessions.push(containers);
        }
        self.until_at_rest().await?;
        self.tasks += 2 * WAVE as usize;
        self.apply(self.nodes() as u32, 2 * WAVE / REPLICAS, REPLICAS).await
    }

    async fn apply(&self, number: u32, services: u32, replicas: u32) -> anyhow::Result<()> {
        let mut spec = project(number, services, replicas);
        for service in spec.services.values_mut() {
            service.reservations = Reservations::default();
            Arc::make_mut(&mut service.container).image = IMAGE.to_owned();
        }
        let request = Some(v1::RequestId { client: client_id(), sequence: 1 });
        let request = v1::ApplyProjectRequest { request, project: Some((&spec).into()), ..Default::default() };
        Ok(self.lab.control(0).apply_project(request).await.map(drop)?)
    }

    async fn until_at_rest(&self) -> anyhow::Result<()> {
        let begun = Instant::now();
        loop {
            tokio::time::sleep(Duration::from_millis(500)).await;
            let seen = snapshot(self.lab.control(0), v1::GetSnapshotRequest::default()).await.unwrap_or_default();
            let nodes = seen.nodes.iter().filter(|node| node.state == "ready").count();
            let ready: usize = seen.services.iter().map(|service| service.ready as usize).sum();
            if (nodes, ready, seen.tasks.len()) == (self.nodes(), self.tasks, self.tasks) {
                return Ok(());
            }
            ensure!(begun.elapsed() < PATIENCE, "{nodes} nodes and {ready} of {} tasks are ready", seen.tasks.len());
        }
    }

    /// Asks the engines, so that waiting costs the servers nothing.
    async fn until_containers(&self, count: usize) -> anyhow::Result<()> {
        let begun = Instant::now();
        let of_sessions = || self.sessions.iter().map(|containers| containers.load(Ordering::Relaxed));
        while self.agents.iter().map(|agent| agent.engine.containers().len()).chain(of_sessions()).sum::<usize>()
            < count
        {
            ensure!(begun.elapsed() < PATIENCE, "there are fewer than {count} containers");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    async fn cost(
        &self,
        what: &str,
        window: Duration,
        event: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<Vec<Figure>> {
        let (begun, before) = (Instant::now(), self.totals()?);
        event.await?;
        let took = begun.elapsed();
        tokio::time::sleep(window.saturating_sub(took)).await;
        let after = self.totals()?;
        Ok(vec![
            (format!("{what}: until the containers exist"), "ms", Values::ms(&[took])),
            (format!("{what}: processor time of all servers"), "ms", Values::of([after.0 - before.0])),
            (format!("{what}: sent by all servers"), "kB", Values::of([after.1 - before.1])),
        ])
    }

    /// The servers' processor time in ms, and what their hosts have sent in kB.
    fn totals(&self) -> anyhow::Result<(f64, f64)> {
        self.lab.pids().into_iter().try_fold((0.0, 0.0), |(cpu, sent), pid| {
            let devices = std::fs::read_to_string(format!("/proc/{pid}/net/dev"))?;
            let bytes = devices.split_once("eth0:").and_then(|(_, counters)| counters.split_whitespace().nth(8));
            Ok((cpu + used(pid)?.cpu_ms, sent + bytes.context("no eth0")?.parse::<f64>()? / 1e3))
        })
    }
}
