//! The gRPC service `Sources`.

mod host_keys;
mod inspect;
mod put;
mod remote;
mod settings;
mod view;

use std::collections::BTreeSet;

use proto::convert::parsed;
use proto::digest::{hex, same};
use proto::id::ProjectName;
use proto::v1;
use proto::v1::source_action::Step;
use proto::v1::sources_server::Sources;
use ring::hmac;
use tonic::{Request, Response, Status};

use super::changes::{changed, invalid};
use super::refusal::{check_project_filter, missing};
use super::{Answer, Api};
use crate::access::{CallContext, Caller, admit, admit_change};
use crate::engine::Command;
use crate::engine::model::source::{Source, SourceChange};

#[tonic::async_trait]
impl Sources for Api {
    async fn get_sources(&self, request: Request<v1::GetSourcesRequest>) -> Answer<v1::GetSourcesResponse> {
        let (call, request) = admit_change(request)?;
        check_project_filter(&request.project)?;
        let (state, wall, projects) = (self.fresh_state().await?, self.clock.wall(), call.projects(&request.project));
        let sources =
            state.stored_sources().filter(|(project, source)| projects.has(project.as_str()) && may_see(&call, source));
        let mut sources = Vec::from_iter(sources.map(|(project, source)| view::summary(&state, project, source, wall)));
        if !call.caller().is_admin() {
            sources.iter_mut().flat_map(|source| &mut source.options).for_each(view::hide_user);
        }
        Ok(Response::new(v1::GetSourcesResponse { sources, revision: state.revision().0, at_unix_ms: wall.0 }))
    }

    async fn put_source(&self, request: Request<v1::PutSourceRequest>) -> Answer<v1::PutSourceResponse> {
        let (call, request) = admit_change(request)?;
        Box::pin(self.store_source(&call, request)).await.map(Response::new)
    }

    async fn inspect_source(&self, request: Request<v1::InspectSourceRequest>) -> Answer<v1::InspectSourceResponse> {
        Box::pin(self.inspect(admit(request)?)).await.map(Response::new)
    }

    /// Whoever can push can read these already, by having a container print them.
    async fn get_build_secrets(
        &self,
        request: Request<v1::GetBuildSecretsRequest>,
    ) -> Answer<v1::GetBuildSecretsResponse> {
        let (call, request) = admit_change(request)?;
        if !matches!(call.caller(), Caller::Source { .. }) {
            let why = Status::permission_denied("only the attempt of a Git source may read sealed variables");
            return Err(call.refused(&request.project, String::new(), why));
        }
        let project = parsed("project", &request.project).map_err(invalid)?;
        let value = |name: String| self.sources.build_secret(&project, &name).map(|value| (name, value));
        let values = BTreeSet::from_iter(request.names).into_iter().map(value).collect::<Result<_, _>>()?;
        Ok(Response::new(v1::GetBuildSecretsResponse { values }))
    }

    async fn remove_source(&self, request: Request<v1::RemoveSourceRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        self.change_source(&call, request.request, &request.project, SourceChange::Remove).await.map(Response::new)
    }

    async fn steer_source(&self, request: Request<v1::SteerSourceRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = match request.action() {
            v1::SteerSourceAction::Sync => SourceChange::Sync,
            v1::SteerSourceAction::Pause => SourceChange::Pause,
            v1::SteerSourceAction::Resume => SourceChange::Resume,
            v1::SteerSourceAction::Redeploy => SourceChange::Redeploy,
            v1::SteerSourceAction::Unspecified => return Err(missing("action")),
        };
        let answer = self.change_source(&call, request.request, &request.project, change).await?;
        request.project.parse().iter().for_each(|project| self.sources.list_soon(project));
        Ok(Response::new(answer))
    }

