//! Executes the actions that `diff` returns. Each runs in its own Tokio task and reports back with an event.

use agent_dataplane::fence::Fence;
use futures_util::StreamExt;
use proto::assignment::{Assignment, AssignmentSet};
use proto::id::TaskId;
use proto::revision::Wall;
use proto::task_state::{Phase, TaskStatus};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::steps::StepContext;
use super::{Event, LIST_EVERY, WRITE_AFTER, Worker};
use crate::engine::{Action, ContainerState, Step};
use crate::runtime::{ContainerRuntime, Identity, LogQuery, RuntimeError};

/// Log lines included in the status of a failed container.
const LAST_LINES: u64 = 10;
/// Characters kept per log line.
const LAST_LINE_MAX: usize = 300;
/// Tolerance for matching log lines to the end of a run: Docker dates a line when it reads it. A restart takes longer.
const DATED_WITHIN_MS: u64 = 100;
/// Timeout for reading a failed container's last log lines. The container is not removed meanwhile.
const LAST_LOG_WITHIN: Duration = Duration::from_secs(10);

impl Worker {
    pub(super) fn act(&mut self, set: &Arc<AssignmentSet>, action: Action) {
        match action {
            Action::Report { task, status } => {
                self.ask_for_log(task, &status);
                self.parts.reporter.put(task, status);
            }
            Action::Cancel { task } => {
                if let Some(cancel) = self.cancels.get(&task) {
                    cancel.cancel();
                }
            }
            Action::CleanUpOrphan { container, step } => self.clean_up_orphan(set, container, step),
            Action::Task { task, step } => {
                // When stopping a task that is not ready, capture its log, which may explain why.
                if let (Step::Stop { .. }, Some(memory)) = (&step, self.memory.task(task)) {
                    let status = memory.status.clone();
                    if status.phase == Phase::Running && !status.is_ready() {
                        self.read_log(task, &status);
                    }
                }
                if let Some(assignment) = set.tasks.get(&task) {
                    self.perform(set, assignment.clone(), step);
                }
            }
            Action::RemoveVolume { name } => {
                let (runtime, events) = (Arc::clone(&self.parts.runtime), self.events.clone());
                let set = Arc::clone(set);
                tokio::spawn(async move {
                    // Its holder goes first. The set does not list it any more.
                    let released = runtime.hold_volumes(&Identity::of(&set), &set.hold_volumes).await;
                    let removed = match set.keep_removed_as.get(&name) {
                        Some(kept_as) => runtime.set_volume_aside(&Identity::of(&set), &name, kept_as).await,
                        None => runtime.remove_volume(&name).await,
                    };
                    let result = match (removed, released) {
                        (Err(RuntimeError::Conflict { .. }), Err(error)) => Err(error),
                        (removed, _) => removed,
                    };
                    let _ = events.send(Event::VolumeEnded { name, result });
                });
            }
        }
    }

    fn perform(&mut self, set: &AssignmentSet, assignment: Assignment, step: Step) {
        let cancel = CancellationToken::new();
        let task = assignment.task;
        self.cancels.insert(task, cancel.clone());
        let identity = Identity::of(set);
        let running = |task| {
            self.observed.of_task(task).find_map(|c| match c.state {
                ContainerState::Running { pid, .. } => Some((c.id.clone(), pid)),
                _ => None,
            })
        };
        let network_container = set.network_owner(&assignment).and_then(|owner| running(owner.task)).map(|(id, _)| id);
        let replaced_pid = running(task).filter(|_| set.stops_for_successor(&assignment)).map(|(_, pid)| pid);
        let fence = assignment.fenced.then(|| Fence::of(self.parts.ledger.dir()));
        let mounted = self.observed.of_task(task).flat_map(|container| container.volumes.clone()).collect();
        let network = set.network;
        let context =
            StepContext { identity, network, assignment, fence, cancel, network_container, replaced_pid, mounted };
        let (runner, events) = (self.runner.clone(), self.events.clone());
        tracing::debug!(%task, ?step, "begins");
        let makes = matches!(step, Step::Fetch | Step::Prepare { .. } | Step::Start { .. });
        // At shutdown the agent waits for creates and starts, but not for stops.
        let under_way = makes.then(|| self.making.token());
        // Removing a container deletes its log, so wait for any pending read of it.
        let log = if matches!(step, Step::Remove { .. }) { self.logs_read.remove(&task) } else { None };
        let held = self.protect_volumes_before(set, &step);
        tokio::spawn(async move {
            held.await;
            if let Some(read_to_the_end) = log {
                let _ = read_to_the_end.await;
            }
            let _under_way = under_way;
            let (outcome, seen) = runner.perform(&step, &context).await;
            tracing::debug!(%task, ?step, ?outcome, "ended");
            let _ = events.send(Event::StepEnded { task, outcome, seen });
        });
    }

