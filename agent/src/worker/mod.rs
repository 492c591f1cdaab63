//! The agent's reconcile loop.
//!
//! # Flow
//! An event (new assignments, a Docker event, a list, a finished step, a probe result, a timer) updates the state.
//! `diff` is then called until it returns no actions. Each action runs in its own task and ends with an event.
//!
//! # Guarantees
//! One step at a time per task. Nothing happens before the first full container list, or after an unknown outcome until
//! the state is reread. A `die` event removes the task from discovery at once. Containers outlive the loop.
//!
//! # Caveats
//! Docker events can be lost, so all containers are listed every 10 s and after each reconnect.

mod act;
mod exits;
mod hints;
mod image_source;
mod probes;
mod start_limit;
mod step_failure;
mod steps;
mod watch;

#[cfg(test)]
mod tests;

use crate::engine::Removal;
use agent_dataplane::dns::zone::{OwnEndpoint, OwnView};
use agent_dataplane::network::connections::Connections;
use proto::assignment::{AssignmentSet, Desired, NodeNetwork};
use proto::endpoint::{Deregistrations, EndpointTable};
use proto::id::TaskId;
use proto::node::{NodeConditions, OrphanedContainer};
use proto::revision::Time;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch as channel};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::clock::Clock;
use crate::dataplane::gate::NetworkGate;
use crate::engine::ContainerState;
use crate::engine::health::Sample;
use crate::engine::{Container, Memory, Observed, Outcome, next_deadline, orphans, own_endpoints};
use crate::export::LogSpool;
use crate::files::Files;
use crate::history::NodeHistory;
use crate::ledger::Ledger;
use crate::reporter::Reporter;
use crate::runtime::{ContainerRuntime, EngineInfo, Hint, Identity, RuntimeError};
use crate::view::View;
use crate::watchdog::Watchdog;
pub(crate) use image_source::{ImageLimit, ImageRequest, ImageSource};
use steps::{ContainerLook, StepRunner};

/// Interval of full container lists, which make up for lost Docker events.
const LIST_EVERY: Duration = Duration::from_secs(10);
/// Retry delay after a list that failed or was stale for some task.
const LIST_AGAIN: Duration = Duration::from_secs(1);
/// Polling interval for what a draining task waits for: its open connections, and other nodes.
const CLIENTS_EVERY: Duration = Duration::from_millis(100);
/// Debounce delay before changed task state is persisted.
const WRITE_AFTER: Duration = Duration::from_millis(100);

/// How long shutdown waits for creates and starts in flight.
const END_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub struct Parts {
    pub runtime: Arc<dyn ContainerRuntime>,
    pub files: Arc<Files>,
    pub ledger: Arc<Ledger>,
    pub reporter: Reporter,
    pub clock: Clock,
    /// The latest assignment set, already persisted.
    pub accepted: channel::Receiver<Option<Arc<AssignmentSet>>>,
    /// Has the saved table until a server sends one.
    pub endpoints: channel::Receiver<Arc<EndpointTable>>,
    pub view: channel::Sender<View>,
    pub connections: Connections,
    pub deregistrations: channel::Receiver<Option<Deregistrations>>,
    pub gate: NetworkGate,
    pub history: NodeHistory,
    pub log_spool: LogSpool,
    pub image_limit: ImageLimit,
    /// Ticked on each loop iteration.
    pub watchdog: Watchdog,
    /// Ends the loop like `stop`, but the caller then stops the containers, and the next run restarts them.
    pub halt: CancellationToken,
}

#[derive(Debug)]
pub(crate) enum Event {
    EngineFound { info: EngineInfo, bridge: String },
    EngineLost(RuntimeError),
    Hint(Hint),
    Process { task: TaskId, container: String, pid: Option<i64>, exists: bool },
    OomSettled(TaskId),
    Listed { begun: u64, list: Result<Vec<Container>, RuntimeError> },
    Looked { task: TaskId, container: String, begun: u64, seen: ContainerLook },
    StepEnded { task: TaskId, outcome: Outcome, seen: ContainerLook },
    OrphanCleanedUp { container: String, task: TaskId, done: bool, seen: ContainerLook },
    VolumeEnded { name: String, result: Result<(), RuntimeError> },
    Sample { task: TaskId, incarnation: u32, sample: Sample },
    LastLog { task: TaskId, incarnation: u32, lines: Vec<String> },
    Written,
}

