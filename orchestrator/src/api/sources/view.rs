//! A source as the API shows it, without its credentials.

use base64::prelude::{BASE64_STANDARD, BASE64_STANDARD_NO_PAD, Engine};
use proto::compat::versions::UNATTENDED;
use proto::id::ProjectName;
use proto::revision::Wall;
use proto::source::{WEBHOOK_PATH, without_user};
use proto::v1;
use sha2::{Digest, Sha256};

use crate::engine::State;
use crate::engine::git::sources::running_commit;
use crate::engine::model::source::{Attempt, Source, SourceSettings};
use crate::engine::projection::console;
use crate::explain::source::{awaits_fix, status};

pub(super) fn summary(state: &State, project: &ProjectName, source: &Source, wall: Wall) -> v1::SourceSummary {
    let (settings, status) = (&source.settings, status(state, project, source, wall));
    let webhook_url = console::url(state).map(|url| format!("{}{WEBHOOK_PATH}{project}", url.trim_end_matches('/')));
    let can_redeploy =
        state.version() >= UNATTENDED && state.preview(project).is_none() && !source.is_of_deleted_project;
    v1::SourceSummary {
        project: project.to_string(),
        options: Some(options(settings)),
        state: status.state.to_string(),
        awaits_fix: status.state == proto::states::SourceState::Failed && awaits_fix(state, project, source),
        cause: status.cause,
        next: status.next,
        head: source.head.as_ref().map(|head| head.commit.clone()).unwrap_or_default(),
        attempts: source.attempts.iter().rev().map(|one| attempt(state, one)).collect(),
        deploy_key: settings.deploy_key.clone(),
        host_keys: settings.host_keys.lines().filter_map(fingerprint).collect(),
        webhook_url: webhook_url.unwrap_or_default(),
        posts_statuses: settings.forge.is_some(),
        status_problem: source.status_problem.clone(),
        warnings: match source.is_of_deleted_project {
            true => Vec::new(),
            false => [
                crate::explain::failed_requests::since_latest_release(state, project),
                crate::explain::warnings::of_project(state, project),
            ]
            .concat(),
        },
        running_commit: running_commit(state, project, source)
            .ok()
            .filter(|_| can_redeploy)
            .unwrap_or_default()
            .to_owned(),
        is_redeploy_pending: source.redeploy.is_some(),
        is_pending: source.sync.is_some()
            || source.redeploy.is_some()
            || source.due().is_some() && !source.is_paused && source.poll_problem.is_none(),
    }
}

fn options(settings: &SourceSettings) -> v1::SourceOptions {
    let SourceSettings {
        url,
        branch,
        directory,
        files,
        profiles,
        directory_modes,
        forge,
        prune,
        submodules,
        ignored_paths,
        hosts,
        ..
    } = settings.clone();
    let (forge, api_url, checks) =
        forge.map(|forge| (forge.kind.to_string(), forge.api_url, forge.checks)).unwrap_or_default();
    v1::SourceOptions {
        url,
        branch,
        directory,
        files,
        profiles,
        directory_modes,
        forge,
        api_url,
        checks,
        prune,
        submodules,
        ignored_paths,
        hosts,
    }
}

/// People put a token in its place.
pub(super) fn hide_user(options: &mut v1::SourceOptions) {
    for text in options.submodules.iter_mut().chain([&mut options.url]) {
        *text = without_user(text);
    }
}

fn attempt(state: &State, attempt: &Attempt) -> v1::SourceAttempt {
    v1::SourceAttempt {
        number: attempt.number,
        commit: attempt.commit.clone(),
        subject: attempt.subject.clone(),
        state: attempt.state.to_string(),
        cause: attempt.cause.clone(),
        node: state.node_name(attempt.node),
        release: attempt.release,
        is_redeploy: attempt.is_redeploy,
        began_at_unix_ms: attempt.began_at.0,
        ended_at_unix_ms: attempt.ended_at.map(|at| at.0),
    }
}

/// As `ssh-keygen -l` computes it, and as forges publish it.
fn fingerprint(line: &str) -> Option<String> {
    let (kind, key) = line.split_once(' ')?;
    Some(format!("{kind} SHA256:{}", BASE64_STANDARD_NO_PAD.encode(Sha256::digest(BASE64_STANDARD.decode(key).ok()?))))
}
