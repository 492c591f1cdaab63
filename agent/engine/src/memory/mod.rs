//! The agent's per-task state: status, health history, backoff and steps in flight.
//!
//! Persisted across agent restarts, except for fields marked `skip`. `fold` updates it from observed containers;
//! `task_state` decides the next step.

mod deregistration;
mod fold;
mod kernel;
#[cfg(test)]
mod limit_tests;
mod old_list;
mod post_start;

use proto_model::assignment::{Assignment, AssignmentSet, Desired};
use proto_model::compat::causes::CHECK_FAILED;
use proto_model::id::TaskId;
use proto_model::limits::{DEREGISTRATION_MAX_MS, RESTART_BACKOFF_RESET_MS};
use proto_model::revision::{Epoch, Revision, Time, Wall};
use proto_model::spec::{HealthCheck, RestartPolicy, is_default};
use proto_model::task_state::{Health, Phase, TaskStatus};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

use super::action::{Action, Step};
use super::backoff;
use super::health::{self, Effective, History, ImageCheck, Sample};
use super::observed::{Container, Observed};

/// Added to status sequence numbers on an agent restart, to overtake any that were reported but not persisted.
const SEQUENCE_GAP: u64 = 1_000;
/// Incarnation numbers skipped after an agent restart: the most that can begin between two writes to disk.
const INCARNATION_GAP: u32 = 4;
/// Safety margin for incarnations that the servers' endpoint table may not show yet.
const INCARNATION_MARGIN: u32 = 1_000;
/// Maximum length of a status message, in bytes.
const MESSAGE_MAX: usize = 1_000;
/// The first health checks of most containers fail, so their output is not reported.
const QUIET_START_MS: u64 = 5_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Memory {
    /// Tasks that are assigned or still have a container.
    pub tasks: BTreeMap<TaskId, TaskMemory>,
    /// Volumes to remove, by Docker name.
    pub volumes: BTreeMap<String, VolumeMemory>,
    /// Retry state for unassigned containers that the server ordered stopped, by Docker id.
    #[serde(skip)]
    pub orphans: BTreeMap<String, Attempts>,
    /// Incarnations of unknown tasks start above this. Set when the persisted state was lost.
    pub floor: u32,
    /// Set while the agent has only its saved assignments.
    #[serde(skip)]
    pub old_list: Option<old_list::OldList>,
    /// A server's list has replaced the saved one since the last fold.
    #[serde(skip)]
    pub is_first_list: bool,
    /// The incarnation and sequence that the servers had of each task when the agent reached them, until compared.
    #[serde(skip)]
    pub heard: BTreeMap<TaskId, (u32, u64)>,
    /// The servers have heard more from this node than it remembers, so its directory was reverted.
    #[serde(skip)]
    pub is_reverted: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct TaskMemory {
    /// The latest status, as reported to the server.
    pub status: TaskStatus,
    /// Health check state of the current run.
    pub history: History,
    /// The image's `HEALTHCHECK`; `None` until the image is inspected.
    pub image_check: Option<ImageCheck>,
    /// Set, with the reason, while the container is being stopped for failing its health check.
    #[serde(rename = "condemned")]
    pub unhealthy_stop_reason: Option<String>,
    /// Progress of the `post_start` hooks in this incarnation.
    #[serde(default, skip_serializing_if = "post_start::PostStart::is_due")]
    pub post_start: post_start::PostStart,
    /// The container exited, and the restart policy does not restart it.
    pub finished: bool,
    /// The container failed to start, or has lost its settings, and must be recreated.
    pub recreate: bool,
    /// The end of the current backoff.
    #[serde(skip)]
    pub retry_at: Option<Time>,
    /// The task was running when the node was shut down, so its exit is not a failure and it is restarted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub halted: bool,
    /// When the container started, on the agent's monotonic clock.
    #[serde(skip)]
    pub started: Option<Time>,
    /// Docker's start times of the last runs counted in `restarts`, newest last. Two, as a list result can be stale.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counted: Vec<Wall>,
    /// When this agent last issued a start: a lower bound for `started` that wall clock jumps cannot affect.
    #[serde(skip)]
    pub begun: Option<Time>,
    /// When the run before this incarnation ended: older log lines are not this one's.
    #[serde(skip)]
    pub previous_end: Option<Wall>,
    /// The agent itself has asked Docker to stop this run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop_sent: bool,
    /// It had a container when last observed, and the agent has not removed that since.
    #[serde(skip)]
    pub has_container: bool,
    /// How somebody's copy of its container differed. Becomes a warning of the container that replaces the copy.
    #[serde(skip)]
    pub drift: Option<&'static str>,
    /// The step in flight.
    #[serde(skip)]
    pub busy: Option<Step>,
    /// The step in flight has been cancelled.
    #[serde(skip)]
    pub cancelled: bool,
    /// Retry state for failed steps, such as stops and removals.
    #[serde(skip)]
    pub attempts: Attempts,
    /// Docker sent a `die` event that no inspect has confirmed yet.
    #[serde(skip)]
    pub die_event_pending: bool,
    /// Docker has reported a kill for lack of memory, and it is not known yet whether the container survives it.
    #[serde(skip)]
    pub oom_event_pending: bool,
    /// A Docker call had an unknown outcome. The task takes no step until it is observed again.
    #[serde(skip)]
    pub outcome_unknown: bool,
    /// The agent remembers no report with a lower sequence. Zero, unless the task came with a server's first list.
    #[serde(skip)]
    pub first_sequence: u64,
    /// Sequence of the last status handed to the reporter.
    #[serde(skip)]
    pub reported: u64,
    /// The version of the assignment set for which the task was last reported as stopped.
    #[serde(skip)]
    pub confirmed: Option<(Epoch, Revision)>,
    /// Numbers to skip at the next incarnation. Persisted, so that the gaps of repeated agent crashes add up.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gap: u32,
    /// Set once a stop is requested. Not persisted: an agent restart begins the drain again instead of cutting it
    /// short.
    #[serde(skip)]
    pub stopping: Option<Stopping>,
    /// The task has open connections through published ports.
    #[serde(skip)]
    pub connected: bool,
    /// Retry state for renaming the container.
    #[serde(skip)]
    pub renaming: Attempts,
    /// The version of the last assignment set that lacked the task's volumes and so triggered a new report.
    #[serde(skip)]
    pub volumes_reported_for: Option<(Epoch, Revision)>,
}

/// The drain state of a task that was asked to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stopping {
    /// When the endpoint left service discovery; `None` if it was not ready, so there is nothing to drain.
    pub drains_since: Option<Time>,
    /// Whether other nodes may still send it connections; `None` if nobody keeps track of that.
    pub is_registered: Option<bool>,
}