#[derive(Debug)]
pub struct Worker {
    parts: Parts,
    runner: StepRunner,
    set: Option<Arc<AssignmentSet>>,
    observed: Observed,
    memory: Memory,
    engine_problem: String,
    engine: Option<EngineInfo>,
    bridge: Option<String>,
    wanted: channel::Sender<Option<(Identity, NodeNetwork)>>,
    events: mpsc::UnboundedSender<Event>,
    /// A logical clock, used to discard inspect and list results that began before a step finished.
    tick: u64,
    settled: BTreeMap<TaskId, u64>,
    looking: BTreeSet<String>,
    look_again: BTreeSet<TaskId>,
    listing: bool,
    list_at: Instant,
    cancels: BTreeMap<TaskId, CancellationToken>,
    making: TaskTracker,
    probes: probes::Probes,
    exits: exits::ExitWatchers,
    logs_asked: BTreeMap<TaskId, u32>,
    logs_read: BTreeMap<TaskId, oneshot::Receiver<()>>,
    write_at: Option<Instant>,
    writing: bool,
    kept_tasks: BTreeSet<TaskId>,
}

/// Runs until `stop`, then persists the task state and leaves the containers running.
pub async fn run(parts: Parts, memory: Memory, stop: CancellationToken) {
    let (events, mut inbox) = mpsc::unbounded_channel();
    let (wanted, wanted_seen) = channel::channel(None);
    let watching = tokio::spawn(watch::run(Arc::clone(&parts.runtime), wanted_seen, events.clone(), stop.clone()));
    let (mut accepted, halt) = (parts.accepted.clone(), parts.halt.clone());
    let (mut endpoints, mut awaits_table) = (parts.endpoints.clone(), parts.accepted.borrow().is_some());
    let mut worker = Worker::new(parts, memory, wanted, events);
    worker.accept();
    loop {
        let wake = worker.wake_at();
        tokio::select! {
            changed = accepted.changed() => match changed {
                Ok(()) => {
                    worker.memory.trust_list();
                    worker.accept();
                }
                Err(_) => break,
            },
            Ok(()) = endpoints.changed(), if awaits_table => {
                if let Some(set) = &worker.set {
                    awaits_table = !worker.memory.note_reported(set.node, &endpoints.borrow());
                }
            }
            Some(event) = inbox.recv() => worker.apply(event),
            () = tokio::time::sleep_until(wake) => {}
            () = stop.cancelled() => break,
            () = halt.cancelled() => break,
        }
        // Apply all pending events before reconciling once.
        while let Ok(event) = inbox.try_recv() {
            worker.apply(event);
        }
        worker.turn();
        worker.parts.watchdog.beat();
    }
    watching.abort();
    worker.cancels.values().for_each(CancellationToken::cancel);
    worker.making.close();
    if tokio::time::timeout(END_WITHIN, worker.making.wait()).await.is_err() {
        tracing::warn!(
            "the agent is exiting with Docker requests in progress; it checks their results when it next starts"
        );
    }
    if halt.is_cancelled() {
        worker.memory.halt();
    }
    if let Err(error) = worker.parts.ledger.keep_memory(&worker.memory) {
        tracing::error!(%error, "cannot save the task state to disk before exiting; restart counts may be lost");
    }
}

impl Worker {
    fn new(
        parts: Parts,
        memory: Memory,
        wanted: channel::Sender<Option<(Identity, NodeNetwork)>>,
        events: mpsc::UnboundedSender<Event>,
    ) -> Worker {
        let runner = StepRunner::new(
            Arc::clone(&parts.runtime),
            Arc::clone(&parts.files),
            parts.ledger.dir(),
            parts.gate.clone(),
            parts.history.clone(),
            parts.log_spool.clone(),
            parts.image_limit.clone(),
        );
        let probes = probes::Probes::new(Arc::clone(&parts.runtime), events.clone());
        Worker {
            parts,
            runner,
            set: None,
            observed: Observed::default(),
            memory,
            engine_problem: String::new(),
            engine: None,
            bridge: None,
            wanted,
            events,
            tick: 0,
            settled: BTreeMap::new(),
            looking: BTreeSet::new(),
            look_again: BTreeSet::new(),
            listing: false,
            list_at: Instant::now() + LIST_EVERY,
            cancels: BTreeMap::new(),
            making: TaskTracker::new(),
            probes,
            exits: exits::ExitWatchers::default(),
            logs_asked: BTreeMap::new(),
            logs_read: BTreeMap::new(),
            write_at: None,
            writing: false,
            kept_tasks: BTreeSet::new(),
        }
    }

    fn now(&self) -> Time {
        self.parts.clock.now()
    }

    /// Switches to the latest assignment set and reconciles.
    fn accept(&mut self) {
        let Some(set) = self.parts.accepted.borrow().clone() else { return };
        let identity = Identity::of(&set);
        let wanted = Some((identity, set.network));
        self.wanted.send_if_modified(|now| {
            let changed = *now != wanted;
            now.clone_from(&wanted);
            changed
        });
        self.set = Some(set);
        self.turn();
    }

