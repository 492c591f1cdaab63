//! Sends the cluster's events to each export while this server leads. `engine/projection/exports` says which.
//!
//! Delivery is in order and at least once: the position is committed after the receiver's answer, so the next leader may
//! repeat one batch. `log.record.uid` is the same both times. A receiver that is down delays no other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::export::{Export, Receiver, Signal};
use proto_otlp::logs::{LogRecord, LogsRequest, ResourceLogs, SEVERITY_INFO};
use proto_otlp::{Backoff, Client, KeyValue, Message, Outcome};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::engine::model::Event;
use crate::engine::model::export::{ExportChange, StoredExport};
use crate::engine::projection::exports::{next_events, note_loss, note_missed};
use crate::engine::{Command, State};
use crate::leading;
use crate::pki::sealer::Sealer;
use crate::raft::{Clock, RaftHandle};

/// Each batch costs an entry in the log.
const BATCH_EVERY: Duration = Duration::from_secs(1);
/// The position is also committed after this many events that the export does not get.
const SKIPPED_MAX: u64 = 1_000;

#[derive(Debug, Clone)]
pub struct EventExporter {
    pub raft: RaftHandle,
    pub sealer: Arc<Sealer>,
    pub clock: Arc<dyn Clock>,
}

impl EventExporter {
    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || self.lead()).await;
    }

    async fn lead(&self) {
        let (mut states, mut senders) = (self.raft.state(), BTreeMap::new());
        states.mark_changed();
        while states.changed().await.is_ok() {
            let (state, mut before) = (states.borrow_and_update(), std::mem::take(&mut senders));
            for (name, export) in
                state.exports().filter(|(_, export)| export.settings.signals.contains(&Signal::Events))
            {
                let start =
                    || AbortOnDropHandle::new(tokio::spawn(self.clone().deliver(name.clone(), Arc::clone(export))));
                // The digest is salted, so every replacement changes it.
                let key = &export.settings.receiver;
                senders.insert(key.clone(), before.remove(key).unwrap_or_else(start));
            }
        }
    }

    async fn deliver(self, name: String, export: Arc<StoredExport>) {
        let (mut states, mut backoff, mut client) = (self.raft.state(), Backoff::default(), None);
        let (mut progress, mut committed) = (export.events.clone(), export.events.clone());
        loop {
            let (state, now) = (states.borrow().clone(), self.clock.wall());
            let batch = next_events(&state, &export.settings, &mut progress, now);
            let outcome = Box::pin(self.send(&mut client, &state, &export.settings, &batch.events)).await;
            let (count, through, missed) = (batch.events.len() as u64, batch.through, batch.missed);
            let mut pause = if through < state.events_made() { Duration::ZERO } else { BATCH_EVERY };
            drop(state);
            let mut is_due = false;
            if let Outcome::Retry { problem, after } = outcome {
                (progress.status.problem, pause) = (problem, backoff.after_failure(after));
            } else {
                if let Some((lost, why)) = rejected(outcome, count) {
                    note_loss(&mut progress.status, Some(lost), &format!("events were rejected: {why}"), now);
                }
                note_missed(&mut progress.status, &export.settings, missed, now);
                (progress.through, progress.status.problem) = (through, String::new());
                is_due = count > 0 || through >= committed.through + SKIPPED_MAX;
                backoff.reset();
            }
            if is_due || progress.status != committed.status {
                let change = Box::new(ExportChange::Progress(progress.clone()));
                let command = Command::ChangeExport { name: name.clone(), change };
                while leading::commit(&self.raft, command.clone()).await.is_err() {
                    sleep(BATCH_EVERY).await;
                }
                committed = progress.clone();
            }
            sleep(pause).await;
            if states.wait_for(|state| state.events_made() > progress.through).await.is_err() {
                return;
            }
        }
    }

    async fn send(
        &self,
        kept: &mut Option<Client>,
        state: &State,
        export: &Export,
        events: &[(u64, &Event)],
    ) -> Outcome {
        if events.is_empty() {
            return Outcome::Accepted { rejected: 0, reason: String::new() };
        }
        match kept.take().map_or_else(|| self.client(state, export), Ok) {
            Ok(client) => kept.insert(client).send(Signal::Events, &request(state, events)).await,
            Err(problem) => Outcome::Retry { problem, after: None },
        }
    }

    fn client(&self, state: &State, export: &Export) -> Result<Client, String> {
        let lost = "the stored URL of the export is missing; set the export up again with `ctl export add NAME URL \
             --replace`";
        let json = self.sealer.unseal(state.blob(&export.receiver).ok_or(lost)?).map_err(|error| error.to_string())?;
        Client::new(&serde_json::from_slice::<Receiver>(&json).map_err(|_| lost)?)
    }
}

/// How many of the events that were sent are lost, and why.
fn rejected(outcome: Outcome, sent: u64) -> Option<(u64, String)> {
    match outcome {
        Outcome::Accepted { rejected: 0, .. } | Outcome::Retry { .. } => None,
        Outcome::Accepted { rejected, reason } => Some((rejected.min(sent), reason)),
        Outcome::Rejected { problem } => Some((sent, problem)),
    }
}

/// The body of a request with these numbered events.
pub fn request(state: &State, events: &[(u64, &Event)]) -> Vec<u8> {
    let cluster = state.cluster().map(|id| id.to_string()).unwrap_or_default();
    let record = |(number, event): &(u64, &Event)| {
        let attributes = vec![
            KeyValue::text("event.name", event.kind.to_string()),
            KeyValue::text("wherry.subject", &event.subject),
            // Numbers repeat after a restore from a backup, and times do not.
            KeyValue::text("log.record.uid", format!("{cluster}-{}-{number}", event.at.0)),
        ];
        let record = LogRecord::new(
            event.at.0.saturating_mul(1_000_000),
            format!("{} {} {}", event.subject, event.kind, event.message).trim_end(),
            attributes,
        );
        LogRecord { event_name: event.kind.to_string(), severity_number: SEVERITY_INFO, ..record }
    };
    let of_project = |run: &[(u64, &Event)]| {
        let own = [KeyValue::text("service.name", "wherry"), KeyValue::text("service.instance.id", &cluster)];
        let project = state.project_of_event(run[0].1).map(|name| KeyValue::text("service.namespace", name));
        ResourceLogs::new(own.into_iter().chain(project).collect(), run.iter().map(record).collect())
    };
    let runs = events.chunk_by(|(_, one), (_, next)| state.project_of_event(one) == state.project_of_event(next));
    LogsRequest { resources: runs.map(of_project).collect() }.encode_to_vec()
}
