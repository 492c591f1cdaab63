//! Whether a project's images are up to date, as `ctl get images`, `ctl why`, the console and the weekly summary say it.

use proto_model::command;
use proto_model::compat::versions::IMAGE_UPDATES;
use proto_model::finding::{Finding, Level};
use proto_model::id::{ProjectName, ServiceKey, ServiceName};
use proto_model::image_name::registry;
use proto_model::limits::CHECKED_IMAGES_MAX;
use proto_model::login::is_refusal;
use proto_model::revision::{Time, Wall};
use proto_model::spec::{AutoUpdate, update_risk};
use proto_model::states::ImageState;
use std::collections::BTreeSet;

use orchestrator_engine::image_updates::{
    Hold, PINS_MAX, Standing, UsedImage, anonymous_volume, hold, is_rejected, update_at, used_by,
};
use orchestrator_engine::model::images::ImageCheck;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, restore_advice, span};

const SWITCH_ON: &str = "ctl cluster settings --image-checks true";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageStatus {
    pub state: ImageState,
    pub detail: String,
    pub behind_since: Option<Wall>,
    pub update_at: Option<Wall>,
    /// It is behind, its check has failed, or its `auto_update` has no effect.
    pub needs_attention: bool,
}

pub fn status(state: &State, used: &UsedImage<'_>, now: Time, wall: Wall) -> ImageStatus {
    let standing = used.standing(state, wall);
    let update_at = update_at(state, used, now, wall);
    let is_updating = |key| state.service(&key).is_some_and(|service| service.is_updating());
    let is_shipped = || used.project.spec().users_of(used.name).all(|(_, it)| !it.container.image_id.is_empty());
    let is_without_effect = used.auto_update.is_some() && is_shipped();
    let (word, detail) = match standing {
        Standing::Skipped if is_without_effect => {
            let hint = "if a registry has it, run `ctl pull` and `ctl apply`";
            (ImageState::Skipped, format!("{}, so `auto_update` has no effect; {hint}", why_skipped(used)))
        }
        Standing::Skipped => (ImageState::Skipped, why_skipped(used).to_owned()),
        Standing::OverLimit => (
            ImageState::Unknown,
            format!(
                "only {CHECKED_IMAGES_MAX} images of a project are checked, each with up to {PINS_MAX} SHA-256 digests"
            ),
        ),
        Standing::Unchecked if used.is_checked_daily(state) => {
            (ImageState::Unknown, "it is waiting for its next check".to_owned())
        }
        Standing::Unchecked => (ImageState::Unknown, "daily checks are off".to_owned()),
        Standing::Failed(check) => {
            let login = command!("ctl registry login {} -p {} --username NAME", registry(used.name), used.project.name);
            let hint = is_refusal(&check.problem).then(|| format!("; if the image is private, run `{login}`"));
            (ImageState::Unknown, format!("the last check has failed: {}{}", check.problem, hint.unwrap_or_default()))
        }
        Standing::Current(_) if used.keys().any(is_updating) => {
            (ImageState::Updating, "a rollout has not finished, so tasks may still run an older image".to_owned())
        }
        Standing::Current(_) => {
            // These do not end by themselves, so they are better known before an update is due.
            let is_lasting =
                |it: &Hold| matches!(it, Hold::OldSettings(_) | Hold::Refused(..) | Hold::AnonymousVolume(..));
            let lasting = used.auto_update.and_then(|_| hold(state, used, now)).filter(is_lasting);
            let waits = lasting.map(|hold| format!("`auto_update` would wait, because {}", of_hold(state, &hold)));
            (ImageState::Current, waits.unwrap_or_default())
        }
        Standing::Equivalent(_) => (ImageState::Current, "only the images of other platforms are newer".to_owned()),
        Standing::Behind(check, _) if is_rejected(used, &check.digest) => (ImageState::Rejected, rejected(used, wall)),
        Standing::Behind(check, since) => match used.auto_update.zip(update_at) {
            Some((setting, at)) => (ImageState::Behind, pending(state, used, setting, (check, since), at, now, wall)),
            None => {
                (ImageState::Behind, format!("to update it, run `{}`", command!("ctl update-images {}", target(used))))
            }
        },
    };
    let behind_since = if let Standing::Behind(_, since) = standing { Some(since) } else { None };
    let needs_attention =
        is_without_effect || matches!(standing, Standing::Behind(..) | Standing::Failed(_) | Standing::OverLimit);
    ImageStatus { state: word, detail, behind_since, update_at, needs_attention }
}

fn rejected(used: &UsedImage<'_>, wall: Wall) -> String {
    let retry = command!("ctl update-images {} --retry", target(used));
    let text = format!("the tag's image was rolled back; wait for a newer one, or run `{retry}`");
    let last = used.project.update_backups.iter().rev().find(|backup| backup.images.contains(used.name));
    let last = last.filter(|backup| backup.is_reverted).map(|backup| backup.release);
    match last.and_then(|release| restore_advice(used.project, release.saturating_sub(1), release, wall)) {
        Some(advice) => format!("{text}. Only if it has damaged the data, {advice}"),
        None => text,
    }
}

