//! Says whether a project runs the newest commit of its Git source, and if not, why.

use proto_model::command;
use proto_model::id::ProjectName;
use proto_model::revision::Wall;
use proto_model::states::{AttemptState, ServiceState, SourceState};

use super::{Explanation, Next};
use orchestrator_engine::git::sources::{
    NO_BUILD_NODE, POLL_EVERY_MS, build_nodes, build_nodes_for, building_on, has_build_slot_for, stopped_service,
};
use orchestrator_engine::model::Origin;
use orchestrator_engine::model::source::{Attempt, BranchHead, DeployStatus, Source};
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, span};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceStatus {
    pub state: SourceState,
    pub cause: String,
    pub next: String,
}

pub fn status(state: &State, project: &ProjectName, source: &Source, wall: Wall) -> SourceStatus {
    let (branch, followed) = (&source.settings.branch, proto_model::git_refs::describe(&source.settings.branch));
    let (word, cause, next) = match (&source.head, source.head_attempt()) {
        _ if let Some(running) = source.running() => of_attempt(state, project, running),
        _ if let Some(commit) = &source.redeploy => (
            SourceState::Waiting,
            format!("commit {commit:.7} is to be deployed again: {}", wait_for_node(state, project, source)),
            "it will be deployed as soon as that changes".to_owned(),
        ),
        _ if source.is_paused => (
            SourceState::Paused,
            match source.head.as_ref().map(|head| &head.status) {
                Some(DeployStatus::Overridden(how)) => format!("{how}, and the source is paused"),
                _ => format!("the source is paused, so new commits on {branch} are not deployed"),
            },
            format!("to deploy them again, run `{}`", command!("ctl source resume {}", project)),
        ),
        _ if let Some(problem) = &source.poll_problem => (
            SourceState::Unreachable,
            format!("{followed} cannot be read (first failure {}): {}", ago(problem.since, wall), problem.text),
            format!("polling continues; to try now, run `{}`", command!("ctl source sync {}", project)),
        ),
        (Some(BranchHead { commit, status: DeployStatus::Overridden(_), .. }), _)
            if source.sync.is_none() && is_applied_by_hand(state, project, commit) =>
        {
            let cause =
                format!("commit {commit:.7} was applied from a clone, with the files and variables chosen there");
            (SourceState::UpToDate, cause, "the next commit will be deployed".to_owned())
        }
        (Some(BranchHead { commit, status: DeployStatus::Overridden(how), .. }), _) if source.sync.is_none() => (
            SourceState::Overridden,
            format!("{how} since commit {commit:.7} was seen on {branch}"),
            format!(
                "the next commit will be deployed; to deploy {commit:.7} now, run `{}`",
                command!("ctl source sync {}", project)
            ),
        ),
        (Some(head @ BranchHead { status: DeployStatus::Due, .. }), _) => {
            let (why, next) = match stopped_service(state, project) {
                Some(key) => {
                    let (why, start) = orchestrator_engine::git::stopped::in_words(state, key);
                    (why, format!("it will be deployed after `{start}`"))
                }
                None => (delay(state, project, source, head), "it will be deployed as soon as that changes".to_owned()),
            };
            (SourceState::Waiting, format!("commit {:.7} on {branch} is not deployed yet: {why}", head.commit), next)
        }
        (Some(_), Some(last)) if source.sync.is_none() => of_attempt(state, project, last),
        _ => (SourceState::Waiting, format!("{followed} is being read"), "its newest commit is deployed".to_owned()),
    };
    SourceStatus { state: word, cause, next }
}

/// Whether all services come from a clean checkout of this commit, and nothing has been undone or removed since.
fn is_applied_by_hand(state: &State, project: &ProjectName, commit: &str) -> bool {
    let mut releases = state.project(project).into_iter().flat_map(|project| project.releases.iter().rev());
    let deployed = releases.find(|it| {
        !matches!(it.origin, Origin::Scaled { .. } | Origin::Restarted { .. } | Origin::ImagesUpdated { .. })
    });
    deployed.is_some_and(|release| {
        let is_of_commit =
            |name| release.source_of(name).is_some_and(|from| from.commit == commit && from.dirty == Some(false));
        release.origin == Origin::Applied && release.spec.services.keys().all(is_of_commit)
    })
}

/// For a source that is `Failed`: whether nothing of its newest commit runs, so that only a push or a sync helps.
pub fn awaits_fix(state: &State, project: &ProjectName, source: &Source) -> bool {
    let is_absent = |release| rollback_of(state, project, release).is_some();
    source.head_attempt().is_some_and(|attempt| attempt.release.is_none_or(is_absent))
}

fn delay(state: &State, project: &ProjectName, source: &Source, head: &BranchHead) -> String {
    match source.attempts.last() {
        _ if build_nodes(state, Some(source)).is_empty() => NO_BUILD_NODE.to_owned(),
        _ if !head.awaited.is_empty() => head.awaited.clone(),
        Some(last) if head.interruptions > 0 => format!("attempt {} was interrupted: {}", last.number, last.cause),
        _ => wait_for_node(state, project, source),
    }
}

