//! A job that runs each minute, under leaders that die and clocks that jump, with the production engine.
//!
//! A leader's proposal may be lost, or enter the log much later and twice. The judge knows only that each full minute is
//! a scheduled time, and looks at the tasks that were created and the events that a user would read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use orchestrator::engine::{Command, Leases, STATE_VERSION, Stamped, State, apply, jobs, reconcile};
use proto::event::EventKind;
use proto::id::{ClusterId, NodeId, TaskId};
use proto::revision::{Time, Wall};
use proto::spec::{Concurrency, ContainerSpec, Cron, JobSchedule, JobSpec, ProjectSpec, ServiceSpec};
use proto::states::RunState;
use proto::task_state::{Phase, TaskStatus};

use super::rng::Rng;
use crate::node_info::node_info;

const MINUTE_MS: u64 = 60_000;
/// Two hours before the clocks of Berlin go back, on 31 October 2027.
const START_MS: u64 = 1_824_937_200_000;
const JUMP_MAX_MS: u64 = 300 * MINUTE_MS;

/// How often each thing has happened.
pub type Counts = BTreeMap<String, u64>;

struct World {
    rng: Rng,
    state: State,
    now: Time,
    true_ms: u64,
    /// How far the leader's clock is off.
    offset_ms: i64,
    delayed: Vec<Command>,
    /// The minute of each task's run, and when its process exits.
    tasks: BTreeMap<TaskId, (u64, Time)>,
    /// The minutes that have started a run, or that an event has reported.
    told: BTreeSet<u64>,
    counts: Counts,
}

/// Plays so many scheduled times.
///
/// # Panics
/// If one starts twice, or is lost in silence.
pub fn play(seed: u64, times: u64) -> Counts {
    let mut world = World::new(seed);
    while world.true_ms < START_MS + times * MINUTE_MS {
        world.trouble();
        world.round(true);
    }
    world.offset_ms = 0;
    (0..10).for_each(|_| world.round(false));
    let silent = (1..=times).find(|minute| !world.told.contains(&(START_MS / MINUTE_MS + minute)));
    assert_eq!(silent, None, "seed {seed}: this minute was lost in silence");
    let started = BTreeSet::from_iter(world.tasks.values().map(|(minute, _)| minute));
    assert_eq!(started.len(), world.tasks.len(), "seed {seed}: a minute has started twice");
    world.counts
}

fn project(seed: u64) -> ProjectSpec {
    let cron = Cron { expression: "* * * * *".to_owned(), timezone: "Europe/Berlin".to_owned() };
    let concurrency = [Concurrency::Forbid, Concurrency::Queue, Concurrency::Allow][seed as usize % 3];
    let schedules = vec![JobSchedule { cron, concurrency, skips_missed: seed.is_multiple_of(2) }];
    let container = Arc::new(ContainerSpec { image: "report:1".to_owned(), ..Default::default() });
    let job = ServiceSpec {
        container,
        replicas: 0,
        job: Some(JobSpec { schedules, ..Default::default() }),
        ..Default::default()
    };
    let (volumes, networks, directories, copies) = Default::default();
    let (name, services) = ("shop".parse().expect("a name"), [("report".parse().expect("a name"), job)].into());
    ProjectSpec { name, services, volumes, networks, directories, copies }
}