    fn apply(&mut self, event: Event) {
        let (now, wall) = (self.now(), self.parts.clock.wall());
        match event {
            Event::EngineFound { info, bridge } => {
                self.engine = Some(info);
                self.bridge = Some(bridge);
                self.list_now();
            }
            Event::EngineLost(error) => self.engine_lost(&error),
            Event::Hint(hint) => self.hinted(&hint),
            Event::Process { task, container, pid, exists } => self.process_seen(task, &container, pid, exists),
            Event::OomSettled(task) => self.memory.note_survived(task),
            Event::Listed { begun, list } => self.listed(begun, list),
            Event::Looked { task, container, begun, seen } => self.looked(task, &container, begun, seen),
            Event::StepEnded { task, outcome, seen } => {
                self.cancels.remove(&task);
                let unknown =
                    matches!(outcome, Outcome::Cancelled | Outcome::Failed(crate::engine::StepFailure::Unknown(_)));
                self.mark_settled(task);
                self.put(seen);
                self.memory.settle(task, outcome, now, wall);
                if unknown {
                    self.list_now();
                }
                self.look_if_missed(task);
            }
            Event::OrphanCleanedUp { container, task, done, seen } => {
                self.mark_settled(task);
                self.put(seen);
                self.memory.settle_orphan(&container, done, now);
            }
            Event::VolumeEnded { name, result } => {
                let removal = match &result {
                    Ok(()) => Removal::Done,
                    Err(RuntimeError::Conflict { .. }) => Removal::Refused,
                    Err(_) => Removal::Failed,
                };
                result.unwrap_or_else(|error| tracing::warn!(%error, volume = name, "cannot remove a volume"));
                self.memory.settle_volume(&name, removal, now);
                self.write_soon();
            }
            Event::Sample { task, incarnation, sample } => {
                if let Some(set) = &self.set {
                    self.memory.sample(set, task, incarnation, &sample, now);
                }
            }
            Event::LastLog { task, incarnation, lines } => self.memory.last_log(task, incarnation, lines),
            Event::Written => self.writing = false,
        }
    }

    fn engine_lost(&mut self, error: &RuntimeError) {
        if self.engine_problem.is_empty() {
            tracing::warn!(%error, "lost the connection to Docker; containers are left as they are");
        }
        self.engine_problem = error.to_string();
        self.observed.mark_stale();
    }

    fn is_busy(&self, task: TaskId) -> bool {
        self.memory.task(task).is_some_and(|t| t.busy.is_some())
    }

    fn look_if_missed(&mut self, task: TaskId) {
        if self.look_again.remove(&task) {
            let ids: Vec<String> = self.observed.of_task(task).map(|c| c.id.clone()).collect();
            ids.iter().for_each(|id| self.look(task, id));
        }
    }

    fn looked(&mut self, task: TaskId, container: &str, begun: u64, seen: ContainerLook) {
        self.looking.remove(container);
        if self.is_busy(task) {
            self.look_again.insert(task);
        } else if self.settled.get(&task).is_some_and(|at| *at > begun) || self.look_again.remove(&task) {
            self.look(task, container);
        } else if seen == ContainerLook::Unknown {
            self.list_now();
        } else {
            self.put(seen);
            // After an unknown outcome only a full list will do: the step may have left a second container.
            if !self.memory.task(task).is_some_and(|t| t.outcome_unknown) {
                self.memory.mark_observed(task);
            }
        }
    }

    fn listed(&mut self, begun: u64, list: Result<Vec<Container>, RuntimeError>) {
        self.listing = false;
        let list = match list {
            Ok(list) => list,
            Err(error) => {
                // A failed list does not mean that containers are gone, so keep the previous observations.
                if matches!(error, RuntimeError::Unreachable { .. }) {
                    self.engine_lost(&error);
                }
                self.engine_problem = error.to_string();
                self.list_at = Instant::now() + LIST_AGAIN;
                return;
            }
        };
        let ended_since = self.settled.iter().filter(|(_, at)| **at > begun).map(|(id, _)| *id).collect();
        let list_again = self.memory.apply_list(&mut self.observed, list, ended_since);
        self.engine_problem.clear();
        self.list_at = Instant::now() + if list_again { Duration::ZERO } else { LIST_EVERY };
    }

    fn put(&mut self, seen: ContainerLook) {
        match seen {
            ContainerLook::Container(container) => self.observed.put(*container),
            ContainerLook::Gone(id) => self.observed.gone(&id),
            ContainerLook::Unknown => {}
        }
    }

