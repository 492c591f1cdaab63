//! Reads one container's log from its agent. Resumes after the last line when the connection breaks or, in follow mode,
//! when the container restarts.
//!
//! Applies backpressure instead of dropping lines. Called by `logs`, which merges several readers.

use proto::id::TaskId;
use proto::log_lines::LogPosition;
use proto::states::TaskState;
use proto::task_state::{Phase, TaskStatus};
use proto::v1;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::engine::State;
use crate::engine::model::Task;
use crate::explain;
use crate::switchboard::{Feed, OpenError, Pushed, Switchboard};

/// Messages of one container that may wait to be merged.
const MESSAGES_WAITING: usize = 4;
/// Timeout for the agent's first message.
const BEGINS_WITHIN: Duration = Duration::from_secs(10);
/// After this long without a line the backlog is taken to be empty, so a retry resumes from when the stream opened.
const READ_WITHIN: Duration = Duration::from_secs(3);
/// Delay before reopening the log stream.
const AGAIN: Duration = Duration::from_millis(500);
/// Maximum consecutive attempts that yield no line. Does not apply in follow mode.
const ASKED_MAX: u32 = 20;

#[derive(Debug)]
pub(super) enum ReaderEvent {
    /// Lines for a feed of the merge, with the permit that bounds how many batches are buffered.
    Lines(u64, v1::LogLines, Arc<OwnedSemaphorePermit>),
    /// A status or problem report, sent to the client without merging.
    Note(v1::LogLines),
    Over(u64),
    /// A node's search broke off. The client asks again, from its positions.
    Cut(String),
}

#[derive(Debug)]
pub(super) struct Reader {
    id: TaskId,
    source: String,
    query: v1::LogQuery,
    position: LogPosition,
    board: Switchboard,
    states: watch::Receiver<Arc<State>>,
    events: mpsc::UnboundedSender<ReaderEvent>,
    permits: Arc<Semaphore>,
    /// The last problem reported, to avoid repeating it.
    last_problem: String,
    /// When the agent opened the log: in Unix milliseconds on the node, and on this server's clock.
    opened: (u64, Instant),
}

#[derive(Debug, PartialEq, Eq)]
enum Ended {
    /// The end of the log was reached.
    Complete,
    /// The connection failed; a retry may succeed.
    Cut(String),
    /// The agent reported an error.
    Refused(String),
    /// The client has disconnected.
    Unread,
}

// === impl Reader ===

impl Reader {
    pub(super) fn new(
        task: &Task,
        query: v1::LogQuery,
        position: LogPosition,
        (board, states): (Switchboard, watch::Receiver<Arc<State>>),
        events: mpsc::UnboundedSender<ReaderEvent>,
    ) -> Reader {
        let source = format!("{}.{}", task.service, task.slot);
        let permits = Arc::new(Semaphore::new(MESSAGES_WAITING));
        let (last_problem, opened) = (String::new(), (0, Instant::now()));
        Reader { id: task.id, source, query, position, board, states, events, permits, last_problem, opened }
    }

    /// Reads until the log ends, or, if it is followed, until the task is gone.
    pub(super) async fn run(mut self) {
        let mut asked = 0;
        while let Some(task) = self.container().await {
            let before = self.position;
            let ended = self.read(&task).await;
            asked = if self.position == before { asked + 1 } else { 0 };
            if self.query.follow && (ended == Ended::Complete || self.opened.1.elapsed() >= READ_WITHIN) {
                self.position.begin(self.opened.0);
            }
            // A task that is being stopped has no more output, so an error from its agent is not reported.
            let is_going = self.states.borrow().task(self.id).is_none_or(|task| !task.is_wanted());
            match ended {
                Ended::Unread => return,
                Ended::Refused(_) if is_going => break,
                Ended::Complete if !self.query.follow => break,
                Ended::Complete => self.next_start(&task.status).await,
                Ended::Cut(_) if self.query.follow || asked < ASKED_MAX => sleep(AGAIN).await,
                Ended::Cut(why) | Ended::Refused(why) => {
                    self.tell(&why, true);
                    if !self.query.follow {
                        break;
                    }
                    self.next_start(&task.status).await;
                }
            }
        }
        let _ = self.events.send(ReaderEvent::Over(self.id.0));
    }

    /// For a task whose node searches its log: only reports what is wrong with the task.
    pub(super) async fn report(mut self) {
        self.container().await;
        let _ = self.events.send(ReaderEvent::Over(self.id.0));
    }

    /// A Docker Engine that hangs neither sends a log nor ends it.
    fn engine_problem(&self) -> Option<String> {
        let state = self.states.borrow();
        let node = state.node(state.task(self.id)?.node)?;
        let (host, problem) = (&node.info.hostname, &node.conditions.engine_problem);
        (!problem.is_empty()).then(|| format!("{host} cannot read the container's logs: {problem}"))
    }

