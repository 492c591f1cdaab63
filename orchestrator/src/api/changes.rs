//! Handlers for apply, delete and scale, which each propose one command, and for `ctl why`.

use proto::convert::{ConvertError, parsed, required};
use proto::id::{ServiceKey, Slot};
use proto::v1;
use tonic::Status;

use super::{Api, spec};
use crate::access::{CallContext, Caller};
use crate::engine::notice::NoticeKind;
use crate::engine::{Command, Outcome, State};
use crate::errors;
use crate::explain;

pub(super) fn invalid(error: ConvertError) -> Status {
    errors::invalid(spec::unreadable(error).collect())
}

pub(super) fn changed(outcome: &Outcome) -> Result<v1::ChangeResponse, Status> {
    match outcome {
        Outcome::Done { revision, changed } => Ok(v1::ChangeResponse { revision: revision.0, changed: *changed }),
        other => Err(errors::unexpected(&other)),
    }
}

/// Converts the outcome of an apply into its response.
pub(super) fn applied(outcome: Outcome) -> Result<v1::ApplyProjectResponse, Status> {
    match outcome {
        Outcome::Project { revision, release, changed, services, notices } => Ok(v1::ApplyProjectResponse {
            revision: revision.0,
            release,
            changed,
            services: services
                .into_iter()
                .map(|(name, change)| v1::ServiceChange { service: name.into(), change: change.as_str().to_owned() })
                .collect(),
            notices,
        }),
        other => Err(errors::unexpected(&other)),
    }
}

/// For a person who applies a project that is deployed from Git.
fn source_notice(state: &State, call: &CallContext, command: &Command) -> Option<String> {
    let (Command::PutProject { spec, .. } | Command::PutRelease { spec, .. }) = command else { return None };
    let source = state.source(&spec.name).filter(|_| !matches!(call.caller(), Caller::Source { .. }))?;
    Some(format!(
        "this project has a Git source, so the next commit on {} replaces this release; to deploy that branch \
         instead, run `{}`",
        source.settings.branch,
        proto::command!("ctl source sync {}", spec.name)
    ))
}

// === impl Api ===

impl Api {
    pub(super) async fn apply(
        &self,
        call: &CallContext,
        request: v1::ApplyProjectRequest,
    ) -> Result<v1::ApplyProjectResponse, Status> {
        let id = request.request;
        if request.take_over {
            return Err(super::refusal::wrong_field(
                "take_over",
                "can be set only for `PlanProject`, which previews an apply",
                "omit this field; to take over Compose's containers, call `Tasks.TakeOver`",
            ));
        }
        if !request.grant.is_empty() {
            return Err(super::refusal::wrong_field(
                "grant",
                "can be set only for `PlanProject`, which previews an apply",
                "omit this field; to grant permissions, call `Projects.SetPermissions`",
            ));
        }
        let (command, mut notices) = spec::admit(request, &self.present(), call, self.place.dev)?;
        notices.add(NoticeKind::Information, source_notice(&self.present(), call, &command));
        let mut response = applied(self.change_anywhere(call, id, command).await?)?;
        response.notices = notices.around(response.notices);
        Ok(response)
    }

    pub(super) async fn remove_project(
        &self,
        call: &CallContext,
        request: v1::DeleteProjectRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let project = parsed("project", &request.project).map_err(invalid)?;
        let command =
            Command::DeleteProject { project, volumes: request.volumes, expected_release: request.expected_release };
        changed(&self.change_anywhere(call, request.request, command).await?)
    }

    pub(super) async fn remove_service(
        &self,
        call: &CallContext,
        request: v1::DeleteServiceRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let service = required("service", request.service).map_err(invalid)?;
        changed(&self.change_anywhere(call, request.request, Command::DeleteService { service }).await?)
    }

    pub(super) async fn scale(
        &self,
        call: &CallContext,
        request: v1::ScaleServiceRequest,
    ) -> Result<v1::ChangeResponse, Status> {
        let service = required("service", request.service).map_err(invalid)?;
        spec::admit_scale(&service, request.replicas, &self.present())?;
        let command = Command::ScaleService { service, replicas: request.replicas };
        changed(&self.change_anywhere(call, request.request, command).await?)
    }

    pub(super) fn explain(&self, request: v1::WhyRequest) -> Result<v1::WhyResponse, Status> {
        let (state, now, wall) = (self.present(), self.updater.now(), self.clock.wall());
        let (what, answer) = match (request.project.as_str(), request.node.as_str()) {
            ("", "") if request.reaches.is_some() => {
                let from: ServiceKey = required("service", request.service).map_err(invalid)?;
                let to: ServiceKey = required("reaches", request.reaches).map_err(invalid)?;
                let missing = if state.service(&from).is_none() { &from } else { &to };
                (format!("service `{missing}`"), explain::reach::why(&state, &from, &to))
            }
            ("", "") => {
                let key: ServiceKey = required("service", request.service).map_err(invalid)?;
                let mut answer = explain::why(&state, &key, request.slot.map(Slot), wall);
                if let Some(answer) = &mut answer {
                    let regressed = |release| self.load.errors_during(&state, &key.project, release).regressed;
                    explain::incidents::add_regression_warning(answer, &state, &key, wall, regressed);
                }
                answer.iter_mut().for_each(|answer| answer.detail.extend(self.load.describe(&state, &key)));
                answer
                    .iter_mut()
                    .for_each(|answer| answer.detail.extend(explain::project::deployed_from(&state, &key)));
                let images = explain::images::lines(&state, &key.project, Some(&key.service), now, wall);
                answer.iter_mut().for_each(|answer| answer.detail.extend_from_slice(&images));
                (format!("service `{key}`"), answer)
            }
            (project, "") => {
                let name = parsed("project", project).map_err(invalid)?;
                let mut answer = explain::project::why(&state, &name, wall);
                if let Some(answer) = &mut answer {
                    let regressed = |release| self.load.errors_during(&state, &name, release).regressed;
                    explain::incidents::add_regression_to_project(answer, &state, &name, wall, regressed);
                    answer.detail.extend(explain::images::lines(&state, &name, None, now, wall));
                }
                (format!("project `{project}`"), answer)
            }
            (_, node) => {
                let id = parsed("node", node).map_err(invalid)?;
                let has_session = self.switchboard.has_session(id);
                (format!("node `{node}`"), explain::node::why_with_session(&state, id, wall, has_session))
            }
        };
        let answer = answer.ok_or_else(|| Status::not_found(format!("{what} does not exist")))?;
        Ok(v1::WhyResponse {
            now: answer.now,
            cause: answer.cause,
            next: answer.next.to_string(),
            detail: answer.detail,
        })
    }
}