    fn mark_settled(&mut self, task: TaskId) {
        self.tick += 1;
        self.settled.insert(task, self.tick);
    }

    /// Reconciles until `diff` returns no more actions.
    fn turn(&mut self) {
        let Some(set) = self.set.clone() else { return };
        if Instant::now() >= self.list_at {
            self.list_now();
        }
        self.memory.fold(&set, &self.observed, self.now(), self.parts.clock.wall());
        self.memory.follow_deregistrations(&set, self.parts.deregistrations.borrow().as_ref(), self.now());
        self.look_at_clients(&set);
        loop {
            // Update service discovery before stopping anything.
            self.publish();
            let actions = crate::engine::diff(&set, &self.observed, &self.memory, self.now());
            if actions.is_empty() {
                break;
            }
            self.write_soon();
            for action in actions {
                let now = self.now();
                self.memory.begin(&set, &action, now);
                self.act(&set, action);
            }
        }
        if self.observed.is_complete() {
            self.parts.reporter.lock().note_listed();
        }
        self.probes.follow(&set, &self.memory, self.now());
        let is_real = self.parts.runtime.access().is_some();
        let (searches, bridge) =
            (is_real && !self.engine_problem.is_empty(), self.bridge.as_deref().filter(|_| is_real));
        self.exits.follow(&self.memory, &self.observed, searches, bridge, &self.events);
        self.drop_files(&set);
        self.write_if_due();
    }

    /// Publishes the `View` if it changed.
    fn publish(&mut self) {
        let Some(set) = self.set.clone() else { return };
        agent_dataplane::publish::publish(&self.parts.view, self.view(&set));
    }

    fn view(&self, set: &AssignmentSet) -> View {
        let stopped =
            |id: &TaskId| self.memory.task(*id).is_some_and(|t| t.status.phase == proto::task_state::Phase::Stopped);
        let stopped: BTreeSet<TaskId> = set.tasks.keys().filter(|id| stopped(id)).copied().collect();
        let endpoints = own_endpoints(&self.memory, set).into_iter().filter(|(id, _)| !stopped.contains(id));
        let endpoints =
            endpoints.map(|(id, (state, incarnation, sequence))| (id, OwnEndpoint { state, incarnation, sequence }));
        let container = |id: &TaskId| self.memory.task(*id).map(|t| t.status.container_id.clone());
        let containers = set.tasks.iter().filter_map(|(id, a)| {
            let source = format!("{}.{}", a.service, a.slot);
            container(id).filter(|c| !c.is_empty()).map(|c| (*id, (c, source)))
        });
        let orphaned: Vec<OrphanedContainer> =
            if self.observed.is_complete() { orphans(set, &self.observed) } else { Vec::new() };
        let pid =
            |c: &Container| if let ContainerState::Running { pid, .. } = c.state { Some((c.task, pid)) } else { None };
        View {
            own: OwnView { endpoints: endpoints.collect(), stopped },
            containers: containers.collect(),
            conditions: NodeConditions {
                engine_problem: self.engine_problem.clone(),

                strangers: orphaned,
                removed_volumes: self.memory.removed_volumes(),
                kept_volumes: self.memory.kept_volumes(),
                is_reverted: self.memory.is_reverted,
                ..NodeConditions::default()
            },
            engine: self.engine.clone(),
            bridge: self.bridge.clone(),
            pids: self.observed.is_complete().then(|| self.observed.containers().filter_map(pid).collect()),
        }
    }

    fn look_at_clients(&mut self, set: &AssignmentSet) {
        for (id, task) in &mut self.memory.tasks {
            let waits = set.tasks.get(id).filter(|a| a.desired == Desired::Stop && a.drain_max_ms > a.drain_ms);
            task.connected = waits.is_some_and(|a| self.parts.connections.reach(&a.addresses));
        }
    }

    /// The loop's next timer deadline.
    fn wake_at(&self) -> Instant {
        let deadline = self.set.as_ref().and_then(|set| next_deadline(set, &self.observed, &self.memory, self.now()));
        let deadline = deadline.map(|at| self.parts.clock.instant(at));
        let write = self.write_at.filter(|_| !self.writing);
        let list = (!self.listing).then_some(self.list_at);
        let is_awaited =
            self.memory.tasks.values().any(|task| (task.connected || task.is_registered()) && task.busy.is_none());
        let clients = is_awaited.then(|| Instant::now() + CLIENTS_EVERY);
        let far = Instant::now() + LIST_EVERY;
        [deadline, write, list, clients].into_iter().flatten().min().unwrap_or(far).max(Instant::now())
    }
}
