//! When a service that scales to zero sleeps: after `scale.idle` without use, unless a job or its data keeps it awake.

use proto_model::revision::Time;
use proto_model::spec::ScaleSpec;

use crate::model::Service;
use crate::state::State;

#[derive(Debug)]
pub(super) struct IdleTimer {
    /// The autoscaler resets this at each report of use, and while it holds the replica count.
    pub(super) last_used: Time,
}

impl IdleTimer {
    pub(super) fn should_sleep(&mut self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> bool {
        if scale.min == 0 && reason_to_be_awake(state, service).is_some() {
            self.last_used = now;
        }
        scale.min == 0 && now.since_ms(self.last_used) >= scale.idle_ms()
    }
}

/// What wakes the service and keeps it awake, apart from its clients.
pub(super) fn reason_to_be_awake(state: &State, service: &Service) -> Option<String> {
    of_job(state, service).or_else(|| of_data(state, service))
}

fn of_job(state: &State, service: &Service) -> Option<String> {
    let key = &service.key;
    let mut dependents = state.services_of(&key.project).filter(|s| s.spec.depends_on.contains_key(&key.service));
    let job = dependents.find(|s| state.job(&s.key).is_some_and(|record| record.active().next().is_some()))?;
    Some(format!("the job `{}` needs it", job.key.service))
}

/// Drains, alerts and uptime monitors go by tasks. They would overlook a service that slept through such trouble.
fn of_data(state: &State, service: &Service) -> Option<String> {
    state.local_copies(service).into_iter().find_map(|volume| match state.node(volume.key.node)? {
        _ if state.is_volume_lost(volume) => Some(format!("volume {} cannot be reached", volume.key.title())),
        node => node.draining.then(|| format!("{}, which has its data, is being drained", node.info.hostname)),
    })
}
