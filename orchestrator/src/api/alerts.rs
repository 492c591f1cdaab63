//! The gRPC service `Alerts`: what is wrong now, channels and silences.

use std::sync::Arc;

use proto::compat::versions::INCIDENTS;
use proto::convert::parsed;
use proto::id::ProjectName;
use proto::states::{AlertState, ChannelType};
use proto::v1;
use proto::v1::alerts_server::Alerts;
use tonic::{Request, Response, Status};

use super::changes::{changed, invalid};
use super::refusal::{NAME_MAX_BYTES, check_name, check_project_filter, wrong_field};
use super::{Answer, Api, incidents};
use crate::access::{ProjectSet, admit, admit_change};
use crate::alerts::{Alerting, Receiver};
use crate::engine::model::{Alert, AlertChange, AlertChannel};
use crate::engine::{Command, State};
use crate::explain::alert_log;
use crate::explain::alerts::{conditions, is_ending, is_listed, state_of};
use crate::pki::salt::salted;

const SILENCE_MAX_MS: u64 = 366 * 86_400_000;

#[tonic::async_trait]
impl Alerts for Api {
    async fn get_alerts(&self, request: Request<v1::GetAlertsRequest>) -> Answer<v1::GetAlertsResponse> {
        let (call, request) = admit_change(request)?;
        let project = project(&request.project)?;
        let projects = call.projects(&request.project);
        let (state, now) = (self.fresh_state().await?, self.clock.wall());
        let is_own = |subject: &str| project_of(subject).is_empty() || projects.has(project_of(subject));
        let silences = state.alerts().silences.iter().filter(|(subject, until)| **until > now && is_own(subject));
        Ok(Response::new(v1::GetAlertsResponse {
            alerts: self.alerts(&state, &projects, Some(&call.projects_with_logs())),
            silences: silences
                .map(|(subject, until)| v1::AlertSilence { subject: subject.clone(), until_unix_ms: until.0 })
                .collect(),
            failing_channels: channels(&state, &projects).filter(|channel| !channel.last_error.is_empty()).collect(),
            revision: state.revision().0,
            at_unix_ms: now.0,
            incidents: request
                .incidents_since_unix_ms
                .filter(|_| state.version() >= INCIDENTS)
                .map(|since| incidents::since(&state, &projects, since)),
            update_errors: project
                .as_ref()
                .zip(request.release)
                .map(|(project, release)| incidents::during_update(&self.load.errors_during(&state, project, release))),
        }))
    }

    async fn get_channels(&self, request: Request<v1::GetChannelsRequest>) -> Answer<v1::GetChannelsResponse> {
        let (call, request) = admit_change(request)?;
        check_project_filter(&request.project)?;
        let projects = call.projects(&request.project);
        let state = self.fresh_state().await?;
        let (channels, revision) = (channels(&state, &projects).collect(), state.revision().0);
        Ok(Response::new(v1::GetChannelsResponse { channels, revision, at_unix_ms: self.clock.wall().0 }))
    }

    async fn put_channel(&self, request: Request<v1::PutChannelRequest>) -> Answer<v1::AlertChannel> {
        let (call, request) = admit_change(request)?;
        let (name, project) = (request.name, project(&request.project)?);
        check_name(&name)?;
        let unknown = || wrong_field("type", "is not a known alert channel type", "see `ctl alert add --help`");
        let asked = Some(&request.r#type).filter(|word| !word.is_empty());
        let asked = asked.map(|word| ChannelType::parse(word).ok_or_else(unknown)).transpose()?;
        let receiver = Receiver::parse(&request.url, asked).map_err(|why| wrong_field("url", &why, ""))?;
        if receiver.channel_type == ChannelType::Heartbeat && project.is_some() {
            return Err(wrong_field(
                "project",
                "cannot be set for a heartbeat channel, because a heartbeat covers the whole cluster",
                "",
            ));
        }
        let channel = AlertChannel {
            channel_type: receiver.channel_type,
            project,
            url: self.seal(&call, salted(&request.url)?).await?,
            host: receiver.host(),
            queue: Default::default(),
            delivered_at: None,
            last_error: String::new(),
        };
        let view = channel_view(&name, &channel);
        let change = AlertChange::PutChannel { name, channel: Box::new(channel), replace: request.replace };
        self.change(&call, request.request, Command::ChangeAlerts { change }).await?;
        Ok(Response::new(view))
    }

    async fn remove_channel(&self, request: Request<v1::RemoveChannelRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = AlertChange::RemoveChannel { name: proto::chain::shorten(&request.name, NAME_MAX_BYTES + 8) };
        changed(&self.change(&call, request.request, Command::ChangeAlerts { change }).await?).map(Response::new)
    }

    async fn test_channel(&self, request: Request<v1::TestChannelRequest>) -> Answer<v1::TestChannelResponse> {
        let name = admit(request)?.name;
        let state = self.fresh_state().await?;
        let none = || {
            Status::not_found(format!(
                "there is no channel `{name:.80}`; list the alert channels with `ctl alert list`"
            ))
        };
        let channel = state.alerts().channels.get(&name).ok_or_else(none)?;
        let sent = Box::pin(self.alerting().test(&state, &name, channel)).await;
        sent.map_err(|why| Status::failed_precondition(format!("{} did not accept the message: {why}", channel.host)))?;
        Ok(Response::new(v1::TestChannelResponse {}))
    }

    async fn silence(&self, request: Request<v1::SilenceRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let (state, subject) = (self.fresh_state().await?, request.subject);
        if request.for_ms > SILENCE_MAX_MS {
            return Err(wrong_field("for_ms", "is longer than a year", ""));
        } else if !is_subject(&state, &subject) && !state.alerts().silences.contains_key(&subject) {
            let why = format!(
                "`{subject:.80}` is not a host, project, PROJECT/SERVICE or certificate; run `ctl get alerts` to \
                 see the subject of each alert"
            );
            return Err(Status::not_found(why));
        }
        // A project can have the name of a host, or of a certificate.
        let is_shared = subject.is_empty() || state.is_cluster_subject(&subject);
        if is_shared && !call.caller().is_admin() {
            let why = Status::permission_denied(
                "only an admin may silence a host or the whole cluster; specify a project or a service",
            );
            return Err(call.refused("", String::new(), why));
        }
        let change = AlertChange::Silence { subject, for_ms: request.for_ms };
        changed(&self.change(&call, request.request, Command::ChangeAlerts { change }).await?).map(Response::new)
    }
}

impl Api {
    fn alerting(&self) -> Alerting {
        Alerting { raft: self.raft.clone(), sealer: Arc::clone(&self.sealer), clock: Arc::clone(&self.clock) }
    }

