//! Updates a task's state from its observed container: running, exited, missing or stopping.
//!
//! Pure. `task_state` decides the next step. Called by `Memory::fold` for each task.

use proto_model::assignment::{Assignment, AssignmentSet};
use proto_model::compat::causes::{Cause, EXITED_WITH, STOPPED_FROM_OUTSIDE};
use proto_model::limits::RESTART_BACKOFF_RESET_MS;
use proto_model::revision::{Time, Wall};
use proto_model::spec::RestartPolicy;
use proto_model::task_state::{Health, Phase};

use super::post_start::PostStart;
use super::{Stopping, TaskMemory, shortened, stays_stopped, to_monotonic};
use crate::health::{self, History};
use crate::observed::{Container, ContainerState, Exit, Observed, current};
use crate::{backoff, data, volumes};

/// How many start times are remembered per task, to avoid counting a run twice.
pub(super) const COUNTED_KEPT: usize = 2;
/// How long a task with data waits after somebody has removed its container. An updater creates its copy within that
/// time, and a container of ours beside the copy would be a second writer.
const REMOVED_HOLD_MS: u64 = 5_000;
const REMOVED: &str = "its container was removed from outside Wherry";
const LOST_SETTINGS: &str = "the database was restarted, because its settings were replaced with the agent's directory";

impl TaskMemory {
    /// Counts a restart whenever the container shows a new start time, whoever started it.
    ///
    /// This survives an agent crash, except for runs that began and ended unobserved. The count is never too high.
    pub(super) fn count(&mut self, assignment: &Assignment, observed: &Observed) {
        let began = current(assignment, observed).and_then(|container| container.state.started_at());
        let Some(began) = began.filter(|began| !self.counted.contains(began)) else { return };
        if !self.counted.is_empty() {
            self.change(|status| status.restarts = status.restarts.map(|restarts| restarts.saturating_add(1)));
        }
        self.counted.push(began);
        self.counted.drain(..self.counted.len().saturating_sub(COUNTED_KEPT));
    }

    /// Puts the container's anonymous volumes into the status; the server needs them before it replaces the task. Older
    /// servers did not store them, so they are reported again for each assignment set that lacks them.
    pub(super) fn learn_volumes(&mut self, set: &AssignmentSet, assignment: &Assignment, observed: &Observed) {
        if let Some(container) = current(assignment, observed) {
            let volumes = volumes::anonymous(&assignment.container, container);
            self.change(|status| status.volumes = volumes);
        }
        let is_shown = |(path, name): (&String, &String)| assignment.slot_volumes.get(path) == Some(name);
        let asked = Some((set.epoch, set.revision));
        if !self.status.volumes.iter().all(is_shown) && self.volumes_reported_for != asked {
            self.volumes_reported_for = asked;
            self.status.sequence += 1;
        }
    }