/// Backoff state of an operation that is retried until it succeeds.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Attempts {
    /// An attempt is in flight.
    pub busy: bool,
    pub failures: u32,
    /// The earliest time for the next attempt.
    pub not_before: Option<Time>,
}

/// A volume that is to be removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct VolumeMemory {
    pub removed: bool,
    /// Docker has refused, because a container mounts it. It is not tried again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub refused: bool,
    /// `AssignmentSet::keep_removed_as` of the last attempt. After a restart the removal is repeated, which is harmless.
    #[serde(skip)]
    pub kept_as: String,
    #[serde(skip)]
    pub attempts: Attempts,
}

impl Attempts {
    /// Records a failure and schedules the next attempt.
    pub fn failed(&mut self, now: Time) {
        self.busy = false;
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(now.after_ms(backoff::retry_ms(self.failures)));
    }
}

// === impl Memory ===

impl Memory {
    /// Fresh state after the persisted one was lost, with incarnations above any reported before. `last_reported` is
    /// the highest incarnation known from the servers, in case the wall clock went back.
    pub fn after_loss(wall: Wall, last_reported: u32) -> Memory {
        // Incarnations begin less than once a second in the long run, so seconds since 2025 stay ahead of them.
        let seconds = u32::try_from((wall.0 / 1_000).saturating_sub(1_735_689_600)).unwrap_or(u32::MAX / 2);
        Memory { floor: seconds.max(last_reported.saturating_add(INCARNATION_MARGIN)), ..Memory::default() }
    }