impl World {
    fn new(seed: u64) -> World {
        let (now, delayed, tasks, told, counts) = Default::default();
        let mut world = World {
            rng: Rng::new(seed),
            state: State::empty(),
            now,
            true_ms: START_MS,
            offset_ms: 0,
            delayed,
            tasks,
            told,
            counts,
        };
        world.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Default::default() });
        world.commit(Command::RaiseVersion { to: STATE_VERSION });
        (1..=3).for_each(|id| world.commit(Command::RegisterNode { info: node_info(NodeId(id), format!("h{id}")) }));
        world.commit(Command::PutProject { spec: Box::new(project(seed)), expected_release: None, prune: false });
        world
    }

    fn wall(&self) -> Wall {
        Wall(self.true_ms.saturating_add_signed(self.offset_ms))
    }

    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn trouble(&mut self) {
        if self.rng.chance(40) {
            self.count("leader killed");
            self.true_ms += self.rng.skewed(500, 10 * MINUTE_MS);
            self.offset_ms = self.rng.range(0, 20_000) as i64 - 10_000;
        } else if self.rng.chance(10) {
            self.count("clock jumped");
            self.offset_ms = self.rng.skewed(1_000, JUMP_MAX_MS) as i64 * if self.rng.chance(500) { 1 } else { -1 };
        }
        if self.rng.chance(100)
            && let Some(command) = self.rng.pick(&self.delayed).cloned()
        {
            self.count("old proposal committed");
            self.commit(command);
        }
    }

    fn round(&mut self, loses: bool) {
        let ms = self.rng.range(1_000, 30_000);
        (self.true_ms, self.now) = (self.true_ms + ms, self.now.after_ms(ms));
        let command = Command::StepJobs { steps: jobs::steps(&self.state, self.now, self.wall()) };
        self.delayed.insert(0, command.clone());
        self.delayed.truncate(12);
        if !(loses && self.rng.chance(100)) {
            self.commit(command);
        }
        let mut leases = Leases::default();
        self.state.nodes().for_each(|node| leases.renew(node.info.id, self.now));
        self.commit(Command::ApplyPlan { plan: reconcile(&self.state, &leases, self.now) });
        self.run_tasks();
    }

    fn run_tasks(&mut self) {
        for task in self.state.clone().tasks() {
            let (_, run) = self.state.job_run(&task.service).expect("each task is a run's");
            let minute = run.order.scheduled.expect("nobody runs it by hand").0 / MINUTE_MS;
            let (_, end) =
                *self.tasks.entry(task.id).or_insert((minute, self.now.after_ms(self.rng.skewed(0, 3 * MINUTE_MS))));
            let phase = match task.is_wanted() {
                false => Phase::Stopped,
                true if end <= self.now => Phase::Exited,
                true => Phase::Running,
            };
            let exit_code = (phase == Phase::Exited).then_some(0);
            let status = TaskStatus { incarnation: 1, sequence: self.now.0, phase, exit_code, ..Default::default() };
            self.commit(Command::ReportStatuses { node: task.node, reports: vec![(task.id, status)] });
        }
    }

    /// The minutes that the schedule passes count as told only if there are enough new runs and words for them.
    fn commit(&mut self, command: Command) {
        let (before, wall) = (self.state.clone(), self.wall());
        apply(&mut self.state, &Stamped { at: self.now, wall, request: None, by: None, command });
        let after = self.state.clone();
        let Some(((_, old), (_, new))) = before.jobs().zip(after.jobs()).next() else { return };
        let mut accounted = new.active().filter(|run| old.runs.iter().all(|known| known.name != run.name)).count();
        for (_, event) in after.events_after(before.events_made()) {
            if matches!(
                event.kind,
                EventKind::Job(_) | EventKind::JobStarted | EventKind::JobOverdue | EventKind::JobClockChanged
            ) {
                self.count(&event.kind.to_string());
            }
            accounted += match event.kind {
                EventKind::Job(RunState::Missed) => {
                    event.message.split(' ').find_map(|word| word.parse().ok()).expect("it says how many")
                }
                EventKind::Job(RunState::Skipped) => 1,
                _ => 0,
            };
        }
        let passed =
            (old.cursor.0 / MINUTE_MS + 1..=new.cursor.0 / MINUTE_MS).filter(|minute| *minute > START_MS / MINUTE_MS);
        let untold = Vec::from_iter(passed.filter(|minute| !self.told.contains(minute)));
        self.told.extend(untold.into_iter().take(accounted));
    }
}