/// Naming one service updates all that have its image.
fn target(used: &UsedImage<'_>) -> String {
    used.keys().next().map(|key| key.to_string()).unwrap_or_default()
}

fn why_skipped(used: &UsedImage<'_>) -> &'static str {
    match used.project.spec().users_of(used.name).next().map(|(_, service)| &service.container) {
        _ if used.name.contains('@') => "its name has a digest",
        Some(container) if !container.image_id.is_empty() => "it was built or uploaded, or is only on a node",
        Some(container) if !container.follows_tag() => "its `pull_policy` forbids pulling",
        _ => "no node has pulled it yet",
    }
}

/// What an automatic update waits for.
fn pending(
    state: &State,
    used: &UsedImage<'_>,
    setting: &AutoUpdate,
    (check, since): (&ImageCheck, Wall),
    at: Wall,
    now: Time,
    wall: Wall,
) -> String {
    let failure = used.record().and_then(|record| record.failure.as_ref()).filter(|it| it.digest == check.digest);
    let mut parts = Vec::from_iter(failure.map(|failure| format!("the last update has failed: {}", failure.cause)));
    parts.push(match hold(state, used, now) {
        Some(hold) => format!("`auto_update` waits, because {}", of_hold(state, &hold)),
        None if at <= wall => "`auto_update` is installing it".to_owned(),
        None => format!("`auto_update` installs it in {}", span(at.0 - wall.0)),
    });
    let is_young = wall.0.saturating_sub(check.first_seen.0) < setting.min_age_ms;
    let was_tried = used.record().and_then(|record| record.installed.as_ref()).is_some_and(|it| it.at >= since);
    if is_young && !was_tried && check.first_seen.0.saturating_sub(since.0) > setting.min_age_ms {
        parts.push("the tag may change too often for an image to reach `min_age`".to_owned());
    }
    parts.join("; ")
}

fn of_hold(state: &State, hold: &Hold) -> String {
    match hold {
        Hold::Restored => "the cluster is paused, or is a rehearsal".to_owned(),
        Hold::OldSettings(key) => format!("the settings of {key} come from a restored backup; run `ctl apply`"),
        Hold::Refused(why, hint) => format!("{why}; {hint}"),
        Hold::AnonymousVolume(key, path) => {
            let names = BTreeSet::from_iter(state.tasks_of(key).filter_map(|task| task.status.volumes.get(path)));
            let data = match Vec::from_iter(names)[..] {
                [name] => format!("and with `name: {name}`, which keeps its data"),
                _ => "which starts empty".to_owned(),
            };
            format!(
                "{key} writes to the anonymous volume at `{path}`, which has no backup; mount a named volume there with \
                 `backup`, {data}, or a `tmpfs` if the data is disposable"
            )
        }
        Hold::Source => "the project's Git source is deploying a commit".to_owned(),
        Hold::Updating(key) => format!("{key} has a rollout that has not finished"),
        Hold::Stopped(key) => format!("{key} is stopped, or has no replicas"),
        Hold::Unhealthy(key) => format!("{key} is not healthy; see `{}`", command!("ctl why {}", key)),
    }
}

/// Why an update may damage data beyond repair.
pub fn risk(state: &State, used: &UsedImage<'_>) -> Option<String> {
    let of_image = |key: ServiceKey| {
        let path = anonymous_volume(state, state.service(&key)?)?;
        Some(format!("`{}` writes to the anonymous volume at `{path}`, which has no backup", key.service))
    };
    update_risk(used.project.spec(), used.name).or_else(|| used.keys().find_map(of_image))
}

/// A sentence for an image that needs attention.
pub(crate) fn line(state: &State, used: &UsedImage<'_>, now: Time, wall: Wall) -> Option<String> {
    let status = Some(status(state, used, now, wall)).filter(|status| status.needs_attention)?;
    let how = match status.behind_since {
        Some(since) => format!("is behind its tag (noticed {})", ago(since, wall)),
        None => "may be out of date".to_owned(),
    };
    Some(format!("image {} {how}: {}", used.name, status.detail))
}

/// The lines of `ctl why` for a project, or for one of its services.
pub fn lines(state: &State, project: &ProjectName, only: Option<&ServiceName>, now: Time, wall: Wall) -> Vec<String> {
    let used = state.project(project).into_iter().flat_map(|project| used_by(state, project));
    let asked = used.filter(|used| only.is_none_or(|only| used.services.contains(&only)));
    asked.filter_map(|used| line(state, &used, now, wall)).collect()
}

/// For a cluster in which nobody has decided on the checks, as after an upgrade.
pub fn finding(state: &State) -> Option<Finding> {
    let is_undecided = state.version() >= IMAGE_UPDATES && state.settings().image_checks.is_none();
    let text = "the cluster does not ask registries for newer images, so security fixes go unnoticed";
    let remedy = format!("run `{SWITCH_ON}` to ask once a day without downloading anything, or set it to false");
    is_undecided.then(|| Finding::new("image-checks", Level::Warning, text).remedy(remedy))
}