    /// Adapts persisted state after an agent restart: converts times to the new clock, and advances every assigned
    /// task's counters past anything reported after the last write. Persist the result before reporting, or another
    /// restart would reuse the same numbers.
    pub fn restored(mut self, set: Option<&AssignmentSet>, now: Time, wall: Wall) -> Memory {
        for id in set.into_iter().flat_map(|set| set.tasks.keys()) {
            let floor = self.floor;
            self.tasks.entry(*id).or_insert_with(|| TaskMemory::above(floor));
        }
        for task in self.tasks.values_mut() {
            task.status.sequence += SEQUENCE_GAP;
            task.gap += INCARNATION_GAP;
            task.started = task.status.started_at.map(|at| to_monotonic(at, now, wall));
            // Cap the remaining backoff, in case the wall clock was set back.
            let pause_ms = backoff::fetch_ms(task.status.failures_in_a_row);
            task.retry_at = task.status.retry_at.map(|at| now.after_ms(at.0.saturating_sub(wall.0).min(pause_ms)));
            // Older agents had no restart counter; derive it from the incarnation.
            task.status.restarts.get_or_insert(task.status.incarnation.saturating_sub(self.floor).saturating_sub(1));
        }
        self
    }

    pub fn task(&self, task: TaskId) -> Option<&TaskMemory> {
        self.tasks.get(&task)
    }

    /// Handles a `die` event: takes the task out of discovery until it is inspected. Returns whether that is a change.
    pub fn note_die_event(&mut self, task: TaskId, container_id: &str) -> bool {
        match self.tasks.get_mut(&task) {
            Some(m)
                if m.status.container_id == container_id
                    && m.status.phase == Phase::Running
                    && !m.die_event_pending =>
            {
                m.die_event_pending = true;
                true
            }
            _ => false,
        }
    }

    /// Marks running tasks before a node shutdown, so that their exits do not count as failures.
    pub fn halt(&mut self) {
        let running = self.tasks.values_mut().filter(|t| matches!(t.status.phase, Phase::Starting | Phase::Running));
        running.for_each(|task| task.halted = true);
    }

    /// Updates tasks from the observed containers, except those with a step in flight or an unknown outcome.
    pub fn fold(&mut self, set: &AssignmentSet, observed: &Observed, now: Time, wall: Wall) {
        if !observed.is_complete() {
            return;
        }
        self.doubt_tasks(set, observed);
        self.add_first_tasks(set);
        for (id, assignment) in &set.tasks {
            let floor = self.floor;
            let task = self.tasks.entry(*id).or_insert_with(|| TaskMemory::above(floor));
            if task.busy.is_some() || task.outcome_unknown {
                continue;
            }
            task.count(assignment, observed);
            task.learn_volumes(set, assignment, observed);
            match assignment.desired {
                Desired::Run => task.fold_running(assignment, observed, now, wall),
                // A task that is only prefetching has no container.
                Desired::Prepare => {}
                Desired::Stop => task.fold_stopping(assignment, observed, now, wall),
            }
        }
        self.overtake_lost_reports(wall);
        self.forget(set, observed);
    }

    /// Drops entries that are no longer assigned, busy or backed by a container.
    fn forget(&mut self, set: &AssignmentSet, observed: &Observed) {
        self.tasks.retain(|id, task| {
            set.tasks.contains_key(id) || task.busy.is_some() || observed.of_task(*id).next().is_some()
        });
        self.orphans.retain(|id, attempts| attempts.busy || observed.get(id).is_some());
        self.volumes.retain(|name, volume| {
            // A volume may have been recovered and deleted again between two sets.
            let is_same = set.keep_removed_as.get(name).is_none_or(|kept| kept.name == volume.kept_as);
            volume.attempts.busy || set.remove_volumes.contains(name) && is_same
        });
    }

