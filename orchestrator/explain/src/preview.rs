//! Says what a preview is doing, and why an open pull request has none.

use proto_model::command;
use proto_model::id::ProjectName;
use proto_model::preview::{how_to_choose_link, name_of, name_of_pull_request, project_of};
use proto_model::revision::Wall;
use proto_model::route::{ChallengeKind, is_local_name};
use proto_model::states::{PreviewState, ServiceState, SourceState};
use std::collections::BTreeMap;

use super::{Explanation, Next, source};
use orchestrator_engine::git::previews::{is_held, link, obstacle, pull_request_source};
use orchestrator_engine::model::preview::{Preview, PreviewPhase, PreviewPolicy};
use orchestrator_engine::state::State;
use orchestrator_engine::words::{first_few, span};

/// Of the pull requests in one notice.
const NAMED: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreviewStatus {
    pub state: &'static str,
    pub cause: String,
    pub next: String,
}

/// `None` if its project says all there is to say.
pub(super) fn status(state: &State, project: &ProjectName, preview: &Preview, wall: Wall) -> Option<PreviewStatus> {
    let of_source = state.source(project).map(|source| source::status(state, project, source, wall));
    let has_release = state.project(project).is_some();
    let (word, cause, next) = match (preview.phase, of_source) {
        (PreviewPhase::Removing, _) => {
            (PreviewState::Removing.as_str(), leftovers(state, project), "it disappears afterwards".to_owned())
        }
        (PreviewPhase::Clearing, _) => {
            (PreviewState::Resetting.as_str(), leftovers(state, project), "it starts again afterwards".to_owned())
        }
        (PreviewPhase::Seeding, _) if !preview.seed_problem.is_empty() => (
            "failed",
            format!("its seed cannot be restored: {}", preview.seed_problem),
            format!(
                "the restore is tried again; to start over now, run `{}`",
                command!("ctl preview reset {} -p {}", name_of(&preview.parent, project), preview.parent)
            ),
        ),
        (PreviewPhase::Seeding, _) if has_release => (
            PreviewState::Seeding.as_str(),
            "the seed's newest backup is being restored".to_owned(),
            "it starts afterwards".to_owned(),
        ),
        (_, Some(its)) if !has_release || matches!(its.state, SourceState::Building | SourceState::Failed) => {
            (its.state.as_str(), its.cause, its.next)
        }
        _ if has_release => return None,
        _ => ("waiting", "nothing has been applied to it yet".to_owned(), "it expires without an apply".to_owned()),
    };
    Some(PreviewStatus { state: word, cause, next })
}

/// The state of a preview whose project is in that state. Its database stays up while its routes sleep.
pub(super) fn with_sleep(state: &State, project: &ProjectName, word: ServiceState) -> ServiceState {
    let sleepers = Vec::from_iter(state.services_of(project).filter(|service| service.spec.can_sleep()));
    let is_asleep = !sleepers.is_empty() && sleepers.iter().all(|service| service.is_asleep());
    if word == ServiceState::Running && is_asleep { ServiceState::Sleeping } else { word }
}

fn leftovers(state: &State, project: &ProjectName) -> String {
    let tasks = Vec::from_iter(state.services_of(project).flat_map(|service| state.tasks_of(&service.key)));
    let mut nodes = tasks.iter().map(|task| task.node).chain(state.volumes_in(project).map(|volume| volume.key.node));
    if let Some(lost) = nodes.find(|node| !state.is_node_up(*node)) {
        format!("a part of it is on {}, and is deleted when that node returns", state.node_name(lost))
    } else if !tasks.is_empty() {
        "its containers are being stopped".to_owned()
    } else if let Some(held) = state.volumes_in(project).find(|volume| is_held(state, volume)) {
        let (name, host) = (&held.docker_name, state.node_name(held.key.node));
        format!("another container uses its volume {name} on {host}; remove that container, and repeat your command")
    } else {
        "its volumes are being deleted".to_owned()
    }
}

