//! Records when a service's requests begin and cease to fail, and rolls back an update that has made them fail.

use proto_model::compat::versions::OUTAGES;
use proto_model::id::{ProjectName, ServiceKey, Slot};
use proto_model::revision::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::rollout;
use crate::model::incident::{INCIDENTS_KEPT, PROJECT_INCIDENTS_KEPT, UPDATE_WATCHED_MS};
use crate::model::{ErrorStep, EventKind, FailedRequests, Incident, Origin, Outage, RolloutState, Service};
use crate::outages::{self, START_UNCERTAIN_MS};
use crate::reason::Reason;
use crate::state::State;
use crate::words::span;

/// Errors that begin within this time after a release was rolled out are said to have begun with it.
const WITH_RELEASE_MS: u64 = 120_000;

pub(super) fn step(state: &mut State, key: &ServiceKey, step: &ErrorStep) {
    let Some(service) = state.service(key).cloned() else { return };
    let wall = state.wall;
    let before = |ms: &u64| Wall(wall.0.saturating_sub(*ms));
    match (step, state.alerts.open_incident(key).cloned()) {
        (ErrorStep::Begin { ago_ms, figures }, None) if service.is_active() => {
            begin(state, &service, before(ago_ms), figures)
        }
        // The failure of whole routes has a start and a cause of its own.
        (ErrorStep::Begin { ago_ms, figures }, Some(open)) if open.latest.is_of_paths && !figures.is_of_paths => {
            let began = before(ago_ms).max(open.began);
            end(state, &service, open, began);
            begin(state, &service, began, figures);
        }
        (ErrorStep::Revise(figures), Some(open)) => {
            let rank = |figures: &FailedRequests| (!figures.is_of_paths, figures.percent());
            let worst = if rank(figures) > rank(&open.worst) { figures } else { &open.worst }.clone();
            let outages = with_later_outages(state, &service, open.began, &open.outages);
            replace_open(state, key, Incident { latest: figures.clone(), worst, outages, ..open });
        }
        (ErrorStep::End { ago_ms }, Some(open)) => end(state, &service, open, before(ago_ms)),
        (ErrorStep::RollBack { since, figures }, _)
            if state.guarded_rollout(&service).is_some_and(|r| r.since == *since) =>
        {
            stop_update(state, &service, figures)
        }
        _ => {}
    }
}

/// A rollback can bring a bug back. So if an outage may explain the errors, the update pauses and an operator decides.
fn stop_update(state: &mut State, service: &Service, figures: &FailedRequests) {
    let (key, (needed, others)) = (&service.key, outages_in_update(state, service));
    let cause = format!("errors rose during the update: {figures}");
    // None of these can be refused: a guarded rollout has a release to go back to.
    let _ = rollout::fail_slot(state, key, Slot(1), None, &cause);
    // An outage that was over before the new tasks served must not excuse the release.
    let _ = rollout::edit(state, key, |rollout| rollout.outages = outages::merged(&needed, others));
    let Some(outage) = needed.first() else {
        let _ = rollout::roll_back(state, key, &Reason::NewTaskFailed);
        return;
    };
    state.record(key, EventKind::RolloutPaused, format!("{cause}. It was not rolled back, because {outage}"));
    // `ctl why` and `ctl apply` name the outage themselves.
    let cause = format!("{cause}. It was not rolled back, because an outage may explain that");
    let _ = rollout::edit(state, key, |rollout| rollout.state = RolloutState::Paused { cause });
}

/// The outages since the new tasks began to serve or the update was resumed: those of what the service or a proxy in
/// front of it needs, and the others. A database counts as needed even without `depends_on`.
fn outages_in_update(state: &State, service: &Service) -> (Vec<Outage>, Vec<Outage>) {
    if state.version < OUTAGES {
        return Default::default();
    }
    let (key, now) = (&service.key, state.clock);
    let new = state.tasks_of(key).filter(|task| task.spec_hash == service.spec_hash);
    let serving_since = new.filter_map(|task| task.ready_since).min().unwrap_or(now);
    let resumed_at = service.rollout.as_ref().and_then(|rollout| rollout.resumed_at);
    let serving_since = serving_since.max(resumed_at.unwrap_or_default());
    let is_needed = |outage: &Outage| {
        let other = outages::sibling(state, service, &outage.service).filter(|other| other.key != *key);
        other.is_some_and(|other| outage.is_dependency || other.spec.is_database())
    };
    let proxies = state.services_of(&key.project).filter(|other| other.spec.is_proxy_for(&key.service, &service.spec));
    let mut all = Vec::new();
    for one in [service].into_iter().chain(proxies.map(|proxy| &**proxy)) {
        let found = [now, serving_since].into_iter().flat_map(|at| outages::around(state, one, at, now));
        for outage in found.filter(is_needed) {
            let is_dependency = outage.is_dependency && one.key == *key;
            all = outages::merged(&all, vec![Outage { is_dependency, ..outage }]);
        }
    }
    (all, outages::around(state, service, now, now).into_iter().filter(|outage| !is_needed(outage)).collect())
}