    /// Applies a health check result, unless it is for an earlier incarnation.
    pub fn sample(&mut self, set: &AssignmentSet, id: TaskId, incarnation: u32, sample: &Sample, now: Time) {
        let (Some(assignment), Some(task)) = (set.tasks.get(&id), self.tasks.get_mut(&id)) else { return };
        if task.status.incarnation != incarnation
            || task.status.phase != Phase::Running
            || task.unhealthy_stop_reason.is_some()
            || task.status.has_lost_process()
        {
            return;
        }
        let image_check = task.image_check.clone();
        let Effective::Check(check) = health::effective(&assignment.health, image_check.as_ref()) else { return };
        task.history = health::evaluate(check, &task.history, sample);
        let health = task.with_hooks(assignment, task.history.health);
        let age_ms = task.started.map_or(0, |started| now.since_ms(started));
        let failure = format!("{CHECK_FAILED}{}", sample.output);
        // Each new message is a write to the cluster's log, and many outputs contain a duration.
        let is_news = age_ms >= QUIET_START_MS && !is_alike(&shortened(failure.clone()), &task.status.message);
        let message = match (sample.passed, task.history.health) {
            (true, _) => task.hooks_message(assignment).to_owned(),
            (false, Health::Unhealthy) => failure,
            (false, Health::Starting) if is_news && task.hooks_message(assignment).is_empty() => failure,
            (false, _) => task.status.message.clone(),
        };
        task.change(|status| {
            status.health = health;
            status.message = shortened(message);
        });
        let writes = task.writes_data(assignment);
        let may_end = task.history.ever_passed || !writes && is_past_start_deadline(assignment, check, age_ms);
        if task.history.health == Health::Unhealthy && assignment.restart != RestartPolicy::No && may_end {
            task.unhealthy_stop_reason = Some(task.status.message.clone());
        }
    }

    /// Adds a failed container's last log lines to the task's status.
    pub fn last_log(&mut self, id: TaskId, incarnation: u32, lines: Vec<String>) {
        if let Some(task) = self.tasks.get_mut(&id)
            && task.status.incarnation >= incarnation
        {
            task.change(|status| status.last_log = lines);
        }
    }

    /// Records that the worker is about to execute `action`.
    pub fn begin(&mut self, set: &AssignmentSet, action: &Action, now: Time) {
        match action {
            Action::Task { task, step } => {
                if let Some(memory) = self.tasks.get_mut(task) {
                    memory.begin(step, now);
                }
            }
            Action::CleanUpOrphan { container, .. } => self.orphans.entry(container.clone()).or_default().busy = true,
            Action::RemoveVolume { name } => {
                let volume = self.volumes.entry(name.clone()).or_default();
                volume.attempts.busy = true;
                volume.kept_as = set.keep_removed_as.get(name).map(|kept| kept.name.clone()).unwrap_or_default();
            }
            Action::Report { task, status } => {
                if let Some(memory) = self.tasks.get_mut(task) {
                    memory.reported = status.sequence;
                    memory.confirmed = (status.phase == Phase::Stopped).then_some((set.epoch, set.revision));
                }
            }
            Action::Cancel { task } => {
                if let Some(memory) = self.tasks.get_mut(task) {
                    memory.cancelled = true;
                }
            }
        }
    }

    /// Applies a full list of containers, except to tasks that are busy, or whose step has ended since the list was
    /// requested. Returns whether another list is needed at once.
    pub fn apply_list(&mut self, observed: &mut Observed, list: Vec<Container>, ended_since: BTreeSet<TaskId>) -> bool {
        let mut newer = ended_since;
        newer.extend(self.tasks.iter().filter(|(_, task)| task.busy.is_some()).map(|(id, _)| *id));
        observed.replace_all(list, &newer);
        let fresh: Vec<TaskId> = self.tasks.keys().filter(|id| !newer.contains(id)).copied().collect();
        fresh.into_iter().for_each(|id| self.mark_observed(id));
        !observed.is_complete() || self.tasks.values().any(|task| task.outcome_unknown)
    }
}

// === impl TaskMemory ===

impl TaskMemory {
    fn above(floor: u32) -> TaskMemory {
        let status = TaskStatus { incarnation: floor, restarts: Some(0), ..TaskStatus::default() };
        TaskMemory { status, ..TaskMemory::default() }
    }

    /// Whether its container writes to a volume, or to a host path that may hold data.
    pub fn writes_data(&self, assignment: &Assignment) -> bool {
        assignment.container.written().is_some() || !self.status.volumes.is_empty()
    }

    /// Edits the status, and increments its sequence number if it changed.
    pub fn change(&mut self, edit: impl FnOnce(&mut TaskStatus)) {
        let before = self.status.clone();
        edit(&mut self.status);
        if self.status != before {
            self.status.sequence = before.sequence + 1;
        }
    }