    /// Returns the task once it has a container on a reachable node. Reports any obstacle to the client.
    async fn container(&mut self) -> Option<Arc<Task>> {
        loop {
            let state = self.states.borrow_and_update().clone();
            let task = state.task(self.id)?;
            let mut explained = explain::task(&state, task);
            // A completed task is not lost with its node, but its logs are.
            let is_unreachable = explained.state == TaskState::Complete && !state.is_node_up(task.node);
            if is_unreachable {
                explained.reason = format!("{} cannot be reached", state.node_name(task.node));
            }
            let is_lost = is_unreachable || explained.state == TaskState::Lost;
            if task.status.phase == Phase::Stopped {
                return None;
            }
            // Includes a task whose failed first start is being retried.
            let never_started = task.status.phase == Phase::Failed
                || (task.status.failures_in_a_row > 0 && task.status.started_at.is_none());
            if is_lost || task.status.phase == Phase::Failed {
                self.tell(&explained.reason, true);
            } else if never_started && self.last_problem.is_empty() {
                // The first failures to start are only events.
                let event = || explain::last_exit(&state, task).map(|event| &event.message);
                let cause = task.setback.as_ref().map(|setback| &setback.cause).or_else(event);
                self.tell(cause.unwrap_or(&explained.reason), true);
            }
            if !is_lost && !task.status.container_id.is_empty() {
                return Some(task.clone());
            }
            if !self.query.follow {
                if !is_lost && !never_started {
                    self.tell(&format!("the task has no container yet: {}", explained.reason), false);
                }
                return None;
            }
            self.states.changed().await.ok()?;
        }
    }

    /// Waits for the task to restart or change phase. If it still shows as running, waits only briefly: its status may
    /// be stale, or Docker was unavailable.
    async fn next_start(&mut self, seen: &TaskStatus) {
        let (id, was) = (self.id, (seen.incarnation, seen.phase));
        let is_another =
            |state: &Arc<State>| state.task(id).is_none_or(|task| (task.status.incarnation, task.status.phase) != was);
        let changed = self.states.wait_for(is_another);
        if seen.phase == Phase::Running {
            let _ = timeout(2 * AGAIN, changed).await;
        } else {
            let _ = changed.await;
        }
    }

    fn tell(&mut self, problem: &str, is_failure: bool) {
        if self.last_problem == problem {
            return;
        }
        problem.clone_into(&mut self.last_problem);
        let (source, problem) = (self.source.clone(), problem.to_owned());
        let note = v1::LogLines { source, task: self.id.0, problem, failure: is_failure, ..v1::LogLines::default() };
        let _ = self.events.send(ReaderEvent::Note(note));
    }

    /// Opens the log once and reads from after the last line received.
    async fn read(&mut self, task: &Task) -> Ended {
        let mut query = v1::LogQuery { batched: true, ..self.query };
        if let Some(since) = self.position.since_unix_ms() {
            query = v1::LogQuery { tail: None, since_unix_ms: Some(since), ..query };
        }
        let mut feed = match self.board.open_log(task.node, &task.service.project, self.id.0, query).await {
            Ok(feed) => feed,
            Err(error) => {
                // A follower tries again for ever, so it has to say now why it shows nothing.
                if self.query.follow && matches!(error, OpenError::TooMany) {
                    self.tell(&error.to_string(), false);
                }
                return Ended::Cut(error.to_string());
            }
        };
        let first = timeout(BEGINS_WITHIN, feed.next()).await;
        match first {
            Err(_) if let Some(problem) = self.engine_problem() => Ended::Refused(problem),
            Err(_) => Ended::Cut(format!("the node's agent did not respond within {} s", BEGINS_WITHIN.as_secs())),
            Ok(first) => self.pass_on(first, &mut feed).await,
        }
    }

    async fn pass_on(&mut self, first: Option<Pushed>, feed: &mut Feed) -> Ended {
        let mut resumption = self.position.resumption();
        let mut next = first;
        loop {
            match next {
                None => return Ended::Cut("the connection to the node's agent was lost".to_owned()),
                Some(Pushed::Complete) => return Ended::Complete,
                Some(Pushed::Problem(why)) => return Ended::Refused(why),
                Some(Pushed::Opened { at_unix_ms }) => {
                    let opened = v1::LogLines { opened_at_unix_ms: at_unix_ms, ..self.named() };
                    self.opened = (at_unix_ms, Instant::now());
                    let _ = self.events.send(ReaderEvent::Note(opened));
                }
                Some(Pushed::Chunk(chunk)) => {
                    for mut lines in chunk.into_lines() {
                        if !lines.problem.is_empty() {
                            self.tell(&lines.problem, false);
                        }
                        resumption.retain_new(&mut lines);
                        if lines.lengths.is_empty() {
                            continue;
                        }
                        lines.lines().for_each(|line| self.position.read(line));
                        let Ok(permit) = self.permits.clone().acquire_owned().await else { return Ended::Unread };
                        let lines = v1::LogLines { source: self.source.clone(), task: self.id.0, ..lines };
                        if self.events.send(ReaderEvent::Lines(self.id.0, lines, Arc::new(permit))).is_err() {
                            return Ended::Unread;
                        }
                    }
                }
            }
            next = loop {
                match timeout(BEGINS_WITHIN, feed.next()).await {
                    Ok(next) => break next,
                    Err(_)
                        if !self.query.follow
                            && let Some(problem) = self.engine_problem() =>
                    {
                        return Ended::Refused(problem);
                    }
                    Err(_) => {}
                }
            };
        }
    }

    /// An empty batch that only identifies the container.
    pub(super) fn named(&self) -> v1::LogLines {
        v1::LogLines { source: self.source.clone(), task: self.id.0, ..v1::LogLines::default() }
    }
}
