//! Every limit of the orchestrator's engine is crossed. A rule in `conventions` fails for one that no test names.

mod batches;
mod calls;
mod deleted_volumes;
mod followers;
mod histories;
mod images;
mod incidents;
mod jobs;
mod lineage;
mod maintenance;
mod predecessors;
mod previews;
mod recovered_volumes;
mod restores;
mod sizes;
mod sources;
mod tables;

use orchestrator::engine::model::{Asker, Content, Grant, Ranges, Task, Token};
use orchestrator::engine::{Command, Leases, Outcome, Plan, STATE_VERSION, Stamped, State, apply, reconcile};
use proto::assignment::Desired;
use proto::id::{BlobDigest, ClusterId, NodeId, RequestId, ServiceKey};
use proto::revision::{Time, Wall};
use proto::route::Route;
use proto::spec::{BlobKind, ContainerSpec, ProjectSpec, ServiceSpec};
use proto::task_state::{Health, Phase, TaskStatus};
use std::fmt::Debug;
use std::str::FromStr;
use std::sync::Arc;
use tests::sim::commands::capable_node;
use tests::sim::log::Log;

/// A State, and a clock.
struct Cluster {
    state: State,
    now: Time,
}

fn name<T: FromStr<Err: Debug>>(text: impl AsRef<str>) -> T {
    text.as_ref().parse().expect("the name is valid")
}

/// A service of the project `shop`.
fn key(service: impl AsRef<str>) -> ServiceKey {
    name(format!("shop/{}", service.as_ref()))
}

fn service(replicas: usize) -> ServiceSpec {
    with_image("app:1", ServiceSpec { replicas: replicas as u32, ..ServiceSpec::default() })
}

fn with_image(image: &str, spec: ServiceSpec) -> ServiceSpec {
    ServiceSpec { container: Arc::new(ContainerSpec { image: image.to_owned(), ..(*spec.container).clone() }), ..spec }
}

fn route(number: usize) -> Route {
    Route { name: format!("r{number}"), rule: format!("Host(`h{number}.example.com`)"), port: 80, ..Route::default() }
}

fn project<N: AsRef<str>>(project: &str, services: impl IntoIterator<Item = (N, ServiceSpec)>) -> ProjectSpec {
    let (volumes, networks, directories, copies) = Default::default();
    let services = services.into_iter().map(|(service, spec)| (name(service), spec)).collect();
    ProjectSpec { name: name(project), services, volumes, networks, directories, copies }
}

fn put(spec: ProjectSpec) -> Command {
    Command::PutProject { spec: Box::new(spec), expected_release: None, prune: true }
}

/// The project `shop` with the one service `web`.
fn put_web(spec: ServiceSpec) -> Command {
    put(project("shop", [("web", spec)]))
}

fn token(id: usize, grant: Grant, life_ms: u64) -> Token {
    Token {
        id: id as u64,
        hash: String::new(),
        grant,
        uses: u32::MAX,
        used: 0,
        made: Wall(0),
        expires: Wall(life_ms),
        history: Default::default(),
    }
}

impl Cluster {
    fn new() -> Cluster {
        Cluster::of_version(STATE_VERSION)
    }

    fn of_version(version: u32) -> Cluster {
        let mut cluster = Cluster { state: State::empty(), now: Time(0) };
        cluster.accept(Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() });
        cluster.accept(Command::RaiseVersion { to: version });
        cluster
    }

    fn with_nodes(count: usize) -> Cluster {
        let mut cluster = Cluster::new();
        cluster.add_nodes(1..=count);
        cluster
    }

    fn add_nodes(&mut self, ids: impl Iterator<Item = usize>) {
        for id in ids {
            self.accept(Command::RegisterNode { info: capable_node(NodeId(id as u64)) });
        }
    }

    /// It begins at a full hour.
    fn wall(&self) -> Wall {
        Wall(1_800_000_000_000 + self.now.0)
    }

    fn pass(&mut self, ms: u64) {
        self.now = self.now.after_ms(ms);
    }

    /// As an admin.
    fn ask(&mut self, request: Option<RequestId>, command: Command) -> Outcome {
        let by = Some(Asker { who: "operator/ada".to_owned(), from: String::new(), project: None });
        let stamped = Stamped { at: self.now, wall: self.wall(), request, by, command };
        apply(&mut self.state, &stamped)
    }

    #[track_caller]
    fn accept(&mut self, command: Command) -> Outcome {
        match self.ask(None, command) {
            Outcome::Rejected(why) => panic!("refused: {why}"),
            outcome => outcome,
        }
    }

    #[track_caller]
    fn refuse(&mut self, command: Command, words: &str) {
        match self.ask(None, command) {
            Outcome::Rejected(why) => assert!(why.to_string().contains(words), "`{why}` does not say `{words}`"),
            outcome => panic!("not refused: {outcome:?}"),
        }
    }

    /// Goes on with what a server reads from its snapshot.
    #[track_caller]
    fn restart(&mut self) {
        let read = Log::of(&self.state).replay();
        assert!(read == self.state, "the snapshot has another State");
        self.state = read;
    }

    fn blob(&mut self) -> BlobDigest {
        let (digest, content) = (BlobDigest("0".repeat(64)), Content::Plain { bytes: vec![1] });
        self.accept(Command::PutBlob { digest: digest.clone(), kind: BlobKind::Config, content });
        digest
    }

    /// With all nodes connected.
    fn plan(&self) -> Plan {
        let mut leases = Leases::default();
        self.state.nodes().for_each(|node| leases.renew(node.info.id, self.now));
        reconcile(&self.state, &leases, self.now)
    }

    /// Applies plans until there is none.
    fn settle(&mut self) {
        for _ in 0..20 {
            let plan = self.plan();
            if plan.is_empty() {
                return;
            }
            self.accept(Command::ApplyPlan { plan });
        }
        panic!("it does not settle: {}", self.plan());
    }

    /// The agents report a status for each task that `status` has one for.
    fn report(&mut self, status: impl Fn(&Task) -> Option<TaskStatus>) {
        for node in Vec::from_iter(self.state.nodes().map(|node| node.info.id)) {
            let next =
                |task: &Task| Some(TaskStatus { incarnation: 1, sequence: task.status.sequence + 1, ..status(task)? });
            let reports = Vec::from_iter(self.state.tasks_on(node).filter_map(|task| Some((task.id, next(task)?))));
            if !reports.is_empty() {
                self.accept(Command::ReportStatuses { node, reports });
            }
        }
    }

    /// Settles, and has the new tasks become ready.
    fn start(&mut self) {
        self.settle();
        let ready = TaskStatus { phase: Phase::Running, health: Health::Healthy, ..TaskStatus::default() };
        self.report(|task| {
            (task.desired == Desired::Run && task.status.phase == Phase::Pending).then(|| ready.clone())
        });
    }

    /// Fills a table until it refuses with `words`, empties it, and does both again, with restarts in between.
    #[track_caller]
    fn fill_twice(
        &mut self,
        limit: usize,
        words: &str,
        add: &dyn Fn(usize) -> Command,
        remove: &dyn Fn(usize) -> Command,
    ) {
        for items in [0..limit, limit..2 * limit] {
            for item in items.clone() {
                self.accept(add(item));
            }
            self.refuse(add(items.end), words);
            self.restart();
            self.refuse(add(items.end), words);
            for item in items {
                self.accept(remove(item));
            }
            self.settle();
            self.restart();
        }
    }
}
