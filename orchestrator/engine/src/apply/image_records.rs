//! Keeps a project's image records in step with its releases: what was rejected, which update an apply must keep, and
//! which backups were made before updates.

use proto_model::compat::versions::IMAGE_UPDATES;
use proto_model::id::ProjectName;
use proto_model::spec::{ProjectSpec, PullPolicy};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::images::{BACKUPS_SPARED_MS, ImageRecord, UPDATE_BACKUPS_KEPT, UpdateBackup};
use crate::model::{EventKind, Origin, Project, Release};
use crate::state::State;
use crate::words::restore_advice;

/// The records for a project whose `releases` end with a new one.
pub(super) fn carried_over(
    state: &mut State,
    present: &Project,
    releases: &[Release],
) -> (BTreeMap<String, Arc<ImageRecord>>, Vec<Arc<UpdateBackup>>) {
    let (mut records, mut backups) = (present.images.clone(), present.update_backups.clone());
    let Some(new) = releases.last().filter(|_| state.version >= IMAGE_UPDATES) else { return (records, backups) };
    if let Origin::RolledBack { to, .. } | Origin::Undone { to, .. } | Origin::ProjectUndone { to } = new.origin {
        for (image, digest) in left_digests(present.spec(), &new.spec) {
            Arc::make_mut(records.entry(image.clone()).or_default()).reject(digest);
            let left = backups.iter_mut().filter(|backup| backup.release > to && backup.images.contains(image));
            left.for_each(|backup| Arc::make_mut(backup).is_reverted = true);
            let message = format!("{image} at {digest:.19} is not installed automatically again");
            state.record(&present.name, EventKind::ImageRejected, message);
        }
    }
    records.retain(|image, _| releases.iter().any(|release| release.spec.users_of(image).next().is_some()));
    (records, backups)
}

pub(super) fn remember_backup(state: &mut State, project: &ProjectName, backup: UpdateBackup) {
    let earliest = state.earliest(state.wall);
    let Some(project) = state.projects.get_mut(project).filter(|_| !backup.snapshots.is_empty()) else { return };
    let backups = &mut Arc::make_mut(project).update_backups;
    backups.retain(|earlier| earliest.0.saturating_sub(earlier.at.0) < BACKUPS_SPARED_MS);
    if backups.len() >= UPDATE_BACKUPS_KEPT {
        backups.remove(backups.iter().position(|earlier| !earlier.is_reverted).unwrap_or(0));
    }
    backups.push(Arc::new(backup));
}

/// The image names that keep their services, each with a digest that those lose.
fn left_digests<'a>(before: &'a ProjectSpec, after: &ProjectSpec) -> BTreeSet<(&'a String, &'a String)> {
    let left = before.services.iter().filter_map(|(name, service)| {
        let (old, new) = (&service.container, &after.services.get(name)?.container);
        let is_left = old.image == new.image && !old.image_digest.is_empty() && old.image_digest != new.image_digest;
        is_left.then_some((&old.image, &old.image_digest))
    });
    left.collect()
}

/// An apply that resolved its images before an update would return to the old digest, whose version may no longer be
/// able to read the data. One that resolved them before the update's rollback would install the broken image again. Only
/// `ctl pull` and `pull_policy: always` ask for such a digest. Returns notices.
pub(super) fn keep_updates(state: &State, present: Option<&Project>, spec: &mut ProjectSpec) -> Vec<String> {
    let Some(present) = present else { return Vec::new() };
    let (pulled, mut kept) = (state.settings_of(Some(&spec.name)).map(|settings| &settings.pulled), BTreeSet::new());
    for (name, service) in &mut spec.services {
        let (image, asked) = (&service.container.image, &service.container.image_digest);
        let Some((image, record)) = present.images.get_key_value(image) else { continue };
        let Some(installed) = &record.installed else { continue };
        let users = || present.spec().users_of(image);
        let Some((_, running)) = users().find(|(user, _)| *user == name).or_else(|| users().next()) else { continue };
        let pin = &running.container.image_digest;
        let is_outdated =
            record.rejected.contains(asked) || *pin == installed.digest && installed.replaced.contains(asked);
        let is_asked_for =
            service.container.pull == PullPolicy::Always || pulled.and_then(|pulled| pulled.get(image)) == Some(asked);
        if is_outdated && !is_asked_for && asked != pin && !pin.is_empty() && service.container.follows_tag() {
            kept.insert(image.clone());
            Arc::make_mut(&mut service.container).image_digest.clone_from(pin);
        }
    }
    let notice =
        |image| format!("`{image}` was updated or rolled back during this apply, and keeps its present digest");
    kept.iter().map(notice).collect()
}

/// For an undo that makes `spec` from release `to`.
pub(super) fn undo_notice(state: &State, project: &Project, to: u64, spec: &ProjectSpec) -> Option<String> {
    let left = left_digests(project.spec(), spec);
    let mut later = project.update_backups.iter().filter(|backup| backup.release > to);
    let first = later.find(|backup| left.iter().any(|(image, _)| backup.images.contains(*image)))?;
    let advice = restore_advice(project, first.release - 1, first.release, state.wall)?;
    Some(format!("the data stays as the newer image has left it; to return to the backup before the update, {advice}"))
}