pub(super) fn add_to_project(told: &mut Explanation, state: &State, project: &ProjectName, wall: Wall) {
    let Some(preview) = state.preview(project) else { return };
    let is_news = preview.phase != PreviewPhase::Ready || told.next == Next::Nothing;
    if let Some(PreviewStatus { cause, next, .. }) = status(state, project, preview, wall).filter(|_| is_news) {
        (told.cause, told.next) = (cause, next.into());
    }
    let (parent, left) = (&preview.parent, span(preview.expires_at.0.saturating_sub(wall.0)));
    told.detail.extend((!preview.is_removing()).then(|| format!("it is a preview of {parent}, and expires in {left}")));
}

/// What keeps pull requests from their previews, and previews from their links and certificates.
pub fn notices(state: &State, parent: &ProjectName, policy: &PreviewPolicy) -> Vec<String> {
    let (gateway, domain) = (&state.gateway().settings, &policy.settings.domain);
    let has_wildcard = gateway.zone.as_ref() == Some(domain) || gateway.acme.challenge == ChallengeKind::Dns;
    let is_rationed = gateway.acme.directory.is_some() && !has_wildcard && !is_local_name(domain);
    let mut notices = Vec::from_iter(is_rationed.then(|| {
        "each host of a preview needs a certificate of its own, and a CA rations those for the whole domain; use the \
         cluster's DNS zone as the domain, or the DNS challenge"
            .to_owned()
    }));
    match (state.source(parent), pull_request_source(state, parent)) {
        (None, _) => {}
        (Some(_), None) => notices.push(
            "pull requests get no previews, because the source cannot ask its forge; repeat `ctl source add` with \
             --replace and --status-token-file"
                .to_owned(),
        ),
        (_, Some(source)) if source.is_paused => {
            let resume = command!("ctl source resume {}", parent);
            notices.push(format!("pull requests are not followed while the source is paused; run `{resume}`"));
        }
        _ if !policy.listing_problem.is_empty() => {
            notices.push(format!("the pull requests cannot be listed: {}", policy.listing_problem));
        }
        _ => notices.extend(without_preview(state, parent, policy)),
    }
    notices.extend(without_link(state, parent, policy));
    notices
}

fn without_link(state: &State, parent: &ProjectName, policy: &PreviewPolicy) -> Option<String> {
    let deployed =
        state.previews_of(parent).filter(|(it, preview)| !preview.is_removing() && state.project(it).is_some());
    let unlinked = deployed.filter(|(project, _)| link(state, project).is_none());
    let names = Vec::from_iter(unlinked.map(|(project, _)| name_of(parent, project)));
    let cause = match &policy.settings.link {
        Some(link) => {
            format!("--link names {link}, but the last release lacks that service or is older than the setting")
        }
        None => {
            "no service has a route, and there is not exactly one published port that may be a web app's".to_owned()
        }
    };
    (!names.is_empty())
        .then(|| format!("no link for {}: {cause}; {}", first_few(names, NAMED), how_to_choose_link(parent)))
}

fn without_preview(state: &State, parent: &ProjectName, policy: &PreviewPolicy) -> Vec<String> {
    let mut by_cause = BTreeMap::<String, Vec<String>>::new();
    for (number, pull_request) in policy.pull_requests.iter().rev() {
        let name = name_of_pull_request(*number);
        let cause = match project_of(parent, &name) {
            Ok(project) if state.preview(&project).is_some_and(|preview| preview.parent == *parent) => None,
            Ok(_) if pull_request.lacks_label => policy
                .settings
                .label
                .as_ref()
                .map(|label| format!("only pull requests with the label {label:?} get one")),
            Ok(_) if pull_request.is_dismissed => Some(format!(
                "it has expired or was removed, and returns with the next commit or with `{}`",
                command!("ctl preview reset NAME -p {}", parent)
            )),
            Ok(project) if pull_request.is_draft => {
                obstacle(state, parent, policy, &project).map(|why| format!("drafts give way to others, and {why}"))
            }
            Ok(project) => obstacle(state, parent, policy, &project),
            Err(why) => Some(why),
        };
        cause.into_iter().for_each(|cause| by_cause.entry(cause).or_default().push(name.clone()));
    }
    by_cause.into_iter().map(|(cause, names)| format!("no preview for {}: {cause}", first_few(names, NAMED))).collect()
}
