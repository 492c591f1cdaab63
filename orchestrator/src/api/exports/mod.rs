//! The gRPC service `Exports`.

mod request;

use std::time::Duration;

use futures_util::future::join_all;
use proto::chain::shorten;
use proto::command;
use proto::convert::numbers;
use proto::export::Signal;
use proto::limits::ECHO_MAX_BYTES;
use proto::v1;
use proto::v1::exports_server::Exports;
use proto_otlp::{Client, Outcome};
use tonic::{Request, Response, Status};

use super::changes::changed;
use super::{Answer, Api};
use crate::access::admit_change;
use crate::engine::model::export::{ExportChange, StoredExport};
use crate::engine::model::{Event, EventKind};
use crate::engine::{Command, State};
use crate::event_export;
use crate::explain::export::health;
use request::NewExport;

/// Shorter than ctl's deadline for a change.
const CHECK_WITHIN: Duration = Duration::from_secs(8);

#[tonic::async_trait]
impl Exports for Api {
    async fn get_exports(&self, request: Request<v1::GetExportsRequest>) -> Answer<v1::GetExportsResponse> {
        let (call, request) = admit_change(request)?;
        let projects = call.projects(&request.project);
        let state = self.fresh_state().await?;
        let mut exports = summaries(&state);
        exports.retain(|export| projects.has(&export.project));
        Ok(Response::new(v1::GetExportsResponse { exports, revision: state.revision().0 }))
    }

    async fn put_export(&self, request: Request<v1::PutExportRequest>) -> Answer<v1::ExportSummary> {
        let (call, request) = admit_change(request)?;
        let mut new = NewExport::of(&request)?;
        let v1::PutExportRequest { request: id, name, replace, skip_check, .. } = request;
        // A name that exists is refused below, unless the request is a repeated one.
        if !skip_check && (replace || self.present().export(&name).is_none()) {
            Box::pin(self.check_receiver(&name, &new)).await?;
        }
        new.settings.receiver = self.seal(&call, new.blob).await?;
        let change = Box::new(ExportChange::Put { settings: new.settings, origin: new.origin, replace });
        self.change(&call, id, Command::ChangeExport { name: name.clone(), change }).await?;
        let state = self.fresh_state().await?;
        let stored = state.export(&name).ok_or_else(|| {
            Status::not_found(
                "the export was added, but was then removed by another request; add the export again if you need it",
            )
        })?;
        Ok(Response::new(summary(&state, &name, stored)))
    }

    async fn remove_export(&self, request: Request<v1::RemoveExportRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let (name, change) = (shorten(&request.name, ECHO_MAX_BYTES), Box::new(ExportChange::Remove));
        changed(&self.change(&call, request.request, Command::ChangeExport { name, change }).await?).map(Response::new)
    }
}

impl Api {
    /// Sends a test event to the path of logs, and an empty request to the others.
    async fn check_receiver(&self, name: &str, new: &NewExport) -> Result<(), Status> {
        let state = self.present();
        let test = Event {
            revision: state.revision(),
            at: self.clock.wall(),
            subject: new.settings.project.as_ref().map_or("cluster".to_owned(), ToString::to_string),
            kind: EventKind::ExportTested,
            message: format!("this is a test of export {name}"),
            project: new.settings.project.clone(),
        };
        let test = event_export::request(&state, &[(0, &test)]);
        let path_of = |signal: &Signal| if *signal == Signal::Events { Signal::Logs } else { *signal };
        let mut paths = Vec::from_iter(new.settings.signals.iter().map(path_of));
        paths.dedup();
        let checks =
            paths.iter().map(|path| check(new.client.clone(), *path, if *path == Signal::Logs { &test } else { &[] }));
        let failed: Vec<(Signal, String)> = join_all(Vec::from_iter(checks)).await.into_iter().flatten().collect();
        let Some((signal, problem)) = failed.first() else { return Ok(()) };
        let taken =
            new.settings.signals.iter().filter(|signal| failed.iter().all(|(path, _)| *path != path_of(signal)));
        let advice = match Vec::from_iter(taken.map(|signal| signal.name())).join(",") {
            none if none.is_empty() => "To add the export anyway, use --no-check".to_owned(),
            taken => {
                format!("To send only the signals that the receiver accepts, use {}", command!("--signals {}", taken))
            }
        };
        let (signal, origin) = (signal.name(), &new.origin);
        Err(Status::failed_precondition(format!(
            "the leader cannot send to the /v1/{signal} endpoint of the receiver at {origin}: {problem}. {advice}"
        )))
    }
}

async fn check(mut client: Client, signal: Signal, body: &[u8]) -> Option<(Signal, String)> {
    let problem = match tokio::time::timeout(CHECK_WITHIN, client.send(signal, body)).await {
        Ok(Outcome::Accepted { .. }) => return None,
        // A receiver may refuse a request for being empty.
        Ok(Outcome::Rejected { .. }) if body.is_empty() => return None,
        Ok(Outcome::Rejected { problem } | Outcome::Retry { problem, .. }) => problem,
        Err(_) => format!("the receiver did not respond within {} s", CHECK_WITHIN.as_secs()),
    };
    Some((signal, problem))
}

pub(super) fn summaries(state: &State) -> Vec<v1::ExportSummary> {
    state.exports().map(|(name, export)| summary(state, name, export)).collect()
}

fn summary(state: &State, name: &str, export: &StoredExport) -> v1::ExportSummary {
    let (settings, health) = (&export.settings, health(state, name, export));
    let (last_loss_at, last_loss) = health.last_loss.unwrap_or_default();
    v1::ExportSummary {
        name: name.to_owned(),
        receiver: export.origin.clone(),
        project: settings.project.as_ref().map(ToString::to_string).unwrap_or_default(),
        signals: numbers(&settings.signals),
        excluded: settings.excluded.iter().map(Into::into).collect(),
        sample_ppm: settings.sample_ppm,
        multiline: settings.multiline,
        created_at_unix_ms: settings.since.0,
        problems: health.problems,
        lost_records: health.lost_records,
        gaps: health.gaps,
        last_loss,
        last_loss_at_unix_ms: last_loss_at.0,
    }
}