    pub(super) fn fold_running(&mut self, assignment: &Assignment, observed: &Observed, now: Time, wall: Wall) {
        // A changed restart policy may restart a finished task.
        let container = current(assignment, observed);
        let is_left_stopped = self.status.cause() == Cause::StoppedFromOutside
            && assignment.restart == RestartPolicy::UnlessStopped {}
            && container.is_some();
        self.finished &= is_left_stopped || stays_stopped(assignment.restart, self.status.failures_in_a_row);
        self.drift = observed.of_task(assignment.task).find_map(|c| c.drift).or(self.drift);
        let image_check = self.image_check.clone();
        let at_start = health::effective(&assignment.health, image_check.as_ref()).at_start();
        let reverted = data::reverted(assignment);
        // The stop for reverted data is no failure, whatever the restart policy.
        self.halted |= reverted.is_some() && self.stop_sent && self.status.phase == Phase::Running;
        match container {
            // Keep `die_event_pending`: this observation may predate the `die` event.
            Some(Container { id, state: ContainerState::Running { started_at, .. }, has_lost_settings, .. }) => {
                self.seen_running(assignment, (id, *started_at), at_start, now, wall);
                // The agent's directory may also have a new path, which only a new container can mount.
                if *has_lost_settings {
                    (self.unhealthy_stop_reason, self.recreate) = (Some(LOST_SETTINGS.to_owned()), true);
                }
            }
            Some(Container { id, state: ContainerState::Exited(exit), .. }) => {
                self.die_event_pending = false;
                self.seen_exited(id, exit, assignment.restart, now, wall);
            }
            Some(_) => {}
            None if matches!(self.status.phase, Phase::Running | Phase::Starting) => {
                self.die_event_pending = false;
                let gone = Exit { error: REMOVED.into(), ..Exit::default() };
                self.ended(&gone, assignment.restart, now, wall);
            }
            None => {}
        }
        if let Some(why) = reverted.filter(|_| self.status.phase != Phase::Running && !self.finished) {
            self.change(|status| status.message = shortened(why));
        }
        let has_vanished = std::mem::replace(&mut self.has_container, container.is_some()) && container.is_none();
        if has_vanished && !self.finished && self.writes_data(assignment) {
            self.retry_at = self.retry_at.max(Some(now.after_ms(REMOVED_HOLD_MS)));
            self.change(|status| {
                status.message = REMOVED.to_owned();
                status.retry_at = status.retry_at.max(Some(Wall(wall.0 + REMOVED_HOLD_MS)));
            });
        }
    }

    fn seen_running(
        &mut self,
        assignment: &Assignment,
        (id, started_at): (&str, Wall),
        at_start: Health,
        now: Time,
        wall: Wall,
    ) {
        let known = self.status.container_id == id && self.status.started_at == Some(started_at);
        if known && self.status.phase == Phase::Running {
            self.gap = 0;
            if self.status.has_lost_process() {
                return;
            }
            // Health can change without a probe: the image turned out to have no check, or hooks finished.
            if at_start == Health::None || !assignment.container.hooks.post_start.is_empty() {
                let checked = if at_start == Health::None { at_start } else { self.history.health };
                let health = self.with_hooks(assignment, checked);
                self.change(|status| status.health = health);
            }
            return self.reset_failures_if_stable(now);
        }
        if self.status.phase != Phase::Starting || self.gap > 0 {
            self.begin_incarnation(Phase::Starting);
        }
        self.started = Some(to_monotonic(started_at, now, wall)).max(self.begun.take());
        self.unhealthy_stop_reason = None;
        self.post_start = PostStart::Due;
        self.halted = false;
        self.history = History { health: at_start, ..History::default() };
        let health = self.with_hooks(assignment, at_start);
        self.change(|status| {
            status.phase = Phase::Running;
            status.health = health;
            status.message.clear();
            status.container_id = id.to_owned();
            status.started_at = Some(started_at);
            status.retry_at = None;
        });
        self.reset_failures_if_stable(now);
    }

    fn reset_failures_if_stable(&mut self, now: Time) {
        if self.failures_reset_at().is_some_and(|at| at <= now) {
            self.change(|status| status.failures_in_a_row = 0);
        }
    }

    fn seen_exited(&mut self, id: &str, exit: &Exit, policy: RestartPolicy, now: Time, wall: Wall) {
        let same = self.status.container_id == id && (self.gap == 0 || self.status.started_at == exit.started_at);
        match self.status.phase {
            Phase::Running | Phase::Starting if self.gap > 0 && !same => self.begin_incarnation(Phase::Starting),
            Phase::Running | Phase::Starting => {}
            // This exit is already recorded.
            Phase::Exited if same => return,
            // A failed start left the container in its previous exited state.
            Phase::Failed if self.status.container_id == id => return,
            Phase::Pending | Phase::Preparing | Phase::Prepared | Phase::Exited | Phase::Failed | Phase::Stopped => {
                self.begin_incarnation(Phase::Starting);
            }
        }
        self.change(|status| status.container_id = id.to_owned());
        self.ended(exit, policy, now, wall);
    }

