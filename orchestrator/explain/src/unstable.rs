//! Finds a service that must not look healthy although its tasks are ready: it keeps crashing, or its port is closed.
//!
//! A crash loop ends by time alone, so unlike the rest of a status, this cannot be cached for a revision of State.

use proto_model::revision::Wall;
use proto_model::states::{AlertKind, ServiceState};

use super::{Summary, crashes, ports};
use orchestrator_engine::model::Service;
use orchestrator_engine::state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unstable {
    /// The kind of its alert.
    pub kind: AlertKind,
    pub reason: String,
}

/// Why a service that is `running` by its tasks is `degraded` at this time.
pub fn of(state: &State, service: &Service, wall: Wall) -> Option<Unstable> {
    if service.is_one_off() {
        return None;
    }
    let now = state.clock().after_ms(wall.0.saturating_sub(state.wall().0));
    if let Some(found) = crashes::loops(state, service, now).next() {
        let kind = if found.is_for_memory { AlertKind::OutOfMemory } else { AlertKind::CrashLoop };
        return Some(Unstable {
            kind,
            reason: format!("{}.{} {}", service.key.service, found.task.slot, found.what()),
        });
    }
    service.spec.routes.first()?;
    let reason = ports::closed_in(state, &service.key, None).into_iter().next()?;
    Some(Unstable { kind: AlertKind::PortClosed, reason })
}

/// A service's status as users are shown it at this time.
pub fn service_at(state: &State, service: &Service, wall: Wall) -> Summary<ServiceState> {
    let summary = super::service(state, service);
    if summary.state == ServiceState::Running
        && let Some(found) = of(state, service, wall)
    {
        return Summary::new(ServiceState::Degraded, found.reason);
    }
    summary
}
