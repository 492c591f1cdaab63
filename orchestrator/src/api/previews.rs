//! The gRPC service `Previews`.

use std::ops::RangeInclusive;

use proto::command;
use proto::compat::versions::{PREVIEW_CHOICES, PREVIEWS};
use proto::convert::parsed;
use proto::duration::span;
use proto::id::ProjectName;
use proto::preview::{
    EXPIRE_AFTER_DEFAULT_MS, LABEL_MAX_CHARS, PREVIEWS_PER_PROJECT_DEFAULT, PREVIEWS_PER_PROJECT_MAX, PULL_REQUEST,
    PreviewLink, SLEEP_AFTER_DEFAULT_MS, name_of, project_of, urls,
};
use proto::revision::Wall;
use proto::route::rule::{is_one_host, typed_host_name};
use proto::route::{IMPORT_MIDDLEWARES, Middleware, middleware_name};
use proto::v1;
use proto::v1::previews_server::Previews;
use tonic::{Request, Response, Status};

use super::changes::{changed, invalid};
use super::refusal::{check_project_filter, wrong_field};
use super::{Answer, Api};
use crate::access::{CallContext, admit_change};
use crate::engine::git::previews::{pull_request_source, seed_volumes};
use crate::engine::model::preview::{Preview, PreviewChange, PreviewPolicy, PreviewSettings};
use crate::engine::{Command, State};
use crate::explain;
use crate::explain::preview::PreviewStatus;

const DAY_MS: u64 = 86_400_000;
const EXPIRE_AFTER_MS: RangeInclusive<u64> = 10_000..=365 * DAY_MS;
/// As for `x-wherry.scale.idle`.
const IDLE_MS: RangeInclusive<u64> = 10_000..=7 * DAY_MS;
/// A host name has at most 253 bytes, and a preview's own label at most 63.
const DOMAIN_MAX_BYTES: usize = 189;

#[tonic::async_trait]
impl Previews for Api {
    async fn get_previews(&self, request: Request<v1::GetPreviewsRequest>) -> Answer<v1::GetPreviewsResponse> {
        let (call, request) = admit_change(request)?;
        check_project_filter(&request.project)?;
        let (state, wall, allowed) = (self.fresh_state().await?, self.clock.wall(), call.projects(""));
        let is_shown = |own: &ProjectName, parent: &ProjectName| {
            allowed.has(own.as_str()) && ["", own.as_str(), parent.as_str()].contains(&request.project.as_str())
        };
        let policies = state.preview_policies().filter(|(parent, policy)| is_shown(&policy.group, parent));
        let previews = state.previews().filter(|(project, preview)| is_shown(project, &preview.parent));
        Ok(Response::new(v1::GetPreviewsResponse {
            policies: policies.map(|(parent, policy)| policy_view(&state, parent, policy)).collect(),
            previews: previews.map(|(project, preview)| summary(&state, project, preview, wall)).collect(),
            revision: state.revision().0,
            at_unix_ms: wall.0,
        }))
    }

    async fn enable_previews(&self, request: Request<v1::EnablePreviewsRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let parent = self.parent(&request.project)?;
        let settings = settings(&self.present(), &parent, request.settings.unwrap_or_default(), self.place.dev)?;
        let change = PreviewChange::Enable { settings, replace: request.replace };
        self.change_preview(&call, request.request, parent, change).await
    }

    async fn disable_previews(&self, request: Request<v1::DisablePreviewsRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        self.change_preview(&call, request.request, self.parent(&request.project)?, PreviewChange::Disable).await
    }

    async fn open_preview(&self, request: Request<v1::PreviewRequest>) -> Answer<v1::PreviewSummary> {
        let (call, request) = admit_change(request)?;
        let (parent, project) = self.named_preview(&request)?;
        // Another name may be that of a deleted project, whose logs and events come with it, or of a planned one.
        if call.is_restricted() && !request.name.starts_with(PULL_REQUEST) && self.present().preview(&project).is_none()
        {
            let hint = format!("name it {PULL_REQUEST}{}", request.name);
            let why = format!("must begin with `{PULL_REQUEST}`, unless you have a role in all projects");
            return Err(wrong_field("name", &why, &hint));
        }
        self.change_preview(&call, request.request, parent, PreviewChange::Open(project.clone())).await?;
        let state = self.fresh_state().await?;
        let preview = state.preview(&project).filter(|preview| !preview.is_removing());
        let preview =
            preview.ok_or_else(|| Status::failed_precondition(format!("preview {project} was just removed")))?;
        Ok(Response::new(summary(&state, &project, preview, self.clock.wall())))
    }

