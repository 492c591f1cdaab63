//! A site on three nodes, under days of visitors, scanners, deploys and changes of leader.
//!
//! The gateways' counts are made up. The nodes' reports, the leader's verdict, rollouts and alerts are production code.

use orchestrator::engine::load::Observer;
use orchestrator::engine::model::{LifecycleAction, Ranges};
use orchestrator::engine::{Command, Leases, Outcome, STATE_VERSION, Stamped, State, apply, reconcile};
use orchestrator::explain::alerts::{Moment, conditions};
use proto::assignment::Desired;
use proto::id::{ClusterId, NodeId, ServiceKey};
use proto::load::{LoadReport, RouteResponses, is_page};
use proto::revision::{Time, Wall};
use proto::route::Route;
use proto::route::traffic::{CLIENT_CLOSED, ClientSet, RouteTraffic};
use proto::spec::{ContainerSpec, ProjectSpec, ServiceSpec, UpdateOrder, UpdateSpec};
use proto::states::AlertKind;
use proto::task_state::{Phase, TaskStatus};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::commands::capable_node;
use super::rng::Rng;

const NODES: u64 = 3;
/// Each node reports every five seconds, in turn.
const TICK_MS: u64 = 5_000 / NODES;
const HOUR_S: u64 = 3_600;
/// The first is the most popular.
const PATHS: [&str; 6] = ["/", "/items/:id", "/app.js", "/cart", "/search", "/login"];
/// It has never worked.
const ALWAYS_BROKEN: &str = "/report";
/// The one of `PATHS` that breaks, or that a visitor makes fail.
const CART: usize = 3;
/// Long polls. All clients of the first give up, and the second answers now and then.
const POLLS: [&str; 2] = ["/events", "/chat"];
/// Ordinary visitors are any of the other clients.
const OUTSIDER: ClientSet = ClientSet(1 << 63);

/// What happens besides ordinary visits. Shares are in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Episode {
    Calm,
    /// It asks for paths that do not exist, and the app fails on a few of them.
    Scanner,
    /// The links to this path lead to `ALWAYS_BROKEN` instead. A client retries each request for that.
    WrongLink(usize),
    /// `CART` fails for everybody.
    BrokenPath,
    /// One visitor keeps asking for `CART` with a query that makes it fail.
    Provocation,
    Failing(u64),
    /// No page gets an answer. Static files still do.
    Hanging,
    /// `CART` answers nobody.
    HangingPath,
    /// One visitor keeps asking for something slow on all pages, and hangs up.
    HangingUp,
}

#[derive(Debug)]
pub struct Site {
    state: State,
    observer: Observer,
    now: Time,
    rng: Rng,
    key: ServiceKey,
    /// In 100 seconds of the day; the night has a fifth of them.
    visits: u64,
    /// The share of requests that fail at any time.
    background: u64,
    /// How long the tasks of the latest release take to start.
    start_ms: u64,
    is_settled: bool,
    was_down_at: Time,
    pub requests: u64,
    pub failures: u64,
    pub deploys: u64,
    /// The leader's decisions that have entered the log.
    pub writes: u64,
}

