//! A small model of a node for the engine's tests: a Docker Engine in memory, steps that end when the test says so.

#![allow(clippy::unwrap_used, clippy::new_without_default, missing_debug_implementations)]

use proto_model::assignment::{Assignment, AssignmentSet, Desired, NodeNetwork};
use proto_model::id::{ClusterId, NodeId, ServiceKey, SessionId, Slot, TaskId};
use proto_model::revision::{Epoch, Revision, Time, Wall};
use proto_model::spec::{ContainerSpec, HealthCheck, HealthSpec, Probe, RestartPolicy};
use proto_model::task_state::TaskStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::health::{ImageCheck, Sample};
use super::observed::Exit;
use super::*;

/// Wall time is process time plus this.
const WALL_AHEAD: u64 = 1_000_000;

#[derive(Debug, Clone)]
pub struct World {
    pub set: AssignmentSet,
    pub observed: Observed,
    pub memory: Memory,
    pub now: Time,
    /// The simulated Docker's actual containers, as opposed to `observed`.
    pub engine: BTreeMap<String, Container>,
    pub busy: BTreeMap<TaskId, Step>,
    pub dismissing: BTreeMap<String, Step>,
    /// How often a process of each task was started.
    pub starts: BTreeMap<TaskId, u32>,
    /// The default anonymous volumes of each image: container path to volume name.
    pub volumes: BTreeMap<String, BTreeMap<String, String>>,
    made: u32,
}

pub fn key(text: &str) -> ServiceKey {
    ServiceKey { project: "shop".parse().unwrap(), service: text.parse().unwrap() }
}

pub fn check() -> HealthCheck {
    HealthCheck {
        probe: Probe::Tcp { port: 80 },
        interval_ms: 10_000,
        timeout_ms: 1_000,
        retries: 2,
        start_period_ms: 0,
        start_interval_ms: 1_000,
    }
}

pub fn assignment(task: u64, service: &str, slot: u32, image: &str) -> Assignment {
    let container = ContainerSpec { image: image.into(), stop_grace_ms: 2_000, ..ContainerSpec::default() };
    Assignment {
        task: TaskId(task),
        service: key(service),
        slot: Slot(slot),
        generation: 1,
        desired: Desired::Run,
        addresses: vec!["10.210.0.9".parse().unwrap()],
        spec_hash: container.hash(),
        container: Arc::new(container),
        restart: RestartPolicy::Always,
        health: HealthSpec::Disabled,
        host_ports: Vec::new(),
        expose: Vec::new(),
        volumes: BTreeMap::new(),
        drain_ms: 0,
        drain_max_ms: 0,
        slot_volumes: BTreeMap::new(),
        kept_paths: Default::default(),
        sync: None,
        fingerprints: Default::default(),
        ready_within_ms: 120_000,
        fenced: false,
        depends_on: Default::default(),
        granted: Default::default(),
        node_name: String::new(),
        data_checks: Vec::new(),
    }
}

pub fn empty_set() -> AssignmentSet {
    AssignmentSet {
        cluster: ClusterId(1),
        epoch: Epoch(1),
        node: NodeId(7),
        session: SessionId(1),
        revision: Revision(1),
        network: NodeNetwork {
            subnet: "10.210.0.0".parse().unwrap(),
            prefix: 24,
            gateway: "10.210.0.1".parse().unwrap(),
        },
        tasks: BTreeMap::new(),
        forwards: Vec::new(),
        verdicts: BTreeMap::new(),
        remove_volumes: Vec::new(),
        keep_removed_as: Default::default(),
        asked_data: Default::default(),
        hold_volumes: Default::default(),
    }
}

impl World {
    pub fn new() -> World {
        World {
            set: empty_set(),
            observed: Observed::default(),
            memory: Memory::default(),
            now: Time(500_000),
            engine: BTreeMap::new(),
            busy: BTreeMap::new(),
            dismissing: BTreeMap::new(),
            starts: BTreeMap::new(),
            volumes: BTreeMap::new(),
            made: 0,
        }
    }

    pub fn wall(&self) -> Wall {
        Wall(self.now.0 + WALL_AHEAD)
    }

