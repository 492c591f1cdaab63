//! Makes up the commands of image updates: answers of registries, and updates that may be young, rejected or outdated.

use orchestrator::engine::Command;
use orchestrator::engine::image_updates::{due, used_by};
use orchestrator::engine::model::images::{EquivalentImage, ImageChange, ImageUpdate, UpdateSnapshot};
use orchestrator::explain::alerts::image_summary;
use proto::spec::AutoUpdate;
use std::sync::Arc;

use super::draw::Draw;
use super::projects::{cron, put};
use super::settings::alert;

fn digest(draw: &Draw<'_>) -> String {
    format!("sha256:{}", draw.hex())
}

pub(super) fn change(draw: &Draw<'_>) -> Command {
    let (state, checks) = (draw.state, draw.state.image_checks());
    let all = state.projects().flat_map(|project| used_by(state, project));
    let checked = draw.known(all.filter_map(|used| Some((used.lookup.clone()?, used))));
    let Some((lookup, used)) = checked.filter(|_| draw.chance(900)) else { return pin(draw) };
    let (project, image, pins) = (used.project.name.clone(), used.name.to_owned(), used.pins.clone());
    let newest = used.check(state).filter(|_| !draw.is_odd()).map(|check| check.digest.clone());
    let change = match (draw.range(0, 13), newest) {
        (0, _) => ImageChange::Configure { checks: draw.chance(800) },
        (1, _) if draw.flip() => ImageChange::Forget(vec![lookup]),
        (1, _) => ImageChange::Forget(due(state, draw.now, draw.wall).unused),
        (2, _) => image_summary(state, draw.now, draw.wall).unwrap_or_else(|| ImageChange::Summarize {
            previous: checks.summarized_at.filter(|_| !draw.is_odd()),
            summary: Arc::new(alert("images", None)),
        }),
        (3, Some(digest)) => {
            let found = EquivalentImage { digest, pins, architectures: [draw.word(&["x86_64", "aarch64"])].into() };
            ImageChange::FoundEquivalent { project, image, found }
        }
        (4, Some(digest)) => ImageChange::Failed { project, image, digest, cause: draw.text() },
        (5..10, Some(digest)) => {
            let update = ImageUpdate {
                uid: used.project.uid,
                expected_release: used.project.release + u64::from(draw.is_odd()),
                images: [(image, digest)].into(),
                snapshots: Vec::from_iter(draw.maybe(500, || UpdateSnapshot { id: draw.hex(), target: draw.text() })),
                is_automatic: draw.flip(),
            };
            ImageChange::Update { project, update }
        }
        _ => {
            let answer = if draw.chance(800) { Ok(digest(draw)) } else { Err(draw.text()) };
            ImageChange::Checked { lookup, pins, answer }
        }
    };
    change.into()
}

/// Applies a project again, with digests as the API adds them.
fn pin(draw: &Draw<'_>) -> Command {
    let Some(present) = draw.state.project(&draw.known_project()) else { return put(draw) };
    let mut spec = (**present.spec()).clone();
    let setting = draw.maybe(700, || AutoUpdate { schedule: cron(draw), min_age_ms: draw.one(&[0, 60_000]) });
    for service in spec.services.values_mut().filter(|service| service.container.follows_tag()) {
        Arc::make_mut(&mut service.container).image_digest = digest(draw);
        service.auto_update = setting.clone().filter(|_| service.job.is_none());
    }
    Command::PutProject { spec: Box::new(spec.for_version(draw.state.version())), expected_release: None, prune: false }
}
