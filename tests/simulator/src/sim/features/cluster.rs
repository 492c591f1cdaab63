//! One second of a cluster: the leader's loops, and each agent on its model of Docker.

use agent::engine::{Action, Step};
use orchestrator::engine::copies::{self, Work};
use orchestrator::engine::liveness::failover;
use orchestrator::engine::load::Observer;
use orchestrator::engine::model::Asker;
use orchestrator::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause};
use orchestrator::engine::{Command, Outcome, Stamped, State, apply, assignments, jobs};
use orchestrator::leader::LeaseEvent;
use orchestrator::leader::term::LeaderTerm;
use proto::event::EventKind;
use proto::id::{NodeId, SessionId, TaskId};
use proto::load::{LoadReport, ServiceLoad, TaskLoad};
use proto::revision::{Time, Wall};

use super::case::{BEGIN_WALL_MS, Case};
use super::project::exits;
use crate::sim::data::docker::DataCopy;
use crate::sim::data::host::{Condition, Effect, Host};
use crate::sim::trace::Trace;

/// Its containers exit with an error at once.
pub const BAD_IMAGE: &str = "app:bad";
/// So do those of an image whose digest begins with this.
pub const BAD_DIGEST: &str = "sha256:bad";
/// The most steps that an agent takes for one task in a second.
const TURNS: usize = 4;

#[derive(Debug)]
pub struct Cluster<'a> {
    pub now: Time,
    pub state: State,
    pub hosts: Vec<Host>,
    /// Whether clients keep all autoscaled services busy.
    pub has_load: bool,
    /// Containers take up to two seconds to start, and up to four to stop.
    pub is_slow: bool,
    pub events: Vec<EventKind>,
    pub promotions: u64,
    pub trace: &'a mut Trace,
    leader: LeaderTerm,
    observer: Observer,
    /// For each host, whether something has happened that its agent has not seen.
    is_due: Vec<bool>,
}