    fn clean_up_orphan(&mut self, set: &AssignmentSet, container: String, step: Step) {
        let Some(task) = self.observed.get(&container).map(|c| c.task) else { return };
        let (runner, events) = (self.runner.clone(), self.events.clone());
        let held = self.protect_volumes_before(set, &step);
        tokio::spawn(async move {
            held.await;
            let (done, seen) = runner.clean_up_orphan(task, &step).await;
            let _ = events.send(Event::OrphanCleanedUp { container, task, done, seen });
        });
    }

    /// A container protects its volumes from a prune, so it is removed only after their holders have been created.
    fn protect_volumes_before(&self, set: &AssignmentSet, step: &Step) -> impl Future<Output = ()> + use<> {
        let is_needed = matches!(step, Step::Remove { .. }) && !set.hold_volumes.is_empty();
        // By an old list, the holders of newer volumes would be removed.
        let is_needed = is_needed && self.memory.old_list.is_none();
        let wanted = is_needed.then(|| (Arc::clone(&self.parts.runtime), Identity::of(set), set.hold_volumes.clone()));
        async move {
            if let Some((runtime, identity, names)) = wanted {
                // `data_watch` tries the same, and reports a failure.
                let _ = runtime.hold_volumes(&identity, &names).await;
            }
        }
    }

    /// Inspects a container. If an inspect is already in flight, schedules another after it.
    pub(super) fn look(&mut self, task: TaskId, container: &str) {
        if !self.looking.insert(container.to_owned()) {
            self.look_again.insert(task);
            return;
        }
        self.tick += 1;
        let begun = self.tick;
        let (runner, events, container) = (self.runner.clone(), self.events.clone(), container.to_owned());
        tokio::spawn(async move {
            let seen = runner.look(&container).await;
            let _ = events.send(Event::Looked { task, container, begun, seen });
        });
    }

    /// Lists all containers, unless a list is already in flight.
    pub(super) fn list_now(&mut self) {
        let Some(set) = self.set.clone().filter(|_| !self.listing) else {
            self.list_at = Instant::now() + Duration::from_millis(100);
            return;
        };
        self.listing = true;
        self.list_at = Instant::now() + LIST_EVERY;
        self.tick += 1;
        let begun = self.tick;
        let (runtime, events) = (Arc::clone(&self.parts.runtime), self.events.clone());
        tokio::spawn(async move {
            let list = runtime.list(&Identity::of(&set)).await;
            let _ = events.send(Event::Listed { begun, list });
        });
    }

    /// Fetches the last log lines if `status` reports a failed exit.
    fn ask_for_log(&mut self, task: TaskId, status: &TaskStatus) {
        if status.phase == Phase::Exited && status.failures_in_a_row > 0 {
            self.read_log(task, status);
        }
    }

