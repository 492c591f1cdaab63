//! What an automatic update waits for. A failure of the new image must be the only thing that can roll it back.

use proto_model::id::{ServiceKey, Slot};
use proto_model::revision::Time;
use proto_model::spec::auto_update_problems;

use super::used::UsedImage;
use crate::model::Service;
use crate::model::alert::{FAILURES_COUNTED, FAILURES_WITHIN_MS};
use crate::placement::slot_set::SlotSet;
use crate::state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hold {
    /// The cluster is paused, or is a rehearsal.
    Restored,
    /// Its setting comes from a restored backup, and may have been changed since.
    OldSettings(ServiceKey),
    /// A partial apply or an undo has left a combination that an apply would refuse. With the reason and a hint.
    Refused(String, String),
    /// The image declares a volume at this path, which has no backup.
    AnonymousVolume(ServiceKey, String),
    /// An attempt of the project's Git source is running.
    Source,
    Updating(ServiceKey),
    /// Somebody may be working on its data, or no task would try the image.
    Stopped(ServiceKey),
    Unhealthy(ServiceKey),
}

pub fn hold(state: &State, used: &UsedImage<'_>, now: Time) -> Option<Hold> {
    let project = &used.project.name;
    if state.is_on_hold() || state.is_rehearsal() {
        return Some(Hold::Restored);
    }
    let mut problems = auto_update_problems(used.project.spec()).into_iter();
    if let Some(problem) = problems.find(|problem| used.services.contains(&&problem.service)) {
        return Some(Hold::Refused(problem.message, problem.hint));
    }
    let own = used.keys().find_map(|key| of_user(state, state.service(&key)?));
    let of_source = || state.source(project)?.running().map(|_| Hold::Source);
    let mut services = state.services_of(project).filter(|service| !service.is_one_off());
    own.or_else(of_source).or_else(|| services.find_map(|service| of_service(state, service, now)))
}

/// The path of a volume that the image declares, which only its tasks tell.
pub fn anonymous_volume<'a>(state: &'a State, service: &'a Service) -> Option<&'a String> {
    let mut paths = state.tasks_of(&service.key).flat_map(|task| task.status.volumes.keys());
    paths.find(|path| !service.spec.container.covers(path))
}

/// For the services that get the new image.
fn of_user(state: &State, service: &Service) -> Option<Hold> {
    let key = service.key.clone();
    if state.recovery().and_then(|recovery| recovery.losses.get(&key)).is_some_and(|loss| loss.has_old_settings) {
        return Some(Hold::OldSettings(key));
    }
    if let Some(path) = anonymous_volume(state, service) {
        return Some(Hold::AnonymousVolume(key, path.clone()));
    }
    let would_run = service.spec.job.is_some() || service.is_asleep() || SlotSet::of(state, service).count() > 0;
    (!would_run).then_some(Hold::Stopped(key))
}

fn of_service(state: &State, service: &Service, now: Time) -> Option<Hold> {
    let key = &service.key;
    let keeps_failing = |slot: Slot| {
        let failures = state.alerts().failures.get(&(key.clone(), slot));
        let last = failures.filter(|it| it.spec_hash == service.spec_hash).map_or(&[][..], |it| &it.last);
        last.len() >= FAILURES_COUNTED && last.iter().all(|(at, _)| now.since_ms(*at) < FAILURES_WITHIN_MS)
    };
    let is_well = |slot: Slot| {
        let mut wanted = state.tasks_in(key, slot).filter(|task| task.is_wanted());
        wanted.any(|task| task.is_complete() || task.is_satisfied() && !state.is_task_lost(task))
            && !keeps_failing(slot)
    };
    if service.removing || service.is_updating() {
        Some(Hold::Updating(key.clone()))
    } else if service.is_stopped() {
        Some(Hold::Stopped(key.clone()))
    } else if state.alerts().open_incident(key).is_some() || !SlotSet::of(state, service).iter().all(is_well) {
        Some(Hold::Unhealthy(key.clone()))
    } else {
        None
    }
}