    pub fn assign(&mut self, assignment: Assignment) {
        self.set.revision.0 += 1;
        self.set.tasks.insert(assignment.task, assignment);
    }

    /// One worker iteration: fold, diff, and begin the actions.
    pub fn turn(&mut self) -> Vec<Action> {
        self.memory.fold(&self.set, &self.observed, self.now, self.wall());
        let mut all = Vec::new();
        loop {
            let actions = diff(&self.set, &self.observed, &self.memory, self.now);
            if actions.is_empty() {
                return all;
            }
            self.begin_all(&actions);
            all.extend(actions);
        }
    }

    fn begin_all(&mut self, actions: &[Action]) {
        for action in actions {
            self.memory.begin(&self.set, action, self.now);
            match action {
                Action::Task { task, step } => {
                    let earlier = self.busy.insert(*task, step.clone());
                    assert_eq!(earlier, None, "{task} does two things at once");
                }
                Action::CleanUpOrphan { container, step } => {
                    assert_eq!(self.dismissing.insert(container.clone(), step.clone()), None);
                }
                Action::RemoveVolume { .. } | Action::Report { .. } | Action::Cancel { .. } => {}
            }
        }
    }

    /// Simulates a full container list.
    pub fn list(&mut self) {
        let busy: BTreeSet<TaskId> = self.busy.keys().copied().collect();
        self.observed.replace_all(self.engine.values().cloned().collect(), &busy);
        let seen: Vec<TaskId> = self.memory.tasks.keys().filter(|t| !busy.contains(t)).copied().collect();
        seen.into_iter().for_each(|task| self.memory.mark_observed(task));
    }

    /// Adds a container directly to the simulated Docker.
    pub fn plant(&mut self, id: &str, made_for: &Assignment, state: ContainerState) {
        let expected = proto_model::label::container_name(&made_for.service, made_for.slot);
        let is_taken = self.engine.values().any(|c| c.id != id && c.name == expected);
        let container = Container {
            id: id.into(),
            name: if is_taken { id.into() } else { expected },
            task: made_for.task,
            service: made_for.service.clone(),
            slot: made_for.slot,
            generation: made_for.generation,
            spec_hash: made_for.spec_hash.clone(),
            volumes: self.volumes.get(&made_for.container.image).cloned().unwrap_or_default(),
            state,
            drift: None,
            has_lost_settings: false,
        };
        self.engine.insert(id.into(), container);
    }

    /// Completes the task's step in flight successfully.
    pub fn succeed(&mut self, task: TaskId) {
        let Some(step) = self.busy.remove(&task) else { return };
        let outcome = match &step {
            Step::Fetch => Outcome::Fetched(ImageCheck::Absent),
            Step::Prepare { volumes, .. } => {
                self.made += 1;
                let id = format!("c{}", self.made);
                let assignment = self.set.tasks[&task].clone();
                self.plant(&id, &assignment, ContainerState::Created);
                if let Some(made) = self.engine.get_mut(&id) {
                    let known = |path: &String| volumes.get(path).cloned();
                    made.volumes.iter_mut().for_each(|(path, name)| *name = known(path).unwrap_or(name.clone()));
                }
                Outcome::Prepared { container: id, image_check: ImageCheck::Absent, warnings: Vec::new() }
            }
            Step::ReadImage => Outcome::ImageRead(ImageCheck::Absent),
            Step::PostStart { .. } => Outcome::PostStarted(None),
            other => {
                self.apply(other);
                Outcome::Done
            }
        };
        self.look(task);
        self.memory.settle(task, outcome, self.now, self.wall());
    }

    pub fn succeed_dismissal(&mut self, container: &str) {
        let Some(step) = self.dismissing.remove(container) else { return };
        self.apply(&step);
        if let Some(task) = self.observed.get(container).map(|c| c.task) {
            self.look(task);
        }
        self.memory.settle_orphan(container, true, self.now);
    }

    /// Completes the task's step in flight as cancelled.
    pub fn give_up(&mut self, task: TaskId) {
        if self.busy.remove(&task).is_some() {
            self.memory.settle(task, Outcome::Cancelled, self.now, self.wall());
        }
    }