impl<'a> Cluster<'a> {
    pub fn new(case: &Case, trace: &'a mut Trace) -> Cluster<'a> {
        let state = case.empty_cluster();
        Cluster {
            now: Time(0),
            leader: LeaderTerm::begin(&state, Time(0)),
            state,
            hosts: case.machines.iter().map(|machine| Host::new(machine.id())).collect(),
            has_load: false,
            is_slow: false,
            events: Vec::new(),
            promotions: 0,
            trace,
            observer: Observer::default(),
            is_due: vec![true; case.machines.len()],
        }
    }

    pub fn wall(&self) -> Wall {
        Wall(BEGIN_WALL_MS + self.now.0)
    }

    pub fn commit(&mut self, command: Command) -> Outcome {
        self.commit_as(None, command)
    }

    pub fn commit_as(&mut self, by: Option<Asker>, command: Command) -> Outcome {
        let (seen, wall) = (self.state.events_made(), self.wall());
        let outcome = apply(&mut self.state, &Stamped { at: self.now, wall, request: None, by, command });
        for (_, event) in self.state.events_after(seen) {
            self.trace.say(self.now.0, format_args!("{} {}: {}", event.subject, event.kind, event.message));
            self.events.push(event.kind.clone());
        }
        match &outcome {
            Outcome::Rejected(why) => self.trace.say(self.now.0, format_args!("refused: {why}")),
            Outcome::Plan { rejected, .. } if !rejected.is_empty() => {
                self.trace.say(self.now.0, format_args!("rejected: {rejected:?}"));
            }
            _ => {}
        }
        outcome
    }

    pub fn elect(&mut self) {
        (self.leader, self.observer) = (LeaderTerm::begin(&self.state, self.now), Observer::default());
    }

    pub fn set_condition(&mut self, at: usize, condition: Condition) {
        let wall = self.wall();
        (self.hosts[at].condition, self.is_due[at]) = (condition, true);
        if condition == Condition::PoweredOff {
            self.hosts[at].docker.stop_all(wall);
        }
    }

    pub fn tick(&mut self) {
        self.now = self.now.after_ms(1_000);
        let connected = Vec::from_iter(self.hosts.iter().filter(|h| h.condition == Condition::Connected).map(|h| h.id));
        for node in connected.iter().copied() {
            self.leader.take(LeaseEvent::Heard(node), self.now);
            if self.now.0.is_multiple_of(3_000) && failover::renews(&self.state, node) {
                self.commit(Command::RenewLeases { node });
            }
            self.observer.report(&self.state, node, self.load_on(node), self.now);
        }
        self.lead();
        self.copy(&connected);
        (0..self.hosts.len()).for_each(|at| self.run_agent(at));
    }

    fn load_on(&self, node: NodeId) -> LoadReport {
        let cpu_millis = Some(if self.has_load { 900 } else { 0 });
        let services = self.state.services().filter(|service| service.spec.scale.is_some()).map(|service| {
            let here = self.state.tasks_of(&service.key).filter(|task| task.node == node);
            let tasks = here.map(|task| TaskLoad { task: task.id.0, cpu_millis, ..TaskLoad::default() }).collect();
            ServiceLoad { tasks, is_used: self.has_load, ..ServiceLoad::idle(service.key.clone()) }
        });
        LoadReport { services: services.collect(), ..LoadReport::default() }
    }

    fn lead(&mut self) {
        let steps = jobs::steps(&self.state, self.now, self.wall());
        if !steps.is_empty() {
            self.commit(Command::StepJobs { steps });
        }
        let steps = self.observer.steps(&self.state, self.now);
        if !steps.is_empty() {
            self.commit(Command::StepLoad { steps });
        }
        for _ in 0..2 {
            let plan = self.leader.round(&self.state, self.now).plan;
            if plan.is_empty() {
                break;
            }
            self.commit(Command::ApplyPlan { plan });
        }
    }

    /// A copy or a promotion takes no time here. `sim::copies` takes them apart.
    fn copy(&mut self, connected: &[NodeId]) {
        for work in copies::due(&self.state, self.now, self.wall()) {
            match work {
                Work::Standby(group, node) if connected.contains(&node) && connected.contains(&group.node()) => {
                    let mirror = Mirror { node, name: group.mirror_name("standby"), generation: self.state.revision() };
                    let (place, kind) = (CopyPlace::Mirror(mirror), CopyKind::Standby);
                    let outcome = Ok(GoodCopy { place, taken: self.now, taken_at: self.wall(), bytes: 1, pause_ms: 1 });
                    self.change(CopyChange::Copied { set: group.set(), kind, outcome, warnings: Vec::new() });
                }
                Work::Promote(found) if connected.contains(&found.mirror.node) => {
                    let (group, to, cause) = (found.group, found.mirror, SwitchCause::Promotion);
                    let at = to.node.0 as usize - 1;
                    self.change(CopyChange::Lock { set: group.set(), prolong: false });
                    for volume in group.volumes() {
                        let new =
                            DataCopy { labelled: true, project: group.project().to_string(), ..DataCopy::default() };
                        self.hosts[at].docker.ensure(&volume.docker_name, new).has_data = true;
                    }
                    self.report(at);
                    match self.change(CopyChange::Switch { set: group.set(), to, cause, previous: Vec::new() }) {
                        Outcome::Rejected(_) => _ = self.change(CopyChange::Unlock { set: group.set() }),
                        _ => self.promotions += 1,
                    }
                }
                _ => {}
            }
        }
    }

    fn change(&mut self, change: CopyChange) -> Outcome {
        self.commit(Command::ChangeCopies { change: Box::new(change) })
    }

    fn run_agent(&mut self, at: usize) {
        let (now, wall, host) = (self.now, self.wall(), &mut self.hosts[at]);
        let is_connected = host.condition == Condition::Connected;
        if is_connected && host.set.as_ref().is_none_or(|set| set.revision != self.state.revision()) {
            host.accept(assignments(&self.state, host.id, SessionId(1)).expect("the node is registered"));
            self.is_due[at] = true;
        }
        let has_timer = || host.next_deadline(Time(now.0 - 1_000)).is_some_and(|deadline| deadline <= now);
        if host.condition == Condition::PoweredOff || !self.is_due[at] && !has_timer() {
            return;
        }
        host.pass_checks(now);
        end_runs(host, wall);
        self.is_due[at] = (0..TURNS).take_while(|_| turn(host, now, wall, self.is_slow)).count() > 0;
        if is_connected {
            self.report(at);
        }
    }

    fn report(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        host.scan();
        let (node, conditions, inventory) = (host.id, host.conditions(), host.inventory.take());
        let reports = Vec::from_iter(std::mem::take(&mut host.statuses));
        if !reports.is_empty() {
            self.commit(Command::ReportStatuses { node, reports });
        }
        if self.state.node(node).is_some_and(|known| known.conditions != conditions) {
            self.commit(Command::ReportConditions { node, conditions });
        }
        if let Some(inventory) = inventory.filter(|new| self.state.inventory(node).is_none_or(|old| **old != *new)) {
            self.commit(Command::ReportInventory { node, inventory: Box::new(inventory) });
        }
    }
}

/// A job's program runs for one second.
fn end_runs(host: &mut Host, wall: Wall) {
    let is_run =
        |task: &TaskId| host.set.as_ref().and_then(|set| set.tasks.get(task)).is_some_and(|own| exits(&own.container));
    let running = host.docker.containers.values().filter(|c| c.is_running() && is_run(&c.shown.task));
    for id in Vec::from_iter(running.map(|container| container.shown.id.clone())) {
        host.docker.exit(&id, 0, wall);
    }
}

/// Returns whether the agent had something to do.
fn turn(host: &mut Host, now: Time, wall: Wall, is_slow: bool) -> bool {
    let (actions, Some(set)) = (host.decide(now, wall), host.set.clone()) else { return false };
    let has_work = !actions.is_empty();
    let is_pending = |action: &Action| match action {
        Action::Task { step: Step::Start { .. }, .. } => is_slow && now.0.is_multiple_of(2_000),
        Action::Task { step: Step::Stop { .. }, .. } => is_slow && !now.0.is_multiple_of(4_000),
        _ => false,
    };
    for action in actions.into_iter().filter(|action| !is_pending(action)) {
        let task =
            if let Action::Task { task, step: Step::Start { .. } } = &action { set.tasks.get(task) } else { None };
        let (Some(Effect::Started(id)), Some(task)) = (host.act(action, now, wall), task) else { continue };
        if task.container.image == BAD_IMAGE || task.container.image_digest.starts_with(BAD_DIGEST) {
            host.docker.exit(&id, 1, wall);
        } else if exits(&task.container) && !task.container.labels.contains_key(proto::label::JOB) {
            // At once, because with `restart: "no"` a power cut would rightly leave it failed.
            host.docker.exit(&id, 0, wall);
        }
    }
    has_work
}
