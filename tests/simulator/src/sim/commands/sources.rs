//! Makes up the commands of Git sources: those of people, of the leader, and of attempts that may be outdated.

use orchestrator::engine::Command;
use orchestrator::engine::command::{ApplyContext, Omitted};
use orchestrator::engine::git::sources;
use orchestrator::engine::model::Asker;
use orchestrator::engine::model::source::{
    AttemptToken, Ending, ForgeSettings, SourceChange, SourceSettings, caller_name,
};
use proto::compat::versions::UNATTENDED;
use proto::git_refs::DEFAULT_REF;
use proto::id::{BlobDigest, ProjectName};
use proto::release_source::ReleaseSource;
use proto::states::ForgeKind;
use std::sync::Arc;

use super::draw::Draw;

/// A source that uses one blob for each of its credentials.
pub fn source_settings(blob: &BlobDigest) -> Arc<SourceSettings> {
    let (directory, files, profiles, directory_modes, ca, host_keys, deploy_key, checks) = Default::default();
    let api_url = "https://git.example.com/api/v1".to_owned();
    Arc::new(SourceSettings {
        url: "https://git.example.com/ada/shop".to_owned(),
        branch: "main".to_owned(),
        directory,
        files,
        profiles,
        directory_modes,
        ca,
        host_keys,
        deploy_key,
        credential: Some(blob.clone()),
        webhook_secret: blob.clone(),
        forge: Some(ForgeSettings { kind: ForgeKind::Gitea, api_url, token: blob.clone(), checks }),
        prune: false,
        submodules: Vec::new(),
        ignored_paths: Vec::new(),
        hosts: Vec::new(),
        is_strict: false,
    })
}

pub(super) fn put(draw: &Draw<'_>, project: &ProjectName) -> Command {
    let mut settings = source_settings(&draw.blob());
    if draw.state.version() >= UNATTENDED {
        let new = Arc::make_mut(&mut settings);
        (new.prune, new.branch) = (draw.flip(), draw.word(&["main", DEFAULT_REF, "refs/tags/v*"]).to_owned());
        new.hosts.extend(draw.flip().then(|| "web:8000=shop.example.com".to_owned()));
    }
    let change = SourceChange::Put { settings, replace: draw.flip() };
    Command::ChangeSource { project: project.clone(), change: Box::new(change) }
}

pub(super) fn change(draw: &Draw<'_>) -> Command {
    let Some((project, source)) = draw.known(draw.state.stored_sources()).filter(|_| !draw.is_odd()) else {
        return put(draw, &draw.known_project());
    };
    let (configured, token) =
        (draw.revision(source.configured), AttemptToken { id: draw.range(1, 1 << 40), hash: draw.hex() });
    let any_commit = || draw.word(&["a", "b", "c"]).repeat(40);
    let commit = source.head.as_ref().filter(|_| !draw.is_odd()).map_or_else(any_commit, |head| head.commit.clone());
    let attempt = draw.revision(source.attempts.last().map_or(configured, |last| last.id));
    let change = match (draw.range(0, 19), source.running()) {
        (0, _) if draw.flip() => return put(draw, project),
        (0, _) => SourceChange::Remove,
        (1, _) => SourceChange::Pause,
        (2..12, _) if source.is_paused => SourceChange::Resume,
        (2, _) => SourceChange::Sync,
        (3..12, _) if source.settings.branch == DEFAULT_REF => {
            SourceChange::FoundBranch { configured, branch: "trunk".to_owned() }
        }
        (5..12, None) if sources::running_commit(draw.state, project, source).is_ok() && source.redeploy.is_none() => {
            SourceChange::Redeploy
        }
        (3, _) => SourceChange::Reported { attempt, problem: draw.text() },
        (4, _) => SourceChange::Await { commit, awaited: draw.text() },
        (5..9, Some(running)) if running.release.is_some() => SourceChange::RenewToken { attempt, token },
        (5..14, Some(running)) if running.release.is_none() => return release(draw, project),
        (5..18, Some(running)) => {
            // Only a build can be interrupted, and only a release deployed.
            let usual = if running.release.is_some() { Ending::Deployed } else { Ending::Interrupted };
            let ending =
                draw.one(&[usual, usual, usual, Ending::Deployed, Ending::Failed, Ending::Failed, Ending::Interrupted]);
            SourceChange::End { attempt, ending, cause: draw.text(), subject: draw.text() }
        }
        (5..17, None) if source.due().is_some() || source.redeploy.is_some() => {
            let commit = source.redeploy.clone().unwrap_or(commit);
            let node = sources::build_nodes(draw.state, Some(source)).first().copied().filter(|_| !draw.is_odd());
            SourceChange::Begin { configured, commit, node: node.unwrap_or_else(|| draw.node()), token }
        }
        _ => {
            let commit = if draw.chance(850) { Ok(any_commit()) } else { Err(draw.text()) };
            SourceChange::Polled { configured, sync: source.sync.filter(|_| draw.chance(900)), commit }
        }
    };
    Command::ChangeSource { project: project.clone(), change: Box::new(change) }
}

fn release(draw: &Draw<'_>, project: &ProjectName) -> Command {
    if draw.state.preview(project).is_some() {
        return super::previews::release(draw, project);
    }
    let Some(present) = draw.state.project(project) else { return super::projects::put(draw) };
    let mut spec = Box::new((**present.spec()).clone());
    let Some(attempt) =
        draw.state.source(project).and_then(|source| source.running()).filter(|_| draw.state.version() >= UNATTENDED)
    else {
        return Command::PutProject { spec, expected_release: None, prune: false };
    };
    spec.services.retain(|_, _| draw.chance(850));
    let source = Some(ReleaseSource { commit: attempt.commit.clone(), dirty: Some(false), ..Default::default() });
    let context = Box::new(ApplyContext {
        stops_in_doubt: draw.is_odd(),
        source_warnings: Some(vec![draw.text()]),
        known_notices: [attempt.number].into(),
        ..Default::default()
    });
    Command::PutRelease { spec, expected_release: None, omitted: Omitted::Kept, source, preview: None, context }
}

/// Most applies of a project with a source come from one of its attempts, usually the last.
pub(super) fn asker(draw: &Draw<'_>, command: &Command) -> Option<Asker> {
    let (Command::PutProject { spec, .. } | Command::PutRelease { spec, .. }) = command else { return None };
    let last = draw.state.source(&spec.name)?.running().filter(|_| draw.chance(800))?;
    let who = caller_name(&spec.name, last.number - u64::from(draw.is_odd()));
    Some(Asker { who, from: "192.0.2.1:9".to_owned(), project: Some(spec.name.clone()) })
}