fn wait_for_node(state: &State, project: &ProjectName, source: &Source) -> String {
    match build_nodes_for(state, project, Some(source)).first() {
        None => NO_BUILD_NODE.to_owned(),
        Some(node) if !has_build_slot_for(state, project, *node) => {
            format!("{} is busy with other builds", state.node_name(*node))
        }
        Some(_) => "its attempt has not begun".to_owned(),
    }
}

fn of_attempt(state: &State, project: &ProjectName, attempt: &Attempt) -> (SourceState, String, String) {
    let (commit, cause) = (format!("commit {:.7}", attempt.commit), &attempt.cause);
    let (logs, sync) = (command!("ctl source logs {}", project), command!("ctl source sync {}", project));
    let (release, follow) = (attempt.release.unwrap_or_default(), format!("to follow it, run `{logs} --follow`"));
    let polling = format!("the branch is polled every {}", span(POLL_EVERY_MS));
    let retry = format!("see `{logs}`; then push a fix, or try the same commit again with `{sync}`");
    let mut canaries = state.services_of(project).filter_map(|service| Some((&service.key, service.open_canary()?)));
    // The release has a life of its own after the attempt has stopped watching it.
    match attempt.state {
        AttemptState::Deployed | AttemptState::Failed if let Some(why) = rollback_of(state, project, release) => {
            (SourceState::Failed, format!("{commit} was rolled back as release {release}: {why}"), retry)
        }
        AttemptState::Deployed if let Some((key, canary)) = canaries.next() => (
            SourceState::RollingOut,
            format!("{commit} is release {release}, and {key} has not finished its canary update"),
            super::canary::next(key, canary),
        ),
        AttemptState::Failed if is_serving(state, project, release) => {
            (SourceState::UpToDate, format!("{commit} runs as release {release}, after early trouble"), polling)
        }
        AttemptState::Building if shares_node(state, project, attempt) => {
            let host = state.node_name(attempt.node);
            let cause =
                format!("{commit} is being built on {host}, where it waits in turn with another project's build");
            (SourceState::Building, cause, follow)
        }
        AttemptState::Building => {
            (SourceState::Building, format!("{commit} is being built on {}", state.node_name(attempt.node)), follow)
        }
        AttemptState::RollingOut => {
            (SourceState::RollingOut, format!("{commit} rolls out as release {release}"), follow)
        }
        AttemptState::Deployed => {
            (SourceState::UpToDate, format!("{commit} was deployed as release {release}"), polling)
        }
        AttemptState::Failed if attempt.release.is_some() => (
            SourceState::Failed,
            format!("{commit} is release {release}, which is not ready and has not been rolled back: {cause}"),
            match state.project(project).and_then(|own| own.before_pruning(release)) {
                Some(_) => format!(
                    "it may still become ready; to bring back the services that it has removed, run `{}`",
                    command!("ctl rollout undo -p {}", project)
                ),
                None => format!("it may still become ready; see `{}`", command!("ctl ps -p {}", project)),
            },
        ),
        AttemptState::Failed => (SourceState::Failed, format!("{commit} was not deployed: {cause}"), retry),
        AttemptState::Superseded | AttemptState::Cancelled | AttemptState::Interrupted => (
            SourceState::Overridden,
            format!("the outcome of {commit} is unknown: {cause}"),
            format!("the next commit will be deployed; to deploy this one again, run `{sync}`"),
        ),
    }
}

/// A node builds one image at a time. A preview's build is interrupted instead of being waited for.
fn shares_node(state: &State, project: &ProjectName, attempt: &Attempt) -> bool {
    building_on(state, attempt.node).any(|other| other != project && !state.policy(other).always_gives_way)
}

fn rollback_of<'a>(state: &'a State, project: &ProjectName, release: u64) -> Option<&'a str> {
    state.project(project)?.releases.iter().find_map(|one| match &one.origin {
        Origin::RolledBack { of, cause, .. } if *of == release => Some(cause.as_str()),
        _ => None,
    })
}

fn is_serving(state: &State, project: &ProjectName, release: u64) -> bool {
    let mut services = state.services_of(project).filter(|service| !service.is_one_off());
    state.project(project).is_some_and(|project| project.release == release)
        && super::route::first_unserved(state, project).is_none()
        && services.all(|service| {
            let word = super::service(state, service).state;
            matches!(word, ServiceState::Running | ServiceState::Sleeping | ServiceState::Complete)
                && service.rollout.as_ref().is_none_or(|rollout| rollout.is_done())
        })
}

/// The answer of `ctl why` for a project that has a source, but no release yet.
pub(super) fn before_first_release(state: &State, project: &ProjectName, wall: Wall) -> Option<Explanation> {
    let SourceStatus { cause, next, .. } = status(state, project, state.source(project)?, wall);
    Some(Explanation::new(format!("{project} has a source, but is not deployed"), cause, next))
}

/// A project that is behind its branch has that as its cause, unless it has a more pressing one.
pub(super) fn add_to_project(told: &mut Explanation, state: &State, project: &ProjectName, wall: Wall) {
    let Some(source) = state.source(project) else { return };
    let SourceStatus { state: word, cause, next } = status(state, project, source, wall);
    if word != SourceState::UpToDate && told.next == Next::Nothing {
        (told.cause, told.next) = (cause, next.into());
    } else {
        told.detail.push(format!("source: {cause}"));
    }
}