    /// The present conditions, and then the alerts whose all-clear is not out yet. The gravest come first.
    /// Only those of the projects in `with_logs` get log lines.
    pub(super) fn alerts(
        &self,
        state: &State,
        projects: &ProjectSet,
        with_logs: Option<&ProjectSet>,
    ) -> Vec<v1::Alert> {
        let moment = self.alerting().moment(state);
        let (mut present, tracked) = (conditions(state, &moment), &state.alerts().tracked);
        let regressed = |project: &ProjectName, release| self.load.errors_during(state, project, release).regressed;
        present.extend(crate::explain::alerts::rises(
            state,
            moment.wall,
            |name| projects.has(name.as_str()),
            regressed,
        ));
        let mut all = Vec::from_iter(
            present
                .iter()
                .filter(|(key, found)| is_listed(state, key, found))
                .map(|(key, found)| (key, Arc::new(found.alert.clone()), state_of(state, key, found, &moment))),
        );
        all.sort_by_key(|(_, alert, _)| std::cmp::Reverse(alert.severity));
        let ending = tracked.iter().filter(|(key, _)| is_ending(state, key, &present));
        all.extend(ending.filter_map(|(key, known)| Some((key, known.fired.clone()?, AlertState::Ending))));
        let readers = Vec::from_iter(projects.filters().into_iter().filter_map(|name| project(name).ok()));
        let view = |(key, alert, word): (&String, Arc<Alert>, AlertState)| {
            let since_unix_ms = tracked.get(key).map_or(0, |known| known.since_wall.0);
            if alert.project.as_ref().is_some_and(|own| projects.has(own.as_str())) {
                let mut view = alert_view(&alert, word, since_unix_ms);
                if let Some(log) = alert_log::of(state, &alert, moment.now) {
                    view.service = Some(log.service.into());
                    if word != AlertState::Ending && with_logs.is_some_and(|readable| readable.has(&view.project)) {
                        (view.log, view.log_is_of_update) = (log.lines.to_vec(), log.is_of_update);
                    }
                }
                return Some(view);
            }
            let parts = readers.iter().filter_map(|project| alert.for_project(project.as_ref()));
            parts.map(|part| alert_view(&part, word, since_unix_ms)).reduce(|mut whole, part| {
                whole.affected.extend(part.affected);
                whole
            })
        };
        all.into_iter().filter_map(view).collect()
    }
}

fn project(text: &str) -> Result<Option<ProjectName>, Status> {
    Some(text).filter(|text| !text.is_empty()).map(|text| parsed("project", text).map_err(invalid)).transpose()
}

fn project_of(subject: &str) -> &str {
    subject.split('/').next().unwrap_or_default()
}

fn is_subject(state: &State, subject: &str) -> bool {
    subject.is_empty()
        || state.is_cluster_subject(subject)
        || state.projects().any(|project| project.name.as_str() == subject)
        || state.services().any(|service| service.key.to_string() == subject)
        || state.volumes().any(|volume| volume.key.title() == subject)
}

fn alert_view(alert: &Alert, state: AlertState, since_unix_ms: u64) -> v1::Alert {
    v1::Alert {
        kind: alert.kind.to_string(),
        severity: alert.severity.to_string(),
        state: state.to_string(),
        subject: alert.subject.clone(),
        project: alert.project.as_ref().map(ToString::to_string).unwrap_or_default(),
        summary: alert.summary.clone(),
        cause: alert.cause.clone(),
        next: alert.next.clone(),
        command: alert.command.clone(),
        affected: alert.affected.values().flatten().cloned().collect(),
        since_unix_ms,
        ..v1::Alert::default()
    }
}

pub(super) fn channels<'a>(state: &'a State, projects: &'a ProjectSet) -> impl Iterator<Item = v1::AlertChannel> {
    let all = state.alerts().channels.iter().map(|(name, channel)| channel_view(name, channel));
    all.filter(move |channel| projects.has(&channel.project))
}

fn channel_view(name: &str, channel: &AlertChannel) -> v1::AlertChannel {
    v1::AlertChannel {
        name: name.to_owned(),
        r#type: channel.channel_type.to_string(),
        project: channel.project.as_ref().map(ToString::to_string).unwrap_or_default(),
        host: channel.host.clone(),
        queued: u32::try_from(channel.queue.len()).unwrap_or(u32::MAX),
        delivered_at_unix_ms: channel.delivered_at.map_or(0, |at| at.0),
        last_error: channel.last_error.clone(),
    }
}
