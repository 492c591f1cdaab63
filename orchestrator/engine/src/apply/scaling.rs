//! Changes the replica counts of autoscaled services. None of these changes makes a release.

use proto_model::command;
use proto_model::id::ServiceKey;
use proto_model::spec::{ScaleSpec, ServiceSpec};
use std::sync::Arc;

use super::{done, refusal};
use crate::model::{EventKind, ScaleLimit, Scaling, Service};
use crate::outcome::Outcome;
use crate::state::State;

/// Follows a decision of the autoscaler, unless the service has changed in a way that it did not know of.
pub(super) fn scale(state: &mut State, service: &Service, [from, to]: [u32; 2], cause: &str) {
    let is_in_range = service.spec.scale.as_ref().is_some_and(|scale| scale.limit(to) == to);
    if is_in_range && service.replicas() == from && (to > from || !service.is_updating()) {
        set_count(state, service, to, cause);
    }
}

/// `ctl scale`. The autoscaler goes on from that count.
pub(super) fn scale_by_hand(state: &mut State, service: &Service, scale: &ScaleSpec, to: u32) -> Outcome {
    let key = &service.key;
    if scale.limit(to) != to {
        let remedy = match state.preview(&key.project).is_some() {
            true => "a preview has at most one replica",
            false => "for a count outside that range, change `x-wherry.scale` and apply",
        };
        let hint = format!("{remedy}. To stop the service, run `{}`", command!("ctl stop {}", key));
        return refusal::refused(
            key,
            &format!("the service is autoscaled between {} and {} replicas", scale.min, scale.max),
            hint,
        );
    } else if to == 0 && service.is_updating() {
        let hint = format!(
            "see `{}`; `{}` stops all replicas",
            command!("ctl rollout status {}", key),
            command!("ctl stop {}", key)
        );
        return refusal::refused(key, "the service cannot be scaled to zero during an update", hint);
    }
    let changed = service.replicas() != to;
    if changed {
        set_count(state, service, to, "an operator requested it");
    }
    done(state, changed)
}

/// `ctl start`. Returns whether the service was asleep.
pub(super) fn wake(state: &mut State, key: &ServiceKey) -> bool {
    let asleep = state.service(key).filter(|service| service.is_asleep()).cloned();
    asleep.inspect(|service| set_count(state, service, 1, "an operator started it")).is_some()
}

fn set_count(state: &mut State, service: &Service, to: u32, cause: &str) {
    let (kind, what) = match (service.replicas(), to) {
        (0, _) => (EventKind::ServiceWoken, "woke up".to_owned()),
        (_, 0) => (EventKind::ServiceSleeping, "went to sleep".to_owned()),
        (from, _) => (EventKind::ServiceScaled, format!("scaled from {from} to {to}")),
    };
    let change = format!("{what}: {cause}");
    state.record(&service.key, kind, change.clone());
    let scaling = Scaling { replicas: to, last_change: Some((state.wall, change)), limit: None };
    put(state, service, scaling);
}

pub(super) fn note_limit(state: &mut State, service: &Service, limit: Option<&ScaleLimit>) {
    let Some(scaling) = service.scaling.as_deref().filter(|_| service.spec.scale.is_some()) else { return };
    if let Some(limit) = limit {
        let kind = if matches!(limit, ScaleLimit::Metric(_)) {
            EventKind::ScaleMetricUnreadable
        } else {
            EventKind::ScaleLimited
        };
        state.record(&service.key, kind, crate::load::describe_limit(service, limit));
    }
    put(state, service, Scaling { limit: limit.cloned(), ..scaling.clone() });
}

fn put(state: &mut State, service: &Service, scaling: Scaling) {
    let changed = Service { scaling: Some(Arc::new(scaling)), modified: state.revision, ..service.clone() };
    state.services.insert(service.key.clone(), Arc::new(changed));
}

/// The count with which a changed service goes on. It wakes, so that a bad release fails now instead of at a request.
pub(super) fn after_release(present: Option<&Service>, wanted: &ServiceSpec) -> Option<Arc<Scaling>> {
    let present = present.filter(|present| !present.removing);
    let known = present.and_then(|present| present.scaling.clone());
    let Some(scale) = &wanted.scale else { return known };
    let replicas = scale.limit(present.map_or(wanted.replicas, Service::replicas).max(1));
    let last_change = known.filter(|known| known.replicas == replicas).and_then(|known| known.last_change.clone());
    Some(Arc::new(Scaling { replicas, last_change, limit: None }))
}