    /// Records the container's exit: updates the status and failure count, and schedules the restart.
    fn ended(&mut self, exit: &Exit, policy: RestartPolicy, now: Time, wall: Wall) {
        self.settle_oom_event(exit);
        if std::mem::take(&mut self.halted) {
            return self.change(|status| {
                status.phase = Phase::Exited;
                status.health = Health::None;
                status.message = "the container was stopped because its node was shut down".into();
            });
        }
        let unhealthy_stop_reason = self.unhealthy_stop_reason.take();
        let ran_ms = self.started.map_or(0, |at| now.since_ms(at));
        // A long run resets the failure count, unless it was stopped for being unhealthy.
        let lasted = ran_ms >= RESTART_BACKOFF_RESET_MS && unhealthy_stop_reason.is_none();
        let before = if lasted { 0 } else { self.status.failures_in_a_row };
        let completed = exit.code == Some(0) && unhealthy_stop_reason.is_none() && policy.completes(exit.by_itself);
        let failures = if completed { 0 } else { before.saturating_add(1) };
        let is_ours = std::mem::take(&mut self.stop_sent) || unhealthy_stop_reason.is_some();
        let is_left_stopped = policy == RestartPolicy::UnlessStopped {} && exit.on_request && !is_ours;
        self.finished = is_left_stopped || unhealthy_stop_reason.is_none() && stays_stopped(policy, failures);
        let delay_ms = backoff::restart_ms(failures);
        self.retry_at = (!self.finished && delay_ms > 0).then(|| now.after_ms(delay_ms));
        self.started = None;
        let retry_at = self.retry_at.map(|_| Wall(wall.0 + delay_ms));
        let message = match unhealthy_stop_reason {
            Some(reason) => reason,
            None if completed => String::new(),
            None if is_left_stopped => {
                format!("{STOPPED_FROM_OUTSIDE}, and stays stopped until you run `docker start` or `ctl start`")
            }
            None => cause(exit),
        };
        self.change(|status| {
            status.phase = Phase::Exited;
            status.health = Health::None;
            status.exit_code = exit.code;
            status.oom_killed = exit.is_for_memory();
            status.message = shortened(message);
            status.started_at = status.started_at.or(exit.started_at);
            status.finished_at = exit.finished_at.or(Some(wall));
            status.retry_at = retry_at;
            status.failures_in_a_row = failures;
        });
    }

    /// Updates a task that must stop. An exit is not a failure, and the task is `Stopped` once no container is left.
    pub(super) fn fold_stopping(&mut self, assignment: &Assignment, observed: &Observed, now: Time, wall: Wall) {
        if self.stopping.is_none() {
            let has_endpoint = self.status.is_ready() && !assignment.addresses.is_empty();
            self.stopping = Some(Stopping { drains_since: has_endpoint.then_some(now), is_registered: None });
        }
        self.die_event_pending = false;
        self.unhealthy_stop_reason = None;
        self.retry_at = None;
        if observed.of_task(assignment.task).next().is_none() {
            self.started = None;
            self.change(|status| {
                if status.phase != Phase::Stopped {
                    status.finished_at = status.finished_at.or(Some(wall));
                }
                status.phase = Phase::Stopped;
                status.message.clear();
                status.health = Health::None;
                status.retry_at = None;
            });
        } else if let (Phase::Running | Phase::Starting, Some(exit)) =
            (self.status.phase, last_exit(assignment, observed))
        {
            self.change(|status| {
                status.phase = Phase::Exited;
                status.health = Health::None;
                status.exit_code = exit.code;
                status.oom_killed = exit.is_for_memory();
                status.finished_at = exit.finished_at.or(Some(wall));
            });
        }
    }
}

fn last_exit<'a>(assignment: &Assignment, observed: &'a Observed) -> Option<&'a Exit> {
    match &current(assignment, observed)?.state {
        ContainerState::Exited(exit) => Some(exit),
        _ => None,
    }
}

fn cause(exit: &Exit) -> String {
    match exit {
        Exit { error, .. } if !error.is_empty() => error.clone(),
        _ if exit.is_for_memory() => "the kernel killed the container because it ran out of memory".into(),
        Exit { code: Some(code), .. } => format!("{EXITED_WITH}{code}"),
        Exit { code: None, .. } => "the container's process exited".into(),
    }
}
