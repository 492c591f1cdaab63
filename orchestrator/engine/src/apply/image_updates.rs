//! Records what registries have answered, makes the releases of image updates, and queues the weekly summary.
//!
//! # Guarantees
//! An update names the release that it was prepared for, so a second leader's copy of it is refused.

use proto_model::id::ProjectName;
use proto_model::revision::Wall;
use proto_model::states::ChannelType;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::alert_queue::enqueue;
use super::{done, image_records, release};
use crate::image_updates::{UsedImage, is_old_enough, is_rejected, pause_after_failures_ms, used_by};
use crate::model::images::{
    ImageChange, ImageRecord, ImageUpdate, InstalledImage, Lookup, UpdateBackup, UpdateFailure,
};
use crate::model::{Alert, EventKind, Notification, Origin, Project};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::words::first_few;

pub(super) fn change(state: &mut State, change: &ImageChange) -> Outcome {
    let changed = match change {
        ImageChange::Configure { checks } => state.settings.image_checks.replace(*checks) != Some(*checks),
        ImageChange::Checked { lookup, pins, answer } => checked(state, lookup, pins, answer),
        ImageChange::Forget(lookups) => {
            lookups.iter().filter_map(|lookup| state.image_checks.by_lookup.remove(lookup)).count() > 0
        }
        ImageChange::FoundEquivalent { project, image, found } => edit(state, project, image, |record| {
            if record.rejected.iter().any(|rejected| found.pins.contains(rejected)) {
                record.reject(&found.digest);
            }
            (record.equivalent, record.failure) = (Some(found.clone()), None);
        }),
        ImageChange::Update { project, update } => return install(state, project, update),
        ImageChange::Failed { project, image, digest, cause } => failed(state, project, image, digest, cause),
        ImageChange::Summarize { previous, summary } => summarize(state, *previous, summary),
    };
    done(state, changed)
}

fn checked(state: &mut State, lookup: &Lookup, pins: &BTreeSet<String>, answer: &Result<String, String>) -> bool {
    let (wall, latest) = (state.wall, state.latest(state.wall));
    let check = Arc::make_mut(state.image_checks.by_lookup.entry(lookup.clone()).or_default());
    let since_ms = wall.0.abs_diff(std::mem::replace(&mut check.checked_at, wall).0);
    match answer {
        Ok(digest) => {
            // A date in the future comes from a clock that was ahead.
            check.first_seen = if check.digest == *digest { check.first_seen.min(latest) } else { latest };
            let since = |pin: &String| (pin.clone(), check.behind.get(pin).map_or(wall, |since| wall.min(*since)));
            check.behind = pins.iter().filter(|pin| *pin != digest).map(since).collect();
            (check.digest, check.problem, check.failures_in_a_row) = (digest.clone(), String::new(), 0);
        }
        Err(problem) => {
            check.problem = if problem.is_empty() { "the registry gave no digest" } else { problem }.to_owned();
            // One project's requests must not lengthen the delay for all that share the lookup.
            let was_due = check.failures_in_a_row == 0 || since_ms >= pause_after_failures_ms(check.failures_in_a_row);
            check.failures_in_a_row = check.failures_in_a_row.saturating_add(was_due.into());
        }
    }
    true
}

/// Returns whether the project uses the image.
fn edit(state: &mut State, name: &ProjectName, image: &str, change: impl FnOnce(&mut ImageRecord)) -> bool {
    let project = state.projects.get_mut(name).filter(|project| project.spec().users_of(image).next().is_some());
    let Some(project) = project.map(Arc::make_mut) else { return false };
    change(Arc::make_mut(project.images.entry(image.to_owned()).or_default()));
    true
}

fn failed(state: &mut State, project: &ProjectName, image: &str, digest: &str, cause: &str) -> bool {
    let (at, mut is_news) = (state.clock, false);
    let changed = edit(state, project, image, |record| {
        let earlier = record.failure.take().filter(|earlier| earlier.digest == digest);
        is_news = earlier.as_ref().is_none_or(|earlier| earlier.cause != cause);
        let in_a_row = earlier.map_or(1, |earlier| earlier.in_a_row.saturating_add(1));
        record.failure = Some(UpdateFailure { digest: digest.to_owned(), cause: cause.to_owned(), at, in_a_row });
    });
    if is_news {
        state.record(project, EventKind::ImageUpdateFailed, format!("{image} was not updated: {cause}"));
    }
    changed
}

