//! The `WatchEvents` stream: cluster events in order, starting after any event number.
//!
//! Reads the events in State at the client's pace. No event is sent twice; evicted ones are counted as missed.

use proto::revision::Revision;
use proto::v1;
use std::collections::BTreeMap;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use super::{Api, Flow};
use crate::access::{CallContext, ProjectSet};
use crate::engine::State;
use crate::engine::model::Event;

/// Events in one message at most.
const BATCH_MAX: usize = 500;
/// After this many filtered-out events, an empty batch tells the client the current position.
const PROGRESS_EVERY: u64 = 1_000;

// === impl Api ===

impl Api {
    pub(super) fn open_events(
        &self,
        call: &CallContext,
        request: v1::WatchEventsRequest,
    ) -> Result<Flow<v1::EventBatch>, Status> {
        super::refusal::check_project_filter(&request.project)?;
        let state = self.present();
        let filter = Filter { subject: request.subject.clone(), ..Filter::of(&state, call, &request.project) };
        if let Some(after) = request.after.filter(|after| *after > state.events_made()) {
            let message =
                format!("event {after} does not exist; this cluster's latest event is {}", state.events_made());
            return Err(Status::new(Code::OutOfRange, message));
        }
        let reader =
            EventCursor { filter, last_sent: request.after, looked_until: 0, began_with: state.events_made(), request };
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(reader.follow(self.clone(), sender));
        Ok(Box::pin(ReceiverStream::new(receiver)))
    }
}

/// The events that a call gets.
pub(super) struct Filter {
    projects: ProjectSet,
    /// For a restricted caller, up to which revision each name belonged to deleted projects when the call began. So a
    /// watch sees its own project's deletion to the end.
    hidden_until: BTreeMap<String, Revision>,
    subject: String,
}

// === impl Filter ===

impl Filter {
    pub(super) fn of(state: &State, call: &CallContext, project: &str) -> Filter {
        let hidden_until = if call.is_restricted() { state.ends_of_predecessors(0) } else { BTreeMap::new() };
        Filter { projects: call.projects(project), hidden_until, subject: String::new() }
    }

    /// For a snapshot, newest first.
    pub(super) fn newest(&self, state: &State, count: u32) -> Vec<v1::Event> {
        let wanted = state.events_after(0).rev().filter(|(_, event)| self.wants(state, event));
        let newest = Vec::from_iter(wanted.take(count as usize));
        let ends = newest.last().map(|(oldest, _)| state.ends_of_predecessors(oldest - 1)).unwrap_or_default();
        newest.into_iter().map(|(number, event)| view(state, &ends, number, event)).collect()
    }

    fn wants(&self, state: &State, event: &Event) -> bool {
        let project = state.project_of_event(event).unwrap_or_default();
        self.projects.has(project)
            && self.hidden_until.get(project).is_none_or(|end| event.revision > *end)
            && (self.subject.is_empty() || about(&event.subject, &self.subject))
    }
}

/// Whether `subject` is the object `name` or a child of it. `name` may omit the project prefix.
fn about(subject: &str, name: &str) -> bool {
    is_part(subject, name) || subject.split_once('/').is_some_and(|(_, service)| is_part(service, name))
}

fn is_part(subject: &str, name: &str) -> bool {
    subject.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '.']))
}

struct EventCursor {
    request: v1::WatchEventsRequest,
    filter: Filter,
    /// Number of the last event examined; `None` starts at the oldest retained event.
    last_sent: Option<u64>,
    /// The position last reported to the client.
    looked_until: u64,
    /// The total event count when the stream was opened.
    began_with: u64,
}

// === impl EventCursor ===

impl EventCursor {
    async fn follow(mut self, api: Api, sender: mpsc::Sender<Result<v1::EventBatch, Status>>) {
        let mut states = api.state.clone();
        let mut skip = None;
        loop {
            // Re-read State for each batch, so that nothing queues up for a slow client.
            let state = states.borrow_and_update().clone();
            let skipped = *skip.get_or_insert_with(|| self.to_skip(&state));
            let (mut batch, is_last) = self.batch(&state, skipped);
            batch.at_unix_ms = api.clock.wall().max(state.wall()).0;
            batch.revision = state.revision().0;
            let is_over = is_last && self.request.once;
            let is_news = !batch.events.is_empty() || batch.missed > 0 || is_over;
            if is_news || batch.last >= self.looked_until + PROGRESS_EVERY {
                self.looked_until = batch.last;
                if sender.send(Ok(batch)).await.is_err() {
                    return;
                }
            }
            if is_over {
                return;
            }
            if !is_last {
                continue;
            }
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                () = sender.closed() => return,
            }
        }
    }

    /// How many matching events to skip so that only the last `tail` remain.
    fn to_skip(&self, state: &State) -> usize {
        let Some(tail) = self.request.tail else { return 0 };
        let kept = state.events_after(self.last_sent.unwrap_or(0));
        let wanted =
            kept.filter(|(number, event)| *number <= self.began_with && self.is_wanted(state, *number, event)).count();
        wanted.saturating_sub(usize::try_from(tail).unwrap_or(usize::MAX))
    }

    fn is_wanted(&self, state: &State, number: u64, event: &Event) -> bool {
        let is_recent = number > self.began_with || event.at.0 >= self.request.since_unix_ms;
        is_recent && self.filter.wants(state, event)
    }

    /// Returns the next batch and whether it reaches the newest event. The first batch omits `skip` matching events.
    fn batch(&mut self, state: &State, skip: usize) -> (v1::EventBatch, bool) {
        let mut batch = v1::EventBatch::default();
        let mut skip = if self.last_sent == self.request.after { skip } else { 0 };
        let mut last = self.last_sent.unwrap_or(0);
        let ends = state.ends_of_predecessors(last);
        for (number, event) in state.events_after(last) {
            if batch.events.len() >= BATCH_MAX {
                self.last_sent = Some(last);
                return (v1::EventBatch { last, ..batch }, false);
            }
            // A client that gave no start position has missed nothing that was dropped before it came.
            if self.request.after.is_some() || number > self.began_with {
                batch.missed += number - last - 1;
            }
            last = number;
            if !self.is_wanted(state, number, event) {
                continue;
            }
            if skip > 0 {
                skip -= 1;
                continue;
            }
            batch.events.push(view(state, &ends, number, event));
        }
        self.last_sent = Some(last);
        (v1::EventBatch { last, ..batch }, true)
    }
}

/// A deleted project's event says so once another project has that name.
fn view(state: &State, ends: &BTreeMap<String, Revision>, number: u64, event: &Event) -> v1::Event {
    let project = state.project_of_event(event).unwrap_or_default();
    let is_of_predecessor = ends.get(project).is_some_and(|end| event.revision <= *end)
        && project.parse().is_ok_and(|name| state.project(&name).is_some());
    let mark = if is_of_predecessor { "(deleted project) " } else { "" };
    v1::Event {
        revision: event.revision.0,
        at_unix_ms: event.at.0,
        subject: event.subject.clone(),
        kind: event.kind.to_string(),
        message: format!("{mark}{}", event.message).trim_end().to_owned(),
        number,
        project: project.to_owned(),
    }
}
