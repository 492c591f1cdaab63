//! When an automatic update begins, and for how long the backups from before it are kept.

use proto_model::compat::versions::IMAGE_UPDATES;
use proto_model::id::ProjectName;
use proto_model::revision::{Time, Wall};
use proto_model::spec::AutoUpdate;
use proto_schedule::Schedule;
use std::collections::BTreeMap;

use super::checks::{Questions, questions};
use super::hold::hold;
use super::used::{Standing, UsedImage, used_by};
use crate::model::images::{BACKUPS_SPARED_MS, ImageCheck, Lookup};
use crate::state::State;

/// An update that cannot begin this soon after its time waits for the next one, so that it never begins by day.
pub const UPDATE_WINDOW_MS: u64 = 3_600_000;
/// The delay after a failure doubles from this, up to the length of the window.
const RETRY_MS: u64 = 60_000;
/// How often an update is considered while it is held. Some holds end by time alone.
const HELD_LOOK_MS: u64 = 10_000;

/// The same work is returned until its outcome is recorded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Due {
    pub lookups: Questions,
    /// Answers that no project needs any more.
    pub unused: Vec<Lookup>,
    /// An image name and its new digest. Each gets a release of its own, so that a broken one rejects no other.
    pub updates: BTreeMap<ProjectName, (String, String)>,
    /// When time alone can bring more.
    pub next: Option<Wall>,
}

pub fn due(state: &State, now: Time, wall: Wall) -> Due {
    if state.version() < IMAGE_UPDATES || state.is_on_hold() || state.is_rehearsal() {
        return Due::default();
    }
    let (mut lookups, mut updates) = (questions(state, wall), BTreeMap::new());
    let unused = state.image_checks().by_lookup.keys().filter(|key| !lookups.contains_key(key)).cloned().collect();
    let mut times = Vec::from_iter(lookups.values().filter_map(|question| question.due));
    lookups.retain(|_, question| question.due.is_some_and(|due| due <= wall));
    for project in state.projects() {
        let mut ready = Vec::new();
        for used in used_by(state, project) {
            let Some((at, check)) = update_at(state, &used, now, wall).zip(used.check(state)) else { continue };
            times.push(at.max(Wall(wall.0.saturating_add(if at <= wall { HELD_LOOK_MS } else { 0 }))));
            if at <= wall && hold(state, &used, now).is_none() {
                let has_failed = used.record().is_some_and(|record| record.failure.is_some());
                ready.push((has_failed, (used.name.to_owned(), check.digest.clone())));
            }
        }
        updates.extend(ready.into_iter().min().map(|(_, update)| (project.name.clone(), update)));
    }
    Due { lookups, unused, updates, next: times.into_iter().filter(|time| *time > wall).min() }
}

/// The earliest time for installing the digest that the tag points to; `None` if that is not done automatically.
pub fn update_at(state: &State, used: &UsedImage<'_>, now: Time, wall: Wall) -> Option<Wall> {
    let setting = used.auto_update?;
    // An update asks the registry itself, so a failed check, perhaps another project's, does not cost a night.
    let standing = match used.standing(state, wall) {
        Standing::Failed(check) => used.by_last_answer(state, check),
        standing => standing,
    };
    let Standing::Behind(check, _) = standing else { return None };
    if is_rejected(used, &check.digest) {
        return None;
    }
    let failure = used.record().and_then(|record| record.failure.as_ref()).filter(|it| it.digest == check.digest);
    let pause_ms = failure.map_or(0, |failure| {
        let delay_ms = (RETRY_MS << failure.in_a_row.saturating_sub(1).min(16)).min(UPDATE_WINDOW_MS);
        delay_ms.saturating_sub(now.since_ms(failure.at))
    });
    let from = wall.0.saturating_add(pause_ms.max(too_young_ms(setting, check, state.earliest_at(now, wall))));
    let schedule = Schedule::parse(&setting.schedule.expression, &setting.schedule.timezone).ok()?;
    Some(Wall(schedule.next_after(from.saturating_sub(UPDATE_WINDOW_MS))?.max(from)))
}

fn too_young_ms(setting: &AutoUpdate, check: &ImageCheck, earliest: Wall) -> u64 {
    setting.min_age_ms.saturating_sub(earliest.0.saturating_sub(check.first_seen.0))
}

/// By the time of the last command, without a jump of the clock that is still doubted.
pub fn is_old_enough(state: &State, setting: &AutoUpdate, check: &ImageCheck) -> bool {
    too_young_ms(setting, check, state.earliest(state.wall())) == 0
}

pub fn is_rejected(used: &UsedImage<'_>, digest: &str) -> bool {
    used.record().is_some_and(|record| record.rejected.iter().any(|rejected| rejected == digest))
}

/// The ids of the project's snapshots that no retention may remove, because an alert or an undo may name them.
pub fn spared_snapshots<'a>(state: &'a State, project: &ProjectName) -> impl Iterator<Item = &'a String> {
    let backups = state.project(project).into_iter().flat_map(|project| &project.update_backups);
    let recent = backups.filter(|it| state.earliest(state.wall()).0.saturating_sub(it.at.0) < BACKUPS_SPARED_MS);
    recent.flat_map(|backup| &backup.snapshots).map(|snapshot| &snapshot.id)
}