fn begin(state: &mut State, service: &Service, began: Wall, figures: &FailedRequests) {
    let (key, outages) = (&service.key, with_later_outages(state, service, began, &[]));
    let (release, after_ms) = release_before(state, &key.project, began).unzip();
    let is_after_release = state.version >= OUTAGES && after_ms.is_some_and(|ms| ms > UPDATE_WATCHED_MS);
    let with = match (outages.first(), release) {
        (Some(outage), _) => format!("; this began when {outage}"),
        (None, Some(number)) if is_after_release => format!("; this began after release {number}"),
        (None, Some(number)) => format!("; this began with release {number}"),
        (None, None) => String::new(),
    };
    state.record(key, EventKind::ErrorsBegan, format!("{figures}{with}"));
    let (latest, worst) = (figures.clone(), figures.clone());
    let incident = Incident { began, ended: None, release, latest, worst, is_after_release, outages };
    state.alerts.incidents.entry(key.clone()).or_default().push(Arc::new(incident));
}

fn end(state: &mut State, service: &Service, open: Incident, at: Wall) {
    let (key, ended) = (&service.key, at.max(open.began));
    state.record(key, EventKind::ErrorsEnded, format!("requests failed for {}", span(ended.0 - open.began.0)));
    let outages = with_later_outages(state, service, open.began, &open.outages);
    replace_open(state, key, Incident { ended: Some(ended), outages, ..open });
    forget_oldest(state);
}

/// An outage may be noticed only after the incident has been recorded.
fn with_later_outages(state: &State, service: &Service, began: Wall, known: &[Outage]) -> Vec<Outage> {
    if state.version < OUTAGES {
        return Vec::new();
    }
    outages::merged(known, outages::around(state, service, outages::time_of(state, began), state.clock))
}

/// The release that was being rolled out at that time, or just before, and how long before. It may have changed only
/// another service.
fn release_before(state: &State, project: &ProjectName, began: Wall) -> Option<(u64, u64)> {
    let release = state.project(project)?.releases.iter().rfind(|release| {
        release.at.0 <= began.0.saturating_add(START_UNCERTAIN_MS) && !matches!(release.origin, Origin::Scaled { .. })
    })?;
    let rollouts = state.services_of(project).filter_map(|service| service.rollout.as_ref());
    let own = rollouts.filter(|rollout| rollout.release == release.number);
    let ended = own.filter_map(|rollout| rollout.ended_at.or(rollout.is_running().then_some(began))).max();
    let after_ms = began.0.saturating_sub(ended.unwrap_or(release.at).0);
    (after_ms <= WITH_RELEASE_MS).then_some((release.number, after_ms))
}

fn replace_open(state: &mut State, key: &ServiceKey, incident: Incident) {
    if let Some(last) = state.alerts.incidents.get_mut(key).and_then(|all| all.last_mut()) {
        *last = Arc::new(incident);
    }
}

/// Over either limit, the project with the most ended incidents loses its oldest.
fn forget_oldest(state: &mut State) {
    let mut ended = BTreeMap::<_, Vec<_>>::new();
    for (key, all) in &state.alerts.incidents {
        ended.entry(&key.project).or_default().extend(all.iter().filter_map(|one| Some((one.ended?, key))));
    }
    let is_full = ended.values().map(Vec::len).sum::<usize>() > INCIDENTS_KEPT;
    let largest = ended.values().max_by_key(|own| (own.len(), std::cmp::Reverse(own.iter().min())));
    let oldest = largest.filter(|own| is_full || own.len() > PROJECT_INCIDENTS_KEPT).and_then(|own| own.iter().min());
    let Some(key) = oldest.map(|(_, key)| (*key).clone()) else { return };
    let rest = Vec::from_iter(state.alerts.incidents.remove(&key).into_iter().flatten().skip(1));
    if !rest.is_empty() {
        state.alerts.incidents.insert(key, rest);
    }
}
