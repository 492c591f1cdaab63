//! Explains autoscaling and sleep from State. The leader adds the present load: see `load::Observer::describe`.

use proto_model::command;
use proto_model::id::Slot;
use proto_model::revision::Wall;
use proto_model::states::ServiceState;

use super::{Explanation, Next, Summary};
use orchestrator_engine::load::describe_limit;
use orchestrator_engine::model::{ScaleLimit, Scaling, Service};
use orchestrator_engine::placement::{self, FreeCapacity, preemption};
use orchestrator_engine::state::State;
use orchestrator_engine::words::ago;

fn scaling(service: &Service) -> Option<&Scaling> {
    service.scaling.as_deref().filter(|_| service.spec.scale.is_some() && service.is_active())
}

/// The last change of the count, unless a rollback has changed the count since.
pub fn last_change(service: &Service) -> Option<&(Wall, String)> {
    scaling(service).filter(|scaling| scaling.replicas == service.replicas())?.last_change.as_ref()
}

pub(super) fn has_unreadable_metric(service: &Service) -> bool {
    scaling(service).is_some_and(|scaling| matches!(scaling.limit, Some(ScaleLimit::Metric(_))))
}

/// Why the replica count does not follow the service's load.
pub fn limit(service: &Service) -> Option<String> {
    Some(describe_limit(service, scaling(service)?.limit.as_ref()?))
}

/// Checks that a node could run the sleeping service. The one with its data may be lost or full.
fn check_wake(state: &State, service: &Service) -> Result<(), String> {
    let mut free = FreeCapacity::of(state);
    state.tasks_of(&service.key).for_each(|task| free.release(task));
    let only = state.volume_node(service, Slot(1));
    match placement::place_slot(state, &free, service, only) {
        Err(why) if preemption::find(state, &free, preemption::Claim::of(service), only).is_none() => {
            Err(format!("the service cannot wake now: {why}"))
        }
        _ => Ok(()),
    }
}

pub(super) fn sleeping(state: &State, service: &Service) -> Summary<ServiceState> {
    let obstacle = check_wake(state, service).err();
    Summary::new(ServiceState::Sleeping, obstacle.as_deref().unwrap_or("the next request wakes the service"))
}

pub(super) fn why_asleep(state: &State, service: &Service, wall: Wall) -> Explanation {
    let key = &service.key;
    Explanation {
        now: format!("{key} is sleeping"),
        cause: describe_change(service, wall).unwrap_or_else(|| "the service is scaled to zero".to_owned()),
        next: format!(
            "the service wakes on a request to its route, published port or name, or when you run `{}`",
            command!("ctl start {}", key)
        )
        .into(),
        detail: Vec::from_iter(check_wake(state, service).err()),
    }
}

pub(super) fn add_to(told: &mut Explanation, service: &Service, wall: Wall) {
    let Some((scale, scaling)) = service.spec.scale.as_ref().zip(scaling(service)) else { return };
    told.detail.push(format!("the service is autoscaled between {} and {} replicas", scale.min, scale.max));
    let lines = describe_change(service, wall).into_iter().chain(limit(service));
    told.detail.extend(lines.filter(|line| *line != told.cause));
    let next = match scaling.limit.as_ref().filter(|_| told.next == Next::Nothing) {
        Some(ScaleLimit::Max) => "raise `x-wherry.scale.max` and apply",
        Some(ScaleLimit::Capacity(_)) => {
            "the service scales up as soon as a node can run another replica: add a node, or reduce the reservations"
        }
        Some(ScaleLimit::Metric(_)) => {
            "the service does not scale down, or up by its metric; correct the app or `x-wherry.scale.metric`, and apply"
        }
        Some(ScaleLimit::Canary) | None => return,
    };
    told.next = next.into();
}

fn describe_change(service: &Service, wall: Wall) -> Option<String> {
    last_change(service).map(|(at, change)| format!("{} the service {change}", ago(*at, wall)))
}