    pub fn fail(&mut self, task: TaskId, failure: StepFailure) {
        if self.busy.remove(&task).is_some() {
            self.memory.settle(task, Outcome::Failed(failure), self.now, self.wall());
        }
    }

    /// Completes the task's step in flight with a failed `post_start` hook.
    pub fn fail_hook(&mut self, task: TaskId) {
        if self.busy.remove(&task).is_some() {
            self.look(task);
            self.memory.settle(task, Outcome::PostStarted(Some("no db".into())), self.now, self.wall());
        }
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::Start { container } => self.start(container),
            Step::Stop { container, .. } => self.end(container, 143),
            Step::Remove { container } => {
                self.engine.remove(container);
            }
            Step::Rename { container, name } => {
                if let Some(container) = self.engine.get_mut(container) {
                    container.name.clone_from(name);
                }
            }
            Step::Fetch | Step::Prepare { .. } | Step::PostStart { .. } | Step::ReadImage => {}
        }
    }

    /// Starts a container. Each run gets a distinct start time, even if the test clock has not advanced.
    pub fn start(&mut self, id: &str) {
        let Some(task) = self.engine.get(id).map(|c| c.task) else { return };
        let count = self.starts.entry(task).or_default();
        *count += 1;
        let started_at = Wall(self.now.0 + WALL_AHEAD + u64::from(*count));
        self.set_state(id, ContainerState::Running { started_at, pid: 1 });
    }

    fn set_state(&mut self, id: &str, state: ContainerState) {
        if let Some(container) = self.engine.get_mut(id) {
            container.state = state;
        }
    }

    /// Makes a running container exit, without updating `observed`.
    pub fn end(&mut self, id: &str, code: i32) {
        if let Some(ContainerState::Running { started_at, .. }) = self.engine.get(id).map(|c| c.state.clone()) {
            let finished_at = Some(self.wall());
            let by_itself = code == 0;
            let exit =
                Exit { started_at: Some(started_at), finished_at, code: Some(code), by_itself, ..Exit::default() };
            self.set_state(id, ContainerState::Exited(exit));
        }
    }

    /// Makes a running container exit with 0 in response to a stop signal.
    pub fn end_as_asked(&mut self, id: &str) {
        self.end(id, 0);
        if let Some(ContainerState::Exited(exit)) = self.engine.get_mut(id).map(|c| &mut c.state) {
            exit.by_itself = false;
        }
    }

    /// Simulates inspecting the task's containers.
    pub fn look(&mut self, task: TaskId) {
        let old: Vec<String> = self.observed.of_task(task).map(|c| c.id.clone()).collect();
        old.iter().for_each(|id| self.observed.gone(id));
        self.engine.values().filter(|c| c.task == task).cloned().for_each(|c| self.observed.put(c));
        self.memory.mark_observed(task);
    }

    pub fn sample(&mut self, task: TaskId, passed: bool) {
        let incarnation = self.memory.tasks[&task].status.incarnation;
        let sample = Sample { passed, counts: true, output: "connection refused".into() };
        self.memory.sample(&self.set, task, incarnation, &sample, self.now);
    }

    /// Simulates an agent restart from the persisted state.
    pub fn restart_agent(&mut self) {
        let kept = serde_json::to_vec(&self.memory).unwrap();
        let memory: Memory = serde_json::from_slice(&kept).unwrap();
        self.memory = memory.restored(Some(&self.set), self.now, self.wall());
        self.observed = Observed::default();
        self.busy.clear();
        self.dismissing.clear();
    }
}

/// A status in a few words.
pub fn brief(status: &TaskStatus) -> String {
    let mut out = format!("#{} {}", status.incarnation, status.phase);
    if status.health != proto_model::task_state::Health::None {
        out += &format!(" {}", status.health.as_str());
    }
    if let Some(code) = status.exit_code {
        out += &format!(" code={code}");
    }
    if status.failures_in_a_row > 0 {
        out += &format!(" failures={}", status.failures_in_a_row);
    }
    if let Some(at) = status.retry_at {
        out += &format!(" retry_at={}", at.0 - WALL_AHEAD - 500_000);
    }
    if !status.message.is_empty() {
        out += &format!(" ({})", status.message);
    }
    out
}