fn install(state: &mut State, name: &ProjectName, update: &ImageUpdate) -> Outcome {
    let Some(project) = state.project(name).filter(|project| project.uid == update.uid).cloned() else {
        return Outcome::Rejected(Rejection::NoProject(name.clone()));
    };
    let replaced = match admit(state, &project, update) {
        Ok(replaced) => replaced,
        Err(why) => return Outcome::Rejected(Rejection::WrongState(why)),
    };
    let mut spec = (**project.spec()).clone();
    for container in spec.services.values_mut().map(|it| &mut it.container).filter(|it| it.follows_tag()) {
        if let Some(digest) = update.images.get(&container.image) {
            Arc::make_mut(container).image_digest.clone_from(digest);
        }
    }
    let images = BTreeSet::from_iter(update.images.keys().cloned());
    let origin = Origin::ImagesUpdated { images: images.clone() };
    let outcome = release::admit_and_put(state, Some(&project), spec, origin, &mut Default::default());
    let Outcome::Project { changed: true, release, .. } = outcome else { return outcome };
    let backup =
        UpdateBackup { release, at: state.wall, images, snapshots: update.snapshots.clone(), is_reverted: false };
    image_records::remember_backup(state, name, backup);
    for ((image, digest), replaced) in update.images.iter().zip(replaced) {
        let installed = InstalledImage { digest: digest.clone(), replaced, at: state.wall };
        edit(state, name, image, |record| {
            record.rejected.retain(|rejected| rejected != digest);
            (record.installed, record.equivalent, record.failure) = (Some(installed), None, None);
        });
        state.record(name, EventKind::ImageUpdated, format!("release {release} has {image} at {digest:.19}"));
    }
    // What `ctl pull` has fetched is older, and the next apply would go back to it.
    if let Some(mut settings) = state.settings_of(Some(name)).cloned() {
        let pulled = settings.pulled.iter_mut().filter(|(image, _)| update.images.contains_key(*image));
        pulled.for_each(|(_, digest)| digest.clear());
        state.put_settings(Some(name), settings);
    }
    outcome
}

/// Returns the digests that each image replaces.
fn admit(state: &State, project: &Project, update: &ImageUpdate) -> Result<Vec<BTreeSet<String>>, String> {
    if project.release != update.expected_release {
        return Err(format!("the project has got release {} in the meantime", project.release));
    }
    // The attempt has resolved its images already.
    if state.source(&project.name).is_some_and(|source| source.building().is_some()) {
        return Err("the project's Git source is deploying a commit".to_owned());
    }
    let used = BTreeMap::from_iter(used_by(state, project).into_iter().map(|used| (used.name, used)));
    let admit_one = |(image, digest): (&String, &String)| {
        let used = used.get(image.as_str()).ok_or_else(|| format!("the project does not use `{image}`"))?;
        admit_digest(state, used, digest, update.is_automatic).map_err(|why| format!("`{image}` {why}"))?;
        Ok(used.pins.iter().filter(|pin| *pin != digest).cloned().collect())
    };
    update.images.iter().map(admit_one).collect()
}

fn admit_digest(state: &State, used: &UsedImage<'_>, digest: &str, is_automatic: bool) -> Result<(), &'static str> {
    let check = used.check(state).filter(|check| check.problem.is_empty() && check.digest == digest);
    let check = check.ok_or("no longer points to that image")?;
    match used.auto_update {
        _ if !is_automatic => Ok(()),
        None => Err("has no `auto_update`"),
        Some(_) if is_rejected(used, digest) => Err("points to an image that was rolled back"),
        Some(setting) if !is_old_enough(state, setting, check) => Err("has not pointed to that image for `min_age`"),
        Some(_) => Ok(()),
    }
}

/// It has no all-clear, and must not wake anybody, so it is kept from PagerDuty.
fn summarize(state: &mut State, previous: Option<Wall>, summary: &Arc<Alert>) -> bool {
    if state.image_checks.summarized_at != previous {
        return false;
    }
    state.image_checks.summarized_at = Some(state.wall);
    state.alerts.notified += 1;
    let (number, began) = (state.alerts.notified, state.wall);
    for (name, channel) in state.alerts.channels.clone() {
        let alert = summary.for_project(channel.project.as_ref());
        if let Some(alert) = alert.filter(|_| channel.channel_type != ChannelType::PagerDuty) {
            enqueue(state, &name, Notification { number, key: format!("images/{number}"), alert, began, ended: None });
        }
    }
    true
}

/// The call, project, object and detail for the audit; `None` for what only the leader does.
pub(super) fn describe(change: &ImageChange) -> Option<(&'static str, &str, String, String)> {
    match change {
        ImageChange::Configure { checks } => {
            Some(("ConfigureCluster", "", "cluster".to_owned(), format!("image-checks {checks}")))
        }
        ImageChange::Update { project, update } => {
            Some(("UpdateImages", project.as_str(), format!("project/{project}"), first_few(update.images.keys(), 3)))
        }
        _ => None,
    }
}