    /// Reads the container's last log lines in the background, once per incarnation.
    fn read_log(&mut self, task: TaskId, status: &TaskStatus) {
        let there = !status.container_id.is_empty();
        if !there || self.logs_asked.insert(task, status.incarnation) == Some(status.incarnation) {
            return;
        }
        let (runtime, events) = (Arc::clone(&self.parts.runtime), self.events.clone());
        let (incarnation, container) = (status.incarnation, status.container_id.clone());
        // Not the start time: a busy Docker records it long after the process has written its first lines.
        let since = self.memory.task(task).and_then(|memory| memory.previous_end);
        let until = status.finished_at;
        let (reading, read_to_the_end) = oneshot::channel();
        self.logs_read.insert(task, read_to_the_end);
        tokio::spawn(async move {
            let _reading: oneshot::Sender<()> = reading;
            let read = tokio::time::timeout(LAST_LOG_WITHIN, last_lines(&*runtime, &container, since, until)).await;
            if let Ok(lines) = read
                && !lines.is_empty()
            {
                let _ = events.send(Event::LastLog { task, incarnation, lines });
            }
        });
    }

    /// Removes the files and bookkeeping of finished tasks whenever the set of live tasks changes.
    pub(super) fn drop_files(&mut self, set: &AssignmentSet) {
        if !self.observed.is_complete() {
            return;
        }
        let alive: BTreeSet<TaskId> = set
            .tasks
            .keys()
            .filter(|id| self.memory.task(**id).is_none_or(|t| t.status.phase != Phase::Stopped))
            .copied()
            .chain(self.observed.containers().map(|c| c.task))
            .collect();
        if alive != self.kept_tasks {
            self.parts.files.retain(&alive);
            Fence::of(self.parts.ledger.dir()).retain(&alive);
            // Keep these while a list is in flight: its stale result could resurrect a removed container.
            let listing = self.listing;
            self.settled.retain(|id, _| listing || alive.contains(id));
            self.logs_asked.retain(|id, _| alive.contains(id));
            self.logs_read.retain(|id, _| alive.contains(id));
            self.kept_tasks = alive;
        }
    }

    pub(super) fn write_soon(&mut self) {
        self.write_at.get_or_insert_with(|| Instant::now() + WRITE_AFTER);
    }

    pub(super) fn write_if_due(&mut self) {
        if self.writing || self.write_at.is_none_or(|at| Instant::now() < at) {
            return;
        }
        self.write_at = None;
        self.writing = true;
        let (ledger, memory, events) = (Arc::clone(&self.parts.ledger), self.memory.clone(), self.events.clone());
        tokio::task::spawn_blocking(move || {
            if let Err(error) = ledger.keep_memory(&memory) {
                tracing::error!(%error, "cannot save the task state to disk; containers keep running, \
                    but restart counts may be lost");
            }
            let _ = events.send(Event::Written);
        });
    }
}

/// The last log lines of the run between two exits. A container's log spans restarts, and the next run may have begun.
async fn last_lines(
    runtime: &dyn ContainerRuntime,
    container: &str,
    since: Option<Wall>,
    until: Option<Wall>,
) -> Vec<String> {
    let since = since.map(|at| Wall(at.0 + 1));
    let until = until.map(|at| Wall(at.0 + DATED_WITHIN_MS));
    let query = LogQuery { follow: false, tail: Some(2 * LAST_LINES), since };
    let Ok(mut chunks) = runtime.logs(container, &query).await else { return Vec::new() };
    let mut bytes = Vec::new();
    while let Some(Ok(chunk)) = chunks.next().await {
        // Docker applies `since` only to whole seconds.
        let early = chunk.at().zip(since).is_some_and(|(at, since)| at < since);
        let late = chunk.at().zip(until).is_some_and(|(at, until)| at > until);
        if early || late {
            continue;
        }
        bytes.extend_from_slice(&chunk.bytes);
        if bytes.len() > LAST_LINES as usize * LAST_LINE_MAX * 4 {
            break;
        }
    }
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<String> = text.lines().map(|line| line.chars().take(LAST_LINE_MAX).collect()).collect();
    lines[lines.len().saturating_sub(LAST_LINES as usize)..].to_vec()
}
