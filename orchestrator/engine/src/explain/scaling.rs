//! Explains autoscaling and sleep from State. The leader adds the present load: see `load::Observer::describe`.

use proto_model::command;
use proto_model::revision::Wall;
use proto_model::states::ServiceState;

use super::{Explanation, NOTHING_TO_DO, Summary};
use crate::load::describe_limit;
use crate::model::{ScaleLimit, Scaling, Service};
use crate::words::ago;

fn scaling(service: &Service) -> Option<&Scaling> {
    service.scaling.as_deref().filter(|_| service.spec.scale.is_some() && service.is_active())
}

/// The last change of the count, unless a rollback has changed the count since.
pub fn last_change(service: &Service) -> Option<&(Wall, String)> {
    scaling(service).filter(|scaling| scaling.replicas == service.replicas())?.last_change.as_ref()
}

/// Why the service has fewer replicas than its load needs.
pub fn limit(service: &Service) -> Option<String> {
    Some(describe_limit(service, scaling(service)?.limit.as_ref()?))
}

pub(super) fn sleeping() -> Summary<ServiceState> {
    Summary::new(ServiceState::Sleeping, "the next request wakes the service")
}

pub(super) fn why_asleep(service: &Service, wall: Wall) -> Explanation {
    let key = &service.key;
    Explanation {
        now: format!("{key} is sleeping"),
        cause: describe_change(service, wall).unwrap_or_else(|| "the service is scaled to zero".to_owned()),
        next: format!(
            "the service wakes on a request to its route, published port or name, or when you run `{}`",
            command!("ctl start {}", key)
        ),
        detail: Vec::new(),
    }
}

pub(super) fn add_to(told: &mut Explanation, service: &Service, wall: Wall) {
    let Some((scale, scaling)) = service.spec.scale.as_ref().zip(scaling(service)) else { return };
    told.detail.push(format!("the service is autoscaled between {} and {} replicas", scale.min, scale.max));
    let lines = describe_change(service, wall).into_iter().chain(limit(service));
    told.detail.extend(lines.filter(|line| *line != told.cause));
    let next = match scaling.limit.as_ref().filter(|_| told.next == NOTHING_TO_DO) {
        Some(ScaleLimit::Max) => "raise `x-wherry.scale.max` and apply",
        Some(ScaleLimit::Capacity(_)) => {
            "the service scales up as soon as a node can run another replica: add a node, or reduce the reservations"
        }
        Some(ScaleLimit::Canary) | None => return,
    };
    next.clone_into(&mut told.next);
}

fn describe_change(service: &Service, wall: Wall) -> Option<String> {
    last_change(service).map(|(at, change)| format!("{} the service {change}", ago(*at, wall)))
}