impl Site {
    pub fn new(seed: u64, visits: u64) -> Site {
        let mut rng = Rng::new(seed);
        let mut site = Site {
            state: State::empty(),
            observer: Observer::default(),
            now: Time(0),
            background: rng.range(1, 10),
            rng,
            key: "shop/web".parse().expect("a name"),
            visits,
            start_ms: 0,
            is_settled: false,
            was_down_at: Time(0),
            requests: 0,
            failures: 0,
            deploys: 0,
            writes: 0,
        };
        site.commit(Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() });
        site.commit(Command::RaiseVersion { to: STATE_VERSION });
        (1..=NODES).for_each(|node| site.commit(Command::RegisterNode { info: capable_node(NodeId(node)) }));
        site.deploy();
        site
    }

    /// Fails at the first incident, rollback or warning.
    pub fn ordinary_hours(&mut self, hours: u64) -> Result<(), String> {
        let end = self.now.after_ms(hours * HOUR_S * 1_000);
        while self.now < end {
            let (episode, seconds) = self.next_episode();
            self.pass(seconds, episode);
            let calm_s = self.rng.range(900, 1_800);
            self.pass(calm_s, Episode::Calm);
            self.is_quiet_after(episode)?;
        }
        Ok(())
    }

    /// A visitor makes a working path fail for itself, again and again, and often from the start of an update.
    pub fn provoked_hours(&mut self, hours: u64) -> Result<(), String> {
        self.hours_with(Episode::Provocation, hours)
    }

    /// The same for a visitor who hangs up.
    pub fn hours_with_hang_ups(&mut self, hours: u64) -> Result<(), String> {
        self.hours_with(Episode::HangingUp, hours)
    }

    fn hours_with(&mut self, episode: Episode, hours: u64) -> Result<(), String> {
        let end = self.now.after_ms(hours * HOUR_S * 1_000);
        while self.now < end {
            if self.rng.chance(500) {
                self.put_release();
            }
            let (provoked_s, calm_s) = (self.rng.range(200, 600), self.rng.range(60, 600));
            self.pass(provoked_s, episode);
            self.pass(calm_s, Episode::Calm);
            self.is_quiet_after(episode)?;
        }
        Ok(())
    }

    fn is_quiet_after(&self, episode: Episode) -> Result<(), String> {
        let regressed = self.observer.errors_during(&self.state, &self.key.project, self.deploys, self.now).regressed;
        if self.writes > 0 || !regressed.is_empty() || !self.alerts().is_empty() {
            let incidents = &self.state.alerts().incidents;
            return Err(format!("{episode:?} before {:?}: {incidents:?} {regressed:?} {:?}", self.now, self.alerts()));
        }
        Ok(())
    }

    /// Breaks a path that gets a seventh of the requests, and fixes it. Returns after how many seconds the alert came.
    pub fn break_path(&mut self, within_s: u64) -> Result<u64, String> {
        self.path_incident(Episode::BrokenPath, within_s)
    }

    /// The same for a path that hangs.
    pub fn hang_path(&mut self, within_s: u64) -> Result<u64, String> {
        self.path_incident(Episode::HangingPath, within_s)
    }

    fn path_incident(&mut self, episode: Episode, within_s: u64) -> Result<u64, String> {
        self.writes = 0;
        self.pass(2 * HOUR_S, Episode::Calm);
        self.is_quiet_after(Episode::Calm)?;
        let told_s = self.until_change(episode, within_s).ok_or("the broken path raised no alert")?;
        let incident = self.state.alerts().open_incident(&self.key).expect("an alert has an incident");
        if incident.latest.paths.first().is_none_or(|path| path != PATHS[CART]) {
            return Err(format!("the broken path is not named: {incident:?}"));
        }
        self.until_change(Episode::Calm, within_s).ok_or("the alert outlasted the broken path")?;
        Ok(told_s)
    }

    fn next_episode(&mut self) -> (Episode, u64) {
        match self.rng.range(0, 9) {
            0 => return (Episode::Scanner, self.rng.range(30, 600)),
            1 => return (Episode::WrongLink(self.rng.range(1, 5) as usize), self.rng.range(60, HOUR_S)),
            // A database restarts.
            2 => return (Episode::Failing(1_000), self.rng.range(1, 15)),
            3 => self.elect(),
            4 => {
                self.set_lifecycle(LifecycleAction::Stop);
                self.pass(600, Episode::Calm);
                self.set_lifecycle(LifecycleAction::Start);
            }
            // The app waits for a database that restarts.
            5 => return (Episode::Hanging, self.rng.range(1, 15)),
            6 => return (Episode::HangingUp, self.rng.range(30, 600)),
            _ => self.deploy(),
        }
        (Episode::Calm, 0)
    }

    pub fn elect(&mut self) {
        self.observer = Observer::default();
    }

    /// Lets this share of requests fail. Returns after how many seconds the alert had come or gone, if it did.
    pub fn until_alert_changes(&mut self, share: u64, within_s: u64) -> Option<u64> {
        self.until_change(Episode::Failing(share), within_s)
    }

    /// The same for a site that hangs.
    pub fn until_hang_changes_alert(&mut self, within_s: u64) -> Option<u64> {
        self.until_change(Episode::Hanging, within_s)
    }

    fn until_change(&mut self, episode: Episode, within_s: u64) -> Option<u64> {
        let is_alerting = |site: &Site| site.alerts().contains(&AlertKind::RequestsFailing);
        let before = is_alerting(self);
        (5..=within_s).step_by(5).find(|_| {
            self.pass(5, episode);
            is_alerting(self) != before
        })
    }

    fn alerts(&self) -> Vec<AlertKind> {
        let moment = Moment { now: self.now, wall: Wall(self.now.0), ..Moment::default() };
        conditions(&self.state, &moment).values().map(|found| found.alert.kind).collect()
    }

    fn deploy(&mut self) {
        self.put_release();
        self.pass(400, Episode::Calm);
    }

    fn put_release(&mut self) {
        (self.deploys, self.start_ms) = (self.deploys + 1, self.rng.range(0, 60_000));
        let (name, rule) = ("main".to_owned(), "Host(`shop.test`)".to_owned());
        let order = self.rng.chance(400).then_some(UpdateOrder::StopFirst);
        let web = ServiceSpec {
            container: Arc::new(ContainerSpec { image: format!("app:{}", self.deploys), ..ContainerSpec::default() }),
            replicas: self.rng.range(1, 3) as u32,
            routes: vec![Route { name, rule, port: 80, ..Route::default() }],
            update: UpdateSpec { order, rollback_on_errors: self.rng.chance(500), ..UpdateSpec::default() },
            ..ServiceSpec::default()
        };
        let (volumes, networks, directories, copies) = Default::default();
        let (name, services) = (self.key.project.clone(), BTreeMap::from([(self.key.service.clone(), web)]));
        let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
        self.commit(Command::PutProject { spec, expected_release: None, prune: false });
    }

    fn set_lifecycle(&mut self, action: LifecycleAction) {
        let services = std::iter::once(self.key.service.clone()).collect();
        self.commit(Command::ChangeLifecycle { project: self.key.project.clone(), services, action, message: None });
    }

    fn pass(&mut self, seconds: u64, episode: Episode) {
        for _ in 0..seconds * 1_000 / TICK_MS {
            self.now = self.now.after_ms(TICK_MS);
            let has_changed = !self.is_settled;
            if has_changed {
                self.run_tasks();
            }
            let (node, traffic) = (NodeId(self.now.0 / TICK_MS % NODES + 1), self.traffic(episode));
            if !traffic.paths.is_empty() {
                let routes = vec![RouteResponses::of(self.key.clone(), "main".to_owned(), &traffic)];
                self.observer.report(&self.state, node, LoadReport { routes, ..LoadReport::default() }, self.now);
            }
            // As on a real leader, an idle observer is asked only after a change of State.
            let is_asked = has_changed || !self.observer.is_idle();
            let steps = if is_asked { self.observer.steps(&self.state, self.now) } else { Vec::new() };
            if !steps.is_empty() {
                self.writes += 1;
                self.commit(Command::StepLoad { steps });
            }
        }
    }

    /// What one node has counted in the last five seconds.
    fn traffic(&mut self, episode: Episode) -> RouteTraffic {
        if !self.state.tasks().any(|task| task.status.is_ready()) {
            self.was_down_at = self.now;
        }
        let is_night = self.now.0 / 1_000 / HOUR_S % 24 >= 16;
        let thousandths = self.visits * TICK_MS / if is_night { 500 } else { 100 };
        let mut counts = BTreeMap::<(usize, u16), u64>::new();
        for _ in 0..(self.rng.range(0, 2 * thousandths) + self.rng.range(0, 999)) / 1_000 {
            let path = self.rng.range(0, 5).min(self.rng.range(0, 5)) as usize;
            let (status, times) = match episode {
                _ if self.now.since_ms(self.was_down_at) < 5_000 => (503, 1),
                Episode::WrongLink(wrong) if wrong == path => (500, 4),
                Episode::BrokenPath if path == CART => (500, 1),
                Episode::Hanging if is_page(PATHS[path]) => (CLIENT_CLOSED, 1),
                Episode::HangingPath if path == CART => (CLIENT_CLOSED, 1),
                Episode::Failing(share) if self.rng.chance(share) => (500, 1),
                _ if self.rng.chance(self.background) => (500, 1),
                _ if self.rng.chance(30) => (404, 1),
                _ if self.rng.chance(2) => (CLIENT_CLOSED, 1),
                _ => (200, 1),
            };
            *counts.entry((path, status)).or_default() += times;
        }
        let mut traffic = RouteTraffic::default();
        for ((path, status), times) in counts {
            let path = if episode == Episode::WrongLink(path) { ALWAYS_BROKEN } else { PATHS[path] };
            self.count(&mut traffic, path.to_owned(), status, times);
        }
        if episode == Episode::Provocation && self.now.since_ms(self.was_down_at) >= 5_000 {
            self.count(&mut traffic, PATHS[CART].to_owned(), 500, 1);
        }
        if self.now.since_ms(self.was_down_at) >= 5_000 {
            self.add_slow_requests(&mut traffic, episode, thousandths);
        }
        for _ in 0..if episode == Episode::Scanner { 20 } else { 0 } {
            let (path, fails) = (format!("/p{}.php", self.rng.range(0, 99_999)), self.rng.chance(100));
            self.count(&mut traffic, path, if fails { 500 } else { 404 }, 1);
        }
        traffic
    }

    fn add_slow_requests(&mut self, traffic: &mut RouteTraffic, episode: Episode, thousandths: u64) {
        for (path, answered) in POLLS.into_iter().zip([0, 300]) {
            if self.rng.chance(thousandths.min(4_000) / 4) {
                let is_answered = episode != Episode::Hanging && self.rng.chance(answered);
                self.count(traffic, path.to_owned(), if is_answered { 200 } else { CLIENT_CLOSED }, 1);
            }
        }
        for path in PATHS.into_iter().filter(|_| episode == Episode::HangingUp) {
            let counts = traffic.paths.entry(path.to_owned()).or_default();
            counts.stalled += 3;
            counts.waiting_clients.add(OUTSIDER);
        }
    }

    /// A client that leaves has waited for long.
    fn count(&mut self, traffic: &mut RouteTraffic, path: String, status: u16, times: u64) {
        let counts = traffic.paths.entry(path).or_default();
        for _ in 0..times {
            let client = ClientSet(1 << self.rng.range(0, 62));
            counts.count(status, 0);
            if status == CLIENT_CLOSED {
                counts.stalled += 1;
                counts.waiting_clients.add(client);
            } else if status < 400 {
                counts.served_clients.add(client);
            }
        }
        self.requests += times;
        self.failures += if status >= 500 { times } else { 0 };
    }

    /// The leader plans, and the agents obey.
    fn run_tasks(&mut self) {
        self.is_settled = self.state.services().all(|service| !service.is_updating());
        let mut leases = Leases::default();
        (1..=NODES).for_each(|node| leases.renew(NodeId(node), self.now));
        let plan = reconcile(&self.state, &leases, self.now);
        if !plan.is_empty() {
            self.commit(Command::ApplyPlan { plan });
        }
        for task in Vec::from_iter(self.state.tasks().cloned()) {
            let phase = match task.desired {
                Desired::Prepare => Phase::Prepared,
                Desired::Run => Phase::Running,
                Desired::Stop => Phase::Stopped,
            };
            let is_starting = phase == Phase::Running && self.now.since_ms(task.created) < self.start_ms;
            self.is_settled &= task.status.phase == phase;
            if task.status.phase != phase && !is_starting {
                let status = TaskStatus { phase, incarnation: 1, sequence: self.now.0, ..TaskStatus::default() };
                self.commit(Command::ReportStatuses { node: task.node, reports: vec![(task.id, status)] });
            }
        }
    }

    fn commit(&mut self, command: Command) {
        let stamped = Stamped { at: self.now, wall: Wall(self.now.0), request: None, by: None, command };
        let outcome = apply(&mut self.state, &stamped);
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
        self.is_settled = false;
    }
}
