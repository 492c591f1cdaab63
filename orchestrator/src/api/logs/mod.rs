//! The `Logs` call: container output pushed by agents, merged by timestamp (or unmerged, for older clients).

mod merge;
mod reader;
mod search;

use proto::convert::required;
use proto::id::{ServiceKey, Slot, TaskId};
use proto::log_lines::LogPosition;
use proto::{command, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time::{Duration, Instant, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use self::merge::{Merge, MergeStep};
use self::reader::{Reader, ReaderEvent};
use self::search::Coverage;
use super::{Api, Flow};
use crate::engine::State;
use crate::engine::model::Task;
use crate::explain;
use crate::switchboard::{Feed, OpenError, Pushed, Switchboard};

/// Tasks whose logs one request may follow.
const TASKS_MAX: usize = 100;
/// Buffered lines are flushed to the client once they reach this size.
const MESSAGE_BYTES: usize = 64 * 1024;

type Out = mpsc::Sender<Result<v1::LogChunk, Status>>;

// === impl Api ===

impl Api {
    pub(super) async fn open_logs(&self, request: v1::LogsRequest) -> Result<Flow<v1::LogChunk>, Status> {
        let (sender, receiver) = mpsc::channel(4);
        if request.targets.is_empty() && request.search.is_none() {
            self.open_as_it_comes(request, sender).await?;
        } else {
            self.open_merged(request, sender)?;
        }
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }

    /// Streams one service's logs in arrival order, for older versions of ctl.
    async fn open_as_it_comes(&self, request: v1::LogsRequest, sender: Out) -> Result<(), Status> {
        let key: ServiceKey = required("service", request.service).map_err(super::changes::invalid)?;
        let query = v1::LogQuery { batched: false, ..request.query.unwrap_or_default() };
        let tasks = self.tasks_to_read(&key, request.slot.map(Slot))?;
        for task in tasks {
            let source = format!("{}.{}", task.service, task.slot);
            let opened = self.switchboard.open_log(task.node, &task.service.project, task.id.0, query).await;
            let feed = opened.map_err(|error| match error {
                OpenError::NoSession(_) => Status::unavailable(error.to_string()),
                OpenError::TooMany => Status::resource_exhausted(error.to_string()),
            })?;
            tokio::spawn(forward(source, feed, sender.clone()));
        }
        Ok(())
    }

    fn tasks_to_read(&self, key: &ServiceKey, slot: Option<Slot>) -> Result<Vec<Arc<Task>>, Status> {
        let state = self.present();
        if state.service(key).is_none() {
            return Err(Status::not_found(format!("service `{key}` does not exist")));
        }
        let tasks: Vec<Arc<Task>> = state.tasks_of(key).filter(|t| slot.is_none_or(|s| s == t.slot)).cloned().collect();
        match tasks.len() {
            0 => Err(Status::failed_precondition(format!(
                "`{key}` has no task yet; run `{}` to see what the service is waiting for",
                command!("ctl why {}", key)
            ))),
            n if n > TASKS_MAX => {
                Err(Status::invalid_argument(format!("`{key}` has {n} tasks; specify one replica, such as {key}.1")))
            }
            _ => Ok(tasks),
        }
    }

    fn open_merged(&self, request: v1::LogsRequest, sender: Out) -> Result<(), Status> {
        let query = request.query.unwrap_or_default();
        let search = search::action(&self.present(), &request)?;
        let targets = request.targets.into_iter().map(Target::of).collect::<Result<Vec<_>, _>>()?;
        let positions = request.positions.iter().map(|p| (TaskId(p.task), LogPosition::of_wire(p))).collect();
        if search.is_none() || query.follow {
            check_count(wanted(&self.present(), &targets).count())?;
        }
        let (events, arriving) = mpsc::unbounded_channel();
        let reading = Reading {
            resumes: !request.positions.is_empty(),
            targets,
            query,
            positions: Arc::new(positions),
            coverage: None,
            searches: Vec::new(),
            board: self.switchboard.clone(),
            states: self.state.clone(),
            stop: self.stop.clone(),
            readers: BTreeMap::new(),
            merge: Merge::new(query.follow),
            events,
            begun: Instant::now(),
            answer: sender,
            waiting: Vec::new(),
            waiting_bytes: 0,
        };
        tokio::spawn(reading.run(search, arriving));
        Ok(())
    }
}

async fn forward(source: String, mut feed: Feed, sender: Out) {
    loop {
        let next = tokio::select! {
            next = feed.next() => next,
            // A quiet container would keep its place among the node's log streams.
            () = sender.closed() => return,
        };
        let message = match next {
            Some(Pushed::Opened { .. }) => continue,
            Some(Pushed::Complete) => return,
            Some(Pushed::Chunk(chunk)) => Ok(v1::LogChunk { source: source.clone(), ..chunk }),
            Some(Pushed::Problem(problem)) => Err(Status::unavailable(format!("{source}: {problem}"))),
            None => Err(Status::unavailable(format!("{source}: the connection to the node's agent was lost"))),
        };
        let is_last = message.is_err();
        if sender.send(message).await.is_err() || is_last {
            return;
        }
    }
}

/// What is to be read: all of a project, a service, or a slot.
#[derive(Debug)]
struct Target {
    project: String,
    service: String,
    slot: Option<Slot>,
}

// === impl Target ===

impl Target {
    fn of(wire: v1::LogTarget) -> Result<Target, Status> {
        if wire.project.is_empty() || (wire.service.is_empty() && wire.slot.is_some()) {
            return Err(super::refusal::wrong_field(
                "targets",
                "each entry must include `project`, and an entry with `slot` must also include `service`",
                "",
            ));
        }
        Ok(Target { project: wire.project, service: wire.service, slot: wire.slot.map(Slot) })
    }

    fn is_of(&self, key: &ServiceKey) -> bool {
        key.project.as_str() == self.project && (self.service.is_empty() || key.service.as_str() == self.service)
    }
}

/// The tasks that match any of the targets, in creation order.
fn wanted<'a>(state: &'a State, targets: &'a [Target]) -> impl Iterator<Item = &'a Arc<Task>> {
    let is_meant = |t: &Target, task: &Task| t.is_of(&task.service) && t.slot.is_none_or(|slot| slot == task.slot);
    state.tasks().filter(move |task| targets.iter().any(|target| is_meant(target, task)))
}

/// State of one `Logs` stream that merges several tasks' output.
struct Reading {
    targets: Vec<Target>,
    query: v1::LogQuery,
    /// The client's resume position per task. Tasks missing here were created after its previous request.
    positions: Arc<BTreeMap<TaskId, LogPosition>>,
    /// Set if the nodes search.
    coverage: Option<Coverage>,
    searches: Vec<AbortOnDropHandle<()>>,
    resumes: bool,
    board: Switchboard,
    states: watch::Receiver<Arc<State>>,
    stop: CancellationToken,
    readers: BTreeMap<TaskId, AbortOnDropHandle<()>>,
    merge: Merge<Arc<OwnedSemaphorePermit>>,
    events: mpsc::UnboundedSender<ReaderEvent>,
    begun: Instant,
    answer: Out,
    /// Lines buffered for the next message.
    waiting: Vec<v1::LogLines>,
    waiting_bytes: usize,
}

// === impl Reading ===

impl Reading {
    async fn run(mut self, search: Option<v1::SearchLogsAction>, mut arriving: mpsc::UnboundedReceiver<ReaderEvent>) {
        let ended = self.read(search, &mut arriving).await;
        let last = match ended {
            Ok(()) => Ok(v1::LogChunk { complete: true, ..v1::LogChunk::default() }),
            Err(status) => Err(status),
        };
        // The client may have disconnected.
        let _ = self.answer.send(last).await;
    }

    /// Starts the nodes' searches, and tells the client what they cover.
    async fn begin_search(&mut self, action: v1::SearchLogsAction) -> Result<(), Status> {
        let (mut coverage, searches) = tokio::select! {
            begun = search::begin(&self.board, &self.states, &action) => begun,
            () = self.stop.cancelled() => return Err(going_down()),
            () = self.answer.closed() => return Err(disconnected()),
        };
        let state = self.states.borrow().clone();
        check_count(wanted(&state, &self.targets).filter(|task| !coverage.tasks.contains_key(&task.id)).count())?;
        for (index, search) in searches.into_iter().enumerate() {
            let run = search.run(self.merge.begin_search(index), self.positions.clone(), self.events.clone());
            self.searches.push(AbortOnDropHandle::new(tokio::spawn(run)));
        }
        let lines = std::mem::take(&mut coverage.notes);
        let first = v1::LogChunk { lines, search: Some(coverage.summary), ..v1::LogChunk::default() };
        self.coverage = Some(coverage);
        self.answer.send(Ok(first)).await.map_err(|_| disconnected())
    }

    /// Whether the nodes' logs answer the request, so that no service or container needs to exist.
    fn has_history(&self) -> bool {
        !self.query.follow && self.coverage.as_ref().is_some_and(|coverage| coverage.summary.known)
    }

    async fn read(
        &mut self,
        search: Option<v1::SearchLogsAction>,
        arriving: &mut mpsc::UnboundedReceiver<ReaderEvent>,
    ) -> Result<(), Status> {
        if let Some(action) = search {
            self.begin_search(action).await?;
        }
        self.open_new(!self.resumes)?;
        if !self.has_history() {
            self.tell_services_without_tasks();
        }
        loop {
            if self.stop.is_cancelled() {
                return Err(going_down());
            }
            while let Ok(event) = arriving.try_recv() {
                self.take_in(event)?;
            }
            let until = match self.merge.next(self.now_ms()) {
                MergeStep::Lines(lines) => {
                    self.put(lines);
                    if self.waiting_bytes >= MESSAGE_BYTES {
                        self.send().await?;
                    }
                    continue;
                }
                MergeStep::Over if !self.query.follow => return self.send().await,
                MergeStep::Over => None,
                MergeStep::Wait(until) => until.map(|ms| self.begun + Duration::from_millis(ms)),
            };
            self.send().await?;
            tokio::select! {
                Some(event) = arriving.recv() => self.take_in(event)?,
                changed = self.states.changed(), if self.query.follow => {
                    changed.map_err(|_| going_down())?;
                    self.open_new(false)?;
                }
                () = sleep_until(until.unwrap_or(self.begun)), if until.is_some() => {}
                () = self.stop.cancelled() => return Err(going_down()),
                () = self.answer.closed() => return Err(disconnected()),
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Starts a reader for each task that has none. Tasks created after the request are read from the beginning.
    fn open_new(&mut self, is_first: bool) -> Result<(), Status> {
        let now_ms = self.now_ms();
        let state = self.states.borrow_and_update().clone();
        self.readers.retain(|id, reader| !reader.is_finished() || state.task(*id).is_some());
        let is_there = |t: &Target| state.services().any(|service| t.is_of(&service.key));
        if !self.targets.iter().any(is_there) && !self.has_history() {
            let names: Vec<String> = self.targets.iter().map(ToString::to_string).collect();
            return Err(Status::not_found(format!("no deployed service matches {}", names.join(", "))));
        }
        for task in wanted(&state, &self.targets) {
            // A prepared replacement task has no output until it is started.
            if self.readers.contains_key(&task.id) || (!self.query.follow && task.is_prepared_only()) {
                continue;
            }
            let position = self.positions.get(&task.id).copied();
            let query = if is_first || position.is_some() {
                self.query
            } else {
                v1::LogQuery { follow: self.query.follow, ..v1::LogQuery::default() }
            };
            let (sources, events) = ((self.board.clone(), self.states.clone()), self.events.clone());
            let mut position = position.unwrap_or_default();
            let searched_until = self.coverage.as_ref().and_then(|coverage| coverage.tasks.get(&task.id).copied());
            if let Some(at_unix_ms) = searched_until {
                position.skip_to(at_unix_ms);
            }
            let reader = Reader::new(task, query, position, sources, events);
            self.waiting.push(reader.named());
            self.merge.begin(task.id.0, now_ms);
            let is_searched = searched_until.is_some() && !query.follow;
            let running = if is_searched { tokio::spawn(reader.report()) } else { tokio::spawn(reader.run()) };
            self.readers.insert(task.id, AbortOnDropHandle::new(running));
        }
        Ok(())
    }

    /// Tells the client about services that have no task yet, because they wait for a dependency or a node.
    fn tell_services_without_tasks(&mut self) {
        let state = self.states.borrow().clone();
        for service in state.services().filter(|s| self.targets.iter().any(|t| t.is_of(&s.key))) {
            if state.tasks_of(&service.key).next().is_none() {
                let explained = explain::service(&state, service);
                let why = if explained.reason.is_empty() { String::new() } else { format!(": {}", explained.reason) };
                let hint = if service.is_asleep() {
                    "; use `--previous` to see the logs from before the service was scaled to zero"
                } else {
                    ""
                };
                let (source, problem) = (service.key.to_string(), format!("the service has no container{why}{hint}"));
                // Only a failure if no other requested service has tasks either.
                let is_failure = self.readers.is_empty();
                self.waiting.push(v1::LogLines { source, problem, failure: is_failure, ..v1::LogLines::default() });
            }
        }
    }

    fn take_in(&mut self, event: ReaderEvent) -> Result<(), Status> {
        let now_ms = self.now_ms();
        match event {
            ReaderEvent::Lines(feed, lines, permit) => self.merge.push(feed, lines, permit, now_ms),
            ReaderEvent::Note(note) => self.waiting.push(note),
            ReaderEvent::Over(task) => self.merge.end(task),
            ReaderEvent::Cut(why) => return Err(Status::unavailable(why)),
        }
        Ok(())
    }

    fn put(&mut self, lines: v1::LogLines) {
        // Each batch repeats the source name, so count that too.
        self.waiting_bytes += lines.data.len() + lines.source.len() + 16 * lines.lengths.len();
        self.waiting.push(lines);
    }

    async fn send(&mut self) -> Result<(), Status> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        self.waiting_bytes = 0;
        let chunk = v1::LogChunk { lines: std::mem::take(&mut self.waiting), ..v1::LogChunk::default() };
        self.answer.send(Ok(chunk)).await.map_err(|_| disconnected())
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.service.as_str() {
            "" => write!(f, "project `{}`", self.project),
            service => write!(f, "service `{}/{service}`", self.project),
        }
    }
}

fn going_down() -> Status {
    Status::unavailable("this server is shutting down; try another server")
}

fn disconnected() -> Status {
    Status::cancelled("the client disconnected")
}

/// Each container that is read through Docker takes a connection.
fn check_count(count: usize) -> Result<(), Status> {
    if count <= TASKS_MAX {
        return Ok(());
    }
    let message =
        format!("{count} containers match, but the limit is {TASKS_MAX}; specify individual services or replicas");
    Err(Status::invalid_argument(message))
}
