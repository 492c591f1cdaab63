//! What nodes are told of exports, and which events the leader sends to each.

use proto_model::export::{Export, ExportStatus, Exports, Signal};
use proto_model::id::ServiceKey;
use proto_model::label;
use proto_model::revision::Wall;

use crate::model::Event;
use crate::model::export::EventProgress;
use crate::state::State;

pub const BATCH_EVENTS_MAX: usize = 500;
/// CloudWatch takes 1 MB in a request, and records of 24 hours.
pub const BATCH_BYTES_MAX: usize = 512 * 1024;
pub const BATCH_SPAN_MAX_MS: u64 = 3_600_000;

/// Nodes do not get the credentials of an export that takes only events.
pub(crate) fn for_nodes(state: &State) -> Exports {
    let wanted = state.exports().filter(|(_, export)| export.settings.signals.iter().any(|s| *s != Signal::Events));
    wanted.map(|(name, export)| (name.clone(), export.settings.clone())).collect()
}

#[derive(Debug, Default)]
pub struct EventBatch<'a> {
    /// With their numbers.
    pub events: Vec<(u64, &'a Event)>,
    /// The position once they are sent. It is also past the events that the export does not get.
    pub through: u64,
    /// How many events before `through` State has dropped. Pass it to `note_missed` once the batch is sent.
    pub missed: u64,
}

/// The next events to send. Moves `progress` past those that State no longer has, and counts them as lost.
pub fn next_events<'a>(state: &'a State, export: &Export, progress: &mut EventProgress, now: Wall) -> EventBatch<'a> {
    let mut kept = state.events_after(progress.through).peekable();
    let missed = kept.peek().map_or(0, |(number, _)| number - progress.through - 1);
    progress.through += missed;
    note_missed(&mut progress.status, export, missed, now);
    let (mut batch, mut bytes) = (EventBatch { events: Vec::new(), through: progress.through, missed: 0 }, 0);
    for (number, event) in kept {
        let is_far = batch.events.first().is_some_and(|(_, first)| event.at.0.abs_diff(first.at.0) > BATCH_SPAN_MAX_MS);
        if is_far || batch.events.len() == BATCH_EVENTS_MAX || bytes >= BATCH_BYTES_MAX {
            break;
        }
        (batch.missed, batch.through) = (batch.missed + (number - batch.through - 1), number);
        if gets(state, export, event) {
            bytes += event.subject.len() + event.message.len();
            batch.events.push((number, event));
        }
    }
    batch
}

/// For events that State dropped before they were sent.
pub fn note_missed(status: &mut ExportStatus, export: &Export, missed: u64, now: Wall) {
    if missed > 0 {
        let count = (export.project.is_none() && export.excluded.is_empty()).then_some(missed);
        note_loss(status, count, "the cluster's oldest events were dropped before they were sent", now);
    }
}

/// `count` is `None` if it is unknown how many were lost.
pub fn note_loss(status: &mut ExportStatus, count: Option<u64>, what: &str, now: Wall) {
    status.lost_records += count.unwrap_or(0);
    status.gaps += u64::from(count.is_none());
    (status.last_loss, status.last_loss_at) = (what.to_owned(), now);
}

fn gets(state: &State, export: &Export, event: &Event) -> bool {
    let Some(project) = state.project_of_event(event) else { return export.project.is_none() };
    let rest = event.subject.split_once('/').unwrap_or_default().1;
    let of_task = rest.rsplit_once('.').filter(|(_, slot)| slot.parse::<u32>().is_ok()).map(|(service, _)| service);
    let mut excluded = export.excluded.iter().filter(|key| key.project.as_str() == project);
    export.project.as_ref().is_none_or(|own| own.as_str() == project)
        && !excluded.any(|key| of_task.into_iter().chain([rest]).any(|name| is_service_or_run(state, key, name)))
}

/// Once a run is removed, only its name tells whose it was.
fn is_service_or_run(state: &State, key: &ServiceKey, name: &str) -> bool {
    let known = name.parse().ok().and_then(|service| state.service(&ServiceKey { service, ..key.clone() }));
    let original = match known.map(|service| &service.spec.container.labels) {
        Some(labels) => labels.get(label::RUN_OF).or(labels.get(label::JOB)).map(String::as_str),
        None => name.rsplit_once("-run-").map(|(original, _)| original),
    };
    [Some(name), original].contains(&Some(key.service.as_str()))
}