    async fn get_source_log(&self, request: Request<v1::GetSourceLogRequest>) -> Answer<v1::GetSourceLogResponse> {
        let (call, v1::GetSourceLogRequest { project, attempt: number, offset }) = admit_change(request)?;
        let (project, state): (ProjectName, _) = (parsed("project", &project).map_err(invalid)?, self.present());
        let source = state.stored_source(&project).filter(|source| may_see(&call, source));
        let attempt = source.and_then(|source| source.attempts.iter().find(|one| one.number == number));
        let attempt = attempt.ok_or_else(|| {
            Status::not_found(format!("the source of project {project} has no attempt {number}, or no longer keeps it"))
        })?;
        let step = Step::ReadLog(v1::ReadLogStep { attempt_id: attempt.id.0, offset });
        let read = Box::pin(self.sources.ask_any(&[attempt.node], &project, None, step)).await;
        let (_, result) = read.map_err(|status| {
            Status::failed_precondition(format!("the log of attempt {number} cannot be read: {}", status.message()))
        })?;
        Ok(Response::new(v1::GetSourceLogResponse {
            complete: attempt.ended_at.is_some() && result.log.is_empty(),
            next_offset: offset.saturating_add(result.log.len() as u64),
            text: result.log,
        }))
    }

    /// A refusal is the same whether or not the project has a source, and is not audited: anybody can send webhooks.
    async fn notify_source(&self, request: Request<v1::NotifySourceRequest>) -> Answer<v1::NotifySourceResponse> {
        let (request, state) = (admit(request)?, self.present());
        let signed_for = |project: ProjectName| {
            let secret = self.sources.secret(&state.stored_source(&project)?.settings.webhook_secret).ok()?;
            is_signed(&request, &secret).then_some(project)
        };
        let project = signed_for(parsed("project", &request.project).map_err(invalid)?).ok_or_else(|| {
            Status::permission_denied("the webhook is not signed with the secret of this project's source")
        })?;
        self.sources.poll_soon(&project);
        Ok(Response::new(v1::NotifySourceResponse {}))
    }
}

impl Api {
    async fn change_source(
        &self,
        call: &CallContext,
        id: Option<v1::RequestId>,
        project: &str,
        change: SourceChange,
    ) -> Result<v1::ChangeResponse, Status> {
        let project = parsed("project", project).map_err(invalid)?;
        changed(&self.change(call, id, Command::ChangeSource { project, change: Box::new(change) }).await?)
    }
}

fn may_see(call: &CallContext, source: &Source) -> bool {
    !(source.is_of_deleted_project && call.is_restricted())
}

/// GitHub and Gitea sign the body, and GitLab sends the secret itself. Of a form, Gitea signs only the field `payload`.
/// The sender has no say in the algorithm.
fn is_signed(webhook: &v1::NotifySourceRequest, secret: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let signs = |bytes: &[u8]| {
        same(webhook.signature.as_bytes(), format!("sha256={}", hex(hmac::sign(&key, bytes).as_ref())).as_bytes())
    };
    let payload = form_urlencoded::parse(&webhook.body).next().filter(|(name, _)| name == "payload");
    let matches = signs(&webhook.body)
        | payload.is_some_and(|(_, payload)| signs(payload.as_bytes()))
        | same(webhook.token.as_bytes(), secret.as_bytes());
    matches && !secret.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in GitHub's documentation on validating webhook deliveries.
    #[test]
    fn only_a_signature_by_sha256_or_the_secret_itself_is_accepted() {
        const SECRET: &str = "It's a Secret to Everybody";
        const DIGEST: &str = "757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
        let accepts = |body: &str, signature: &str, token: &str, secret| {
            let (body, signature, token) = (body.into(), signature.to_owned(), token.to_owned());
            is_signed(&v1::NotifySourceRequest { project: String::new(), body, signature, token }, secret)
        };
        assert!(accepts("Hello, World!", &format!("sha256={DIGEST}"), "", SECRET));
        assert!(accepts("payload=Hello%2C+World%21", &format!("sha256={DIGEST}"), "", SECRET));
        assert!(accepts("{}", "", SECRET, SECRET));
        assert!(!accepts("Hello, World", &format!("sha256={DIGEST}"), "", SECRET));
        assert!(!accepts("Hello, World!", &format!("sha1={DIGEST}"), "another", SECRET));
        assert!(!accepts("", "", "", SECRET) && !accepts("", "", "", ""));
    }
}