    async fn reset_preview(&self, request: Request<v1::PreviewRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let (parent, project) = self.named_preview(&request)?;
        self.change_preview(&call, request.request, parent, PreviewChange::Reset(project)).await
    }

    async fn remove_preview(&self, request: Request<v1::PreviewRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let (parent, project) = self.named_preview(&request)?;
        self.change_preview(&call, request.request, parent, PreviewChange::Remove(project)).await
    }
}

impl Api {
    fn parent(&self, name: &str) -> Result<ProjectName, Status> {
        if self.present().version() < PREVIEWS {
            let why = "some servers are too old for previews; upgrade them with `ctl cluster upgrade`";
            return Err(Status::failed_precondition(why));
        }
        parsed("project", name).map_err(invalid)
    }

    /// The parent, and the preview's own project.
    fn named_preview(&self, request: &v1::PreviewRequest) -> Result<(ProjectName, ProjectName), Status> {
        let parent = self.parent(&request.project)?;
        let project = project_of(&parent, &request.name).map_err(|why| wrong_field("name", &why, ""))?;
        Ok((parent, project))
    }

    async fn change_preview(
        &self,
        call: &CallContext,
        id: Option<v1::RequestId>,
        parent: ProjectName,
        change: PreviewChange,
    ) -> Answer<v1::ChangeResponse> {
        changed(&self.change(call, id, Command::ChangePreview { parent, change: Box::new(change) }).await?)
            .map(Response::new)
    }
}

fn settings(
    state: &State,
    parent: &ProjectName,
    wire: v1::PreviewSettings,
    is_dev: bool,
) -> Result<PreviewSettings, Status> {
    if wire.max > PREVIEWS_PER_PROJECT_MAX {
        return Err(wrong_field("settings.max", &format!("must be at most {PREVIEWS_PER_PROJECT_MAX}"), ""));
    }
    let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    // A client that does not know these two must not remove them.
    let known = state.preview_policy(parent).map(|policy| &policy.settings);
    let link = wire.link.as_deref().map_or_else(|| Ok(known.and_then(|known| known.link.clone())), link)?;
    let label = wire.label.as_deref().map_or_else(|| Ok(known.and_then(|known| known.label.clone())), label)?;
    if (link.is_some() || label.is_some()) && state.version() < PREVIEW_CHOICES {
        let why = "some servers are too old for --link and --label; upgrade them with `ctl cluster upgrade`";
        return Err(Status::failed_precondition(why));
    }
    Ok(PreviewSettings {
        domain: domain(given(&wire.domain).or_else(|| super::spec::zone(state, is_dev).map(str::to_owned)))?,
        max: if wire.max == 0 { PREVIEWS_PER_PROJECT_DEFAULT } else { wire.max },
        expire_after_ms: time("expire_after_ms", wire.expire_after_ms, EXPIRE_AFTER_DEFAULT_MS, EXPIRE_AFTER_MS)?,
        idle_ms: time("idle_ms", wire.idle_ms, SLEEP_AFTER_DEFAULT_MS, IDLE_MS)?,
        login: given(&wire.login).map(|name| login(state, &name)).transpose()?,
        seed: given(&wire.seed).map(|name| seed(state, parent, &name)).transpose()?,
        link,
        label,
    })
}

fn link(text: &str) -> Result<Option<PreviewLink>, Status> {
    let link = (!text.is_empty()).then(|| text.parse::<PreviewLink>()).transpose();
    link.map_err(|why| wrong_field("settings.link", &format!("{why:.200}"), "write `--link web:3000`, for example"))
}

fn label(text: &str) -> Result<Option<String>, Status> {
    if text.chars().count() > LABEL_MAX_CHARS || text.contains(char::is_control) {
        let why = format!("must be one line of at most {LABEL_MAX_CHARS} characters");
        return Err(wrong_field("settings.label", &why, ""));
    }
    Ok(Some(text.trim().to_owned()).filter(|label| !label.is_empty()))
}

