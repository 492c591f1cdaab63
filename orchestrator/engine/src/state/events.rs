//! The events that State keeps, and which project each belongs to.

use proto_model::compat::causes::is_preemption;
use proto_model::limits::EVENTS_KEPT;
use std::sync::Arc;

use super::State;
use super::history::{Eviction, History, Record};
use crate::model::{Event, EventKind, EventSubject};
use proto_model::compat::versions::POOLS;

/// Before `POOLS`: the cluster's own events whose subjects have a slash, besides the kinds `server-*`.
const OF_CLUSTER: [EventKind; 4] =
    [EventKind::AlertUndelivered, EventKind::Enrolled, EventKind::Revoked, EventKind::StateMismatch];

impl Record for Event {
    fn holder(&self) -> &str {
        self.project.as_ref().map_or("", |project| project.as_str())
    }
}

impl State {
    /// Events, oldest first.
    pub fn events(&self) -> impl DoubleEndedIterator<Item = &Arc<Event>> {
        self.events.after(0).map(|(_, event)| event)
    }

    /// How many events there have ever been: the number of the newest. They are numbered from 1.
    pub fn events_made(&self) -> u64 {
        self.events_made
    }

    /// The events after a number, oldest first, with their numbers. A number is missing if its event was dropped; the
    /// newest never is.
    pub fn events_after(&self, number: u64) -> impl DoubleEndedIterator<Item = (u64, &Arc<Event>)> {
        self.events.after(number)
    }

    pub(crate) fn record(&mut self, subject: impl Into<EventSubject>, kind: EventKind, message: String) {
        self.record_event(subject.into(), kind, message);
    }

    fn record_event(
        &mut self,
        EventSubject { name: subject, project }: EventSubject,
        kind: EventKind,
        message: String,
    ) {
        if self.is_routine_of_run(&subject, &kind) {
            return;
        }
        let project = project.filter(|_| self.version >= POOLS);
        let event = Event { revision: self.revision, at: self.wall, subject, kind, message, project };
        self.events_made += 1;
        self.events.push(self.events_made, event, EVENTS_KEPT, self.eviction());
    }

    /// How the events and the audit make room.
    pub(crate) fn eviction(&self) -> Eviction {
        if self.version >= POOLS { Eviction::ByShare } else { Eviction::Oldest }
    }

    /// Also if the project has been deleted since.
    pub fn project_of_event<'a>(&self, event: &'a Event) -> Option<&'a str> {
        if self.version >= POOLS {
            event.project.as_ref().map(|project| project.as_str())
        } else {
            self.infer_project(event)
        }
    }

    /// For the raise to `POOLS`. A preemption used to name the other project's service, which is taken out.
    pub(crate) fn give_events_their_projects(&mut self) {
        let migrated = |(number, event): (u64, &Arc<Event>)| {
            let project = self.infer_project(event).and_then(|name| name.parse().ok());
            let mut event = Event { project, ..(**event).clone() };
            if event.kind == EventKind::TaskStopping && is_preemption(&event.message) {
                "the task makes room for a project with a higher priority".clone_into(&mut event.message);
            }
            (number, Arc::new(event))
        };
        self.events = self.events.after(0).map(migrated).collect();
    }

    /// An older event's subject alone does not tell: a project may be named like a host, or `gateway`. This goes by
    /// the stored word, so that it also holds for kinds that this version does not know.
    fn infer_project<'a>(&self, event: &'a Event) -> Option<&'a str> {
        let (subject, kind) = (event.subject.as_str(), event.kind.to_string());
        if let Some((start, _)) = subject.split_once('/') {
            // The subject of a host path is `PROJECT:/PATH`.
            let project = start.strip_suffix(':').unwrap_or(start);
            return (!kind.starts_with("server-") && !OF_CLUSTER.contains(&event.kind)).then_some(project);
        }
        let is_project =
            || self.projects().any(|project| project.name.as_str() == subject) && !self.is_cluster_subject(subject);
        (kind.starts_with("project-") || kind.starts_with("volume-") || kind.starts_with("alert-") && is_project())
            .then_some(subject)
    }

    /// Whether an alert with this subject may be about something other than a project.
    pub fn is_cluster_subject(&self, subject: &str) -> bool {
        self.nodes().any(|node| node.info.hostname == subject)
            || self.servers().any(|server| self.server_name(server) == subject)
            || self.gateway().certificates.contains_key(subject)
            || self.backup_target(subject).is_some()
            || self.export(subject).is_some()
    }
}

/// The stored form: the events, and their numbers unless those count up to `made` without a gap.
pub(super) fn to_stored(events: &History<Event>, made: u64) -> (Vec<Arc<Event>>, Vec<u64>) {
    let (numbers, list): (Vec<u64>, Vec<_>) = events.after(0).map(|(number, event)| (number, event.clone())).unzip();
    let has_gaps = numbers.first().is_some_and(|first| first + list.len() as u64 != made + 1);
    (list, if has_gaps { numbers } else { Vec::new() })
}

pub(super) fn from_stored(list: Vec<Arc<Event>>, numbers: Vec<u64>, made: u64) -> History<Event> {
    let first = made.saturating_sub(list.len() as u64).saturating_add(1);
    let number = |index: usize| numbers.get(index).copied().unwrap_or(first.saturating_add(index as u64));
    list.into_iter().enumerate().map(|(index, event)| (number(index), event)).collect()
}