    /// Starts the next incarnation in `phase`. The previous failure's message and log stay visible until it runs.
    fn begin_incarnation(&mut self, phase: Phase) {
        let gap = std::mem::take(&mut self.gap);
        self.previous_end = self.status.finished_at.or(self.previous_end);
        self.history = History::default();
        self.started = None;
        self.finished = false;
        self.stop_sent = false;
        self.change(|status| {
            *status = TaskStatus {
                incarnation: status.incarnation.saturating_add(1 + gap),
                phase,
                sequence: status.sequence,
                message: std::mem::take(&mut status.message),
                container_id: std::mem::take(&mut status.container_id),
                failures_in_a_row: status.failures_in_a_row,
                restarts: status.restarts,
                warnings: std::mem::take(&mut status.warnings),
                last_log: std::mem::take(&mut status.last_log),
                volumes: std::mem::take(&mut status.volumes),
                ..TaskStatus::default()
            };
        });
    }

    fn begin(&mut self, step: &Step, now: Time) {
        self.busy = Some(step.clone());
        self.cancelled = false;
        match step {
            Step::Fetch => {
                self.begin_incarnation(Phase::Preparing);
                self.change(|status| status.container_id.clear());
            }
            // Continue the incarnation that `Fetch` began.
            Step::Prepare { .. } if self.status.phase == Phase::Prepared && self.gap == 0 => self.recreate = false,
            Step::Prepare { .. } => {
                self.recreate = false;
                self.begin_incarnation(Phase::Preparing);
                self.change(|status| {
                    status.container_id.clear();
                    status.warnings.clear();
                });
            }
            Step::Start { container } => {
                let prepared = matches!(self.status.phase, Phase::Preparing | Phase::Prepared);
                if !prepared || self.gap > 0 {
                    self.begin_incarnation(Phase::Starting);
                }
                self.begun = Some(now);
                self.change(|status| {
                    status.phase = Phase::Starting;
                    status.container_id.clone_from(container);
                });
            }
            Step::PostStart { .. } => {
                self.change(|status| status.message = post_start::RUNNING.to_owned());
                return;
            }
            Step::Stop { container, .. } => {
                self.stop_sent |= *container == self.status.container_id;
                return;
            }
            Step::Remove { .. } => {
                self.has_container = false;
                return;
            }
            Step::ReadImage | Step::Rename { .. } => return,
        }
        self.retry_at = None;
    }

    /// When the drain ends and the stop signal may be sent; `None` if there is no drain.
    pub fn drained_at(&self, assignment: &Assignment) -> Option<Time> {
        let longer_ms = if self.connected { assignment.drain_max_ms } else { 0 };
        let waits_ms = if self.is_registered() { DEREGISTRATION_MAX_MS } else { 0 };
        self.stopping?.drains_since.map(|since| since.after_ms(waits_ms).after_ms(assignment.drain_ms.max(longer_ms)))
    }

    /// When the failure count resets, provided that the task stays ready.
    pub fn failures_reset_at(&self) -> Option<Time> {
        let waits = self.status.is_ready() && self.status.failures_in_a_row > 0;
        self.started.filter(|_| waits).map(|at| at.after_ms(RESTART_BACKOFF_RESET_MS))
    }
}

/// Whether a container that was never healthy has used up its startup time and may be restarted. Not applied to one
/// that writes to a volume: its initial import may take an hour and must not be interrupted.
fn is_past_start_deadline(assignment: &Assignment, check: &HealthCheck, age_ms: u64) -> bool {
    age_ms >= assignment.ready_within_ms.saturating_add(check.start_period_ms)
}

/// Whether the policy leaves a container stopped after `failures` consecutive failures; 0 means that it completed.
fn stays_stopped(policy: RestartPolicy, failures: u32) -> bool {
    failures == 0 && !policy.never_completes() || !policy.starts_again(failures)
}

/// Converts a wall clock time to the agent's monotonic clock, capped at `now`.
fn to_monotonic(at: Wall, now: Time, wall: Wall) -> Time {
    Time(now.0.saturating_sub(wall.0.saturating_sub(at.0)))
}

/// Whether two messages differ only in their digits.
fn is_alike(one: &str, other: &str) -> bool {
    let is_kept = |c: &char| !c.is_ascii_digit();
    one.chars().filter(is_kept).eq(other.chars().filter(is_kept))
}

/// Truncates a message to `MESSAGE_MAX` bytes at a char boundary.
pub(super) fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(MESSAGE_MAX));
    text
}