fn domain(text: Option<String>) -> Result<String, Status> {
    let wrong = |message| wrong_field("settings.domain", message, "write `--domain apps.example.net`, for example");
    let text = text.ok_or_else(|| wrong("is needed, because the cluster has no DNS zone"))?;
    let is_domain = |name: &String| {
        is_one_host(name) && name.len() <= DOMAIN_MAX_BYTES && name.parse::<std::net::IpAddr>().is_err()
    };
    typed_host_name(&text).ok().filter(is_domain).ok_or_else(|| wrong("is not a domain name"))
}

fn time(field: &str, ms: u64, default_ms: u64, range: RangeInclusive<u64>) -> Result<u64, Status> {
    let message = || format!("must be from {} to {} days", span(*range.start()), range.end() / DAY_MS);
    let ms = Some(if ms == 0 { default_ms } else { ms }).filter(|ms| range.contains(ms));
    ms.ok_or_else(|| wrong_field(&format!("settings.{field}"), &message(), ""))
}

fn login(state: &State, reference: &str) -> Result<String, Status> {
    let name = middleware_name(reference);
    let steps = [Middleware::Named(name.clone())];
    let expanded = state.gateway().expand(&steps);
    let asks = |(step, _): &(&Middleware, _)| matches!(step, Middleware::BasicAuth(_) | Middleware::ForwardAuth(_));
    let message = match &expanded.fault {
        Some(why) => format!("{why:.200}"),
        None if expanded.steps.iter().any(asks) => return Ok(name),
        None => format!("the middleware `{name}` has neither basic auth nor forward auth"),
    };
    Err(wrong_field("settings.login", &message, &format!("define a login with {IMPORT_MIDDLEWARES}")))
}

/// The engine refuses the parent.
fn seed(state: &State, parent: &ProjectName, name: &str) -> Result<ProjectName, Status> {
    let seed: ProjectName = parsed("settings.seed", name).map_err(invalid)?;
    if seed == *parent || !seed_volumes(state, parent, &seed).is_empty() {
        return Ok(seed);
    }
    let hint =
        format!("give its volumes an `x-wherry.backup`, apply it, and run `{}`", command!("ctl backup run {}", seed));
    Err(wrong_field("settings.seed", &format!("there is no project {seed} that backs up a volume of its own"), &hint))
}

fn policy_view(state: &State, parent: &ProjectName, policy: &PreviewPolicy) -> v1::PreviewPolicy {
    let PreviewSettings { domain, max, expire_after_ms, idle_ms, login, seed, link, label } = policy.settings.clone();
    let (link, label) = (Some(link.map(|link| link.to_string()).unwrap_or_default()), Some(label.unwrap_or_default()));
    let (login, seed) = (login.unwrap_or_default(), seed.map(String::from).unwrap_or_default());
    v1::PreviewPolicy {
        project: parent.to_string(),
        settings: Some(v1::PreviewSettings { domain, max, expire_after_ms, idle_ms, login, seed, link, label }),
        group: policy.group.to_string(),
        follows_pull_requests: pull_request_source(state, parent).is_some(),
        notices: explain::preview::notices(state, parent, policy),
    }
}

fn summary(state: &State, project: &ProjectName, preview: &Preview, wall: Wall) -> v1::PreviewSummary {
    let PreviewStatus { state: word, cause, next } = explain::project::of_preview(state, project, preview, wall);
    let spec = state.project(project).map(|present| present.spec()).filter(|_| !preview.is_removing());
    let urls = spec.zip(state.preview_terms(project)).map(|(spec, terms)| urls(spec, &terms)).unwrap_or_default();
    v1::PreviewSummary {
        parent: preview.parent.to_string(),
        name: name_of(&preview.parent, project).to_owned(),
        project: project.to_string(),
        id: preview.id.0,
        state: word.to_owned(),
        cause,
        next,
        urls: urls.into_iter().map(|(service, url)| v1::PreviewUrl { service: service.to_string(), url }).collect(),
        pull_request: preview.pull_request,
        created_at_unix_ms: preview.created_at.0,
        expires_at_unix_ms: preview.expires_at.0,
        phase: preview.phase.as_str().to_owned(),
        seed_problem: preview.seed_problem.clone(),
    }
}
