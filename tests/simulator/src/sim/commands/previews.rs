//! Makes up the commands of previews: those of people, the leader's listings and seeds, and releases that may be late.

use orchestrator::engine::command::Omitted;
use orchestrator::engine::git::previews;
use orchestrator::engine::model::preview::{PreviewChange, PreviewPhase, PreviewSettings, PullRequestMarks};
use orchestrator::engine::{Command, State};
use proto::id::ProjectName;
use proto::preview::adapt;
use proto::revision::Wall;
use proto::spec::ProjectSpec;
use std::collections::BTreeMap;

use super::draw::{Draw, name};

/// Without a login, a seed, a link or a label.
pub fn preview_settings(max: u32) -> PreviewSettings {
    let domain = "apps.example.net".to_owned();
    let (login, seed, link, label) = Default::default();
    PreviewSettings { domain, max, expire_after_ms: 86_400_000, idle_ms: 60_000, login, seed, link, label }
}

fn of(parent: &ProjectName, change: PreviewChange) -> Command {
    Command::ChangePreview { parent: parent.clone(), change: Box::new(change) }
}

/// What the leader proposes without being asked.
pub fn due_for_previews(state: &State, wall: Wall) -> Vec<Command> {
    let due =
        state.previews().filter(|(project, preview)| previews::next_step(state, project, preview, wall).is_some());
    due.map(|(project, preview)| of(&preview.parent, PreviewChange::Advance(project.clone()))).collect()
}

pub(super) fn change(draw: &Draw<'_>) -> Command {
    let Some((parent, _)) = draw.known(draw.state.preview_policies()) else {
        return enable(draw, &draw.known_project());
    };
    if let Some((number, commit)) = previews::unannounced(draw.state, parent).pop().filter(|_| draw.chance(300)) {
        let (number, commit) = if draw.is_odd() { (draw.range(1, 4), "a".repeat(40)) } else { (number, commit) };
        return of(parent, PreviewChange::Announced { number, commit });
    }
    let any = || name(&format!("{parent}-{}", draw.word(&["pr-1", "pr-2", "demo", "previews"])));
    let Some((project, preview)) = draw.known(draw.state.previews_of(parent)).filter(|_| draw.chance(850)) else {
        return if draw.flip() { of(parent, PreviewChange::Open(any())) } else { listed(draw, parent) };
    };
    let (since, present) = (draw.revision(preview.since), draw.state.project(project));
    let change = match (draw.range(0, 19), present) {
        (0 | 2, _) if draw.flip() => PreviewChange::Disable,
        (0, _) => return enable(draw, parent),
        (1, _) => PreviewChange::Remove(project.clone()),
        (2 | 3, _) => PreviewChange::Reset(if draw.is_odd() { any() } else { project.clone() }),
        (4, _) => PreviewChange::Advance(project.clone()),
        (5, _) => return listed(draw, parent),
        (6..12, Some(present)) if preview.phase == PreviewPhase::Seeding => {
            let volumes = present.spec().volumes.keys().cloned().collect();
            PreviewChange::Reserve { preview: project.clone(), since, node: draw.node(), volumes }
        }
        (6..17, Some(_)) if preview.phase == PreviewPhase::Seeding || draw.is_odd() => {
            let outcome = if draw.chance(700) { Ok(draw.text()) } else { Err(draw.text()) };
            PreviewChange::Seeded { preview: project.clone(), since, outcome }
        }
        _ => return release(draw, project),
    };
    of(parent, change)
}

fn enable(draw: &Draw<'_>, parent: &ProjectName) -> Command {
    let seed = draw.maybe(600, || if draw.is_odd() { draw.known_project() } else { name("staging") });
    let login = (seed.is_some() != draw.is_odd()).then(|| "small".to_owned());
    let expire_after_ms = draw.one(&[60_000, 86_400_000, 86_400_000]);
    let link = draw.maybe(300, || name(&draw.word(&["web", "web:8080", "db", "gone:80"])));
    let label = draw.maybe(250, || draw.word(&["preview", "review"]));
    let usual = preview_settings(draw.range(1, 3) as u32);
    let settings = PreviewSettings { seed, login, expire_after_ms, link, label, ..usual };
    of(parent, PreviewChange::Enable { settings, replace: draw.flip() })
}

fn listed(draw: &Draw<'_>, parent: &ProjectName) -> Command {
    let Some(source) = draw.state.source(parent) else { return super::sources::put(draw, parent) };
    let commit = |number: u64| draw.maybe(700, || (number, format!("{number}{}", draw.word(&["a", "b"]).repeat(39))));
    let open = if draw.chance(850) { Ok(BTreeMap::from_iter((1..=3).filter_map(commit))) } else { Err(draw.text()) };
    let label = draw.state.preview_policy(parent).and_then(|it| it.settings.label.clone()).filter(|_| !draw.is_odd());
    let unlabelled = (1..=3).filter(|_| label.is_some() && draw.chance(300)).collect();
    let marks = PullRequestMarks { label, unlabelled, drafts: (1..=3).filter(|_| draw.chance(250)).collect() };
    of(parent, PreviewChange::Listed { configured: draw.revision(source.configured), open, marks })
}

/// A project that is made up as any other, and nearly always adapted.
pub(super) fn release(draw: &Draw<'_>, project: &ProjectName) -> Command {
    let (Some(preview), Some(terms)) = (draw.state.preview(project), draw.state.preview_terms(project)) else {
        return super::projects::put(draw);
    };
    let mut spec = ProjectSpec { name: project.clone(), ..super::projects::with_database(draw, &preview.parent) };
    if !draw.is_odd() {
        adapt(&mut spec, &terms);
    }
    let preview = (!draw.is_odd()).then(|| draw.revision(preview.id));
    Command::PutRelease {
        spec: Box::new(spec),
        expected_release: None,
        omitted: Omitted::Pruned,
        source: None,
        preview,
        context: Box::default(),
    }
}
