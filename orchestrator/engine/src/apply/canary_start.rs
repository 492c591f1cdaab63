//! Decides whether a change begins with canary steps. An apply and an image update do, and a restart begins unfinished
//! steps again.

use proto_model::id::ProjectName;
use proto_model::load::Answers;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::model::service::whole_hash;
use crate::model::{Canary, CanaryPhase, Origin, Service, Task};
use crate::state::State;

/// Gives a canary to each rollout that has just begun and asks for one. Returns notices for the caller.
pub(super) fn begin(state: &mut State, before: &State, project: &ProjectName, origin: &Origin) -> Vec<String> {
    let mut notices = Vec::new();
    let is_restart = matches!(origin, Origin::Restarted { .. });
    let is_change = matches!(origin, Origin::Applied | Origin::ImagesUpdated { .. });
    for old in before.services_of(project).filter(|old| is_change || is_restart && old.open_canary().is_some()) {
        let Some(new) = state.service(&old.key).filter(|new| is_new_version(old, new)).cloned() else { continue };
        let (Some(spec), Some(mut rollout)) = (new.spec.canary.clone(), new.rollout.clone()) else { continue };
        let (name, unproven) = (&new.key.service, unproven(state, old, &new));
        if let Some(why) = obstacle(state, &new, &unproven) {
            notices.push(format!("service `{name}` is updated without its canary steps, because {why}"));
            continue;
        }
        let shares = Vec::from_iter(spec.steps.iter().map(|step| format!("{step}%"))).join(", then ");
        let each = proto_model::duration::age(spec.each_ms);
        notices.push(format!("the new version of `{name}` first gets {shares} of the requests, for {each} per step"));
        let (phase, round, baseline, results) = (CanaryPhase::Starting, state.revision, Answers::default(), Vec::new());
        rollout.canary =
            Some(Arc::new(Canary { spec, step: 0, phase, percent: 0, round, unproven, baseline, results }));
        state.services.insert(new.key.clone(), Arc::new(Service { rollout: Some(rollout), ..(*new).clone() }));
    }
    notices
}

/// Whether it has a canary setting, and other containers than the version that it would roll back to.
fn is_new_version(old: &Service, new: &Service) -> bool {
    let from = new.rollout.as_ref().and_then(|rollout| rollout.from.as_ref());
    new.spec.canary.is_some()
        && old.spec_hash != new.spec_hash
        && from.is_some_and(|from| whole_hash(&from.spec, &from.volumes) != whole_hash(&new.spec, &new.volumes))
}

fn unproven(state: &State, old: &Service, new: &Service) -> BTreeSet<String> {
    let earlier = old.canary().filter(|canary| canary.phase != CanaryPhase::Promoted);
    let running = state.tasks_of(&new.key).map(|task| &task.spec_hash);
    let left = running.filter(|hash| earlier.is_some_and(|canary| canary.unproven.contains(*hash)));
    left.chain([&new.spec_hash]).cloned().collect()
}

fn obstacle(state: &State, service: &Service, unproven: &BTreeSet<String>) -> Option<String> {
    let serves = |task: &Task| task.is_wanted() && task.status.is_ready() && task.slot.0 <= service.replicas();
    let has_old = state.tasks_of(&service.key).any(|task| serves(task) && !unproven.contains(&task.spec_hash));
    match state.stop_first(service) {
        Some(why) => Some(why.to_string()),
        None => (!has_old).then(|| "no task of the old version is ready".to_owned()),
    }
}
