//! Finds the services of a project that were down when one service's trouble began.
//!
//! This is evidence, and `explain/causes` weighs it. State forgets an outage once it is over, so `apply` keeps what it
//! finds with an incident or a failed rollout.
//!
//! # Guarantees
//! Nothing here reads the events. Servers of different releases may keep different ones, and must store the same outages.

use proto_model::id::{ServiceKey, ServiceName};
use proto_model::revision::{Time, Wall};
use proto_model::spec::DependencyCondition;
use std::collections::BTreeSet;

use crate::model::calls::FailingCall;
use crate::model::outage::OUTAGES_KEPT;
use crate::model::{Fault, HostFault, Node, Outage, Service, Task};
use crate::state::State;

/// How long before a trouble an outage may have begun, and how long after it one may have ended unrecorded.
const NEAR_MS: u64 = 120_000;
/// How long after a trouble its cause may be noticed: a node's lease or a health check has to run out first.
const NOTICED_WITHIN_MS: u64 = 60_000;
/// The start of an incident is known to one report.
pub(crate) const START_UNCERTAIN_MS: u64 = 5_000;
/// A task that has failed counts as serving once it has been ready for this long. A shorter gap is only a restart.
const STEADY_MS: u64 = 10_000;
/// Failures that are further apart than this are not one series. It is three times the longest backoff.
const SERIES_GAP_MS: u64 = 180_000;

/// The outages around `at`, the start of the service's trouble, with the likeliest cause first.
pub fn around(state: &State, service: &Service, at: Time, now: Time) -> Vec<Outage> {
    noticed_within(state, service, at, now, NOTICED_WITHIN_MS)
}

/// Like `around`, without the outages that became known more than `ms` after `at`.
pub fn noticed_within(state: &State, service: &Service, at: Time, now: Time, ms: u64) -> Vec<Outage> {
    let (needed, declared) = (dependencies(state, service), dependencies_by(state, service, Basis::File));
    let outage = |other: &Service| {
        let is_dependency = needed.contains(&other.key.service);
        let is_ongoing = is_down(state, other, now);
        let (fault, since) = match host_loss(state, other, at) {
            None if other.key == service.key => return None,
            None if other.is_stopped() => {
                let open = other.last_stop.filter(|stop| stop.until.is_none());
                (Fault::Stopped, open.map_or(Time(0), |stop| stop.since))
            }
            None => {
                // Of two services that call each other, only the one that failed or was updated first can be the cause.
                let update = service.rollout.as_ref().filter(|it| !it.is_done() || at.since_ms(it.began) <= NEAR_MS);
                let own_start = update.map_or(at, |update| update.began.min(at));
                let is_effect = |since: &Time| {
                    is_dependency && *since >= own_start && depends_on(state, other, &service.key.service)
                };
                let failed = failing(state, other, at, is_ongoing, is_dependency).filter(|since| !is_effect(since));
                // Failures after the start explain what has happened since then.
                match ended_stop(state, service, other, at).filter(|(_, until)| at <= *until || failed.is_none()) {
                    Some((since, _)) => (Fault::Stopped, since),
                    None => (Fault::Failing, failed?),
                }
            }
            Some(loss) => loss,
        };
        // An earlier outage of a dependency counts too, unless the service has since started well without it.
        let is_well = |task: &Task| task.created > since && task.setback.is_none() && has_stayed_ready(task, now);
        let does_without = || is_ongoing && state.tasks_of(&service.key).any(|task| is_well(task));
        // A service that it has only been seen to call may be optional, unless a task has failed on that call.
        let is_fatal = |call: &FailingCall| {
            call.sibling().as_ref() == Some(&other.key.service)
                && state.task(call.task).is_some_and(|it| it.has_failed())
        };
        let is_needed = || declared.contains(&other.key.service) || state.failing_calls(service).any(is_fatal);
        let is_near = at.since_ms(since) <= NEAR_MS || is_dependency && is_needed() && !does_without();
        let is_in_time = since.since_ms(at) <= if fault == Fault::Stopped { START_UNCERTAIN_MS } else { ms };
        let outage = Outage { service: other.key.service.clone(), fault, is_dependency, is_ongoing };
        (is_near && is_in_time).then_some(outage)
    };
    let lasting = state.services_of(&service.key.project).filter(|other| !other.removing && !other.is_one_off());
    let found = Vec::from_iter(lasting.filter_map(|other| outage(other)));
    merged(&[], without_effects(state, service, found))
}

/// Adds the outages of further services, with the likeliest cause first.
pub fn merged(known: &[Outage], found: Vec<Outage>) -> Vec<Outage> {
    let mut all = known.to_vec();
    all.extend(found.into_iter().filter(|new| known.iter().all(|old| old.service != new.service)));
    all.sort_by_cached_key(|one| (!one.is_ongoing, !one.is_dependency, one.fault.clone()));
    all.truncate(OUTAGES_KEPT);
    all
}

/// Whether a service that should have tasks, or was stopped, has none that serves steadily.
pub fn is_down(state: &State, service: &Service, now: Time) -> bool {
    let is_steady = |task: &Task| {
        let is_proven = task.setback.is_none() || has_stayed_ready(task, now);
        task.is_satisfied() && (task.is_complete() || is_proven && is_reachable(state, task))
    };
    (service.is_stopped() || service.replicas() > 0) && !state.tasks_of(&service.key).any(|task| is_steady(task))
}

/// The first and the last failure of the present series in a task's slot.
pub fn failures(state: &State, task: &Task, now: Time) -> Option<(Time, Time)> {
    let failures = state.alerts().failures.get(&(task.service.clone(), task.slot))?;
    let ((first, _), (last, _)) = (failures.last.first()?, failures.last.last()?);
    let is_recent = failures.spec_hash == task.spec_hash && now.since_ms(*last) <= SERIES_GAP_MS;
    is_recent.then_some((failures.since.unwrap_or(*first), *last))
}

/// Like `failures`, for a task that has failed in any way, such as by its health check.
pub fn failure_times(state: &State, task: &Task, now: Time) -> Option<(Time, Time)> {
    failures(state, task, now).or_else(|| {
        let at = task.setback.as_ref()?.at.unwrap_or(task.phase_since);
        Some((at, at))
    })
}

/// The cluster time of a wall time.
pub fn time_of(state: &State, wall: Wall) -> Time {
    Time(state.clock().0.saturating_add(wall.0).saturating_sub(state.wall().0))
}

pub fn host_fault(node: &Node) -> Option<HostFault> {
    match node.is_up() {
        false => Some(HostFault::Down),
        true if node.conditions.dataplane_failed => Some(HostFault::Network),
        true => node.conditions.is_engine_down().then_some(HostFault::Engine),
    }
}

fn has_stayed_ready(task: &Task, now: Time) -> bool {
    task.ready_since.is_some_and(|since| now.since_ms(since) >= STEADY_MS)
}

fn is_reachable(state: &State, task: &Task) -> bool {
    !state.is_task_lost(task) && state.node(task.node).is_some_and(|node| !node.conditions.dataplane_failed)
}

/// The services that must run for this one, by its file or by its calls. One that only has to complete, such as a
/// migration, passes its own on.
pub fn dependencies(state: &State, service: &Service) -> BTreeSet<ServiceName> {
    dependencies_by(state, service, Basis::FileAndCalls)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Basis {
    File,
    FileAndCalls,
}

fn dependencies_by(state: &State, service: &Service, basis: Basis) -> BTreeSet<ServiceName> {
    let (mut needed, mut seen, mut open) = (BTreeSet::new(), BTreeSet::new(), vec![service]);
    while let Some(one) = open.pop() {
        let declared = one.spec.depends_on.iter();
        let declared = declared.map(|(name, on)| (name.clone(), on.condition != DependencyCondition::Completed));
        // A service that calls back the one that depends on it does not need that one.
        let is_callback = |name: &ServiceName| {
            sibling(state, service, name).is_none_or(|callee| callee.spec.depends_on.contains_key(&one.key.service))
        };
        let called = state.observed_callees(one).filter(|_| basis == Basis::FileAndCalls);
        let called = called.filter(|name| **name != service.key.service && !is_callback(name)).cloned();
        for (name, must_run) in declared.chain(called.map(|name| (name, true))) {
            if must_run {
                needed.insert(name.clone());
            }
            let next = sibling(state, service, &name);
            open.extend(next.filter(|_| seen.insert(name)));
        }
    }
    needed
}

fn depends_on(state: &State, service: &Service, other: &ServiceName) -> bool {
    dependencies(state, service).contains(other)
}

/// Another service of the same project.
pub fn sibling<'a>(state: &'a State, of: &Service, name: &ServiceName) -> Option<&'a Service> {
    state.service(&ServiceKey { project: of.key.project.clone(), service: name.clone() }).map(|found| &**found)
}

/// Leaves out the failing services that depend on another one of the list.
fn without_effects(state: &State, service: &Service, mut found: Vec<Outage>) -> Vec<Outage> {
    let down = BTreeSet::from_iter(found.iter().map(|outage| outage.service.clone()));
    found.retain(|outage| {
        let failing = sibling(state, service, &outage.service).filter(|_| outage.fault == Fault::Failing);
        failing.is_none_or(|failing| {
            let is_mutual =
                |name| sibling(state, service, name).is_some_and(|it| depends_on(state, it, &outage.service));
            dependencies(state, failing).intersection(&down).all(is_mutual)
        })
    });
    found
}

/// The fault of a host that has interrupted one of the service's replicas, and since when that is known.
fn host_loss(state: &State, service: &Service, at: Time) -> Option<(Fault, Time)> {
    let is_served = |task: &Task| state.tasks_in(&service.key, task.slot).any(|one| has_served_since(state, one, at));
    let loss = |task: &Task| {
        let node = state.node(task.node)?;
        let (fault, since) = match host_fault(node) {
            Some(HostFault::Down) => (HostFault::Down, node.down_since()?),
            Some(HostFault::Network) => (HostFault::Network, node.dataplane_failed_since.unwrap_or_default()),
            Some(HostFault::Engine) => (HostFault::Engine, node.engine_down_since.filter(|_| state.is_stranded(task))?),
            None => {
                // The tasks of a host that is back may still have to start.
                let is_near = |back: &Time| back.0.abs_diff(at.0) <= NEAR_MS && task.created < *back;
                (HostFault::Down, node.returned.filter(is_near).map(|back| node.last_lost.unwrap_or(back))?)
            }
        };
        Some((Fault::Host { fault, name: node.info.hostname.clone() }, since))
    };
    let tasks = state.tasks_of(&service.key).filter(|task| service.is_active() && !task.is_complete());
    let interrupted = tasks.filter(|task| task.was_ready && !is_served(task));
    interrupted.filter_map(|task| loss(task)).max_by_key(|(_, since)| *since)
}

fn has_served_since(state: &State, task: &Task, at: Time) -> bool {
    let has_stayed = state.node(task.node).is_some_and(|node| node.returned.is_none_or(|back| back < at));
    task.ready_since.is_some_and(|since| since <= at) && has_stayed && is_reachable(state, task)
}

/// The start and the end of the other service's latest stop, unless it was serving again by `at`. A service that was
/// stopped for as long itself has not suffered from it.
fn ended_stop(state: &State, service: &Service, other: &Service, at: Time) -> Option<(Time, Time)> {
    let stop = other.last_stop?;
    let until = stop.until.filter(|until| at.since_ms(*until) <= NEAR_MS && other.replicas() > 0)?;
    let is_shared = service.last_stop.is_some_and(|own| own.since <= at && own.until >= Some(until));
    let is_back = |task: &Task| {
        task.is_wanted() && (has_served_since(state, task, at) || task.is_complete() && task.phase_since <= at)
    };
    (!is_shared && !state.tasks_of(&other.key).any(|task| is_back(task))).then_some((stop.since, until))
}

/// Since when the service's tasks have failed, if none has served throughout. After an update of that service, the
/// failures are its release's.
fn failing(state: &State, service: &Service, at: Time, is_ongoing: bool, is_dependency: bool) -> Option<Time> {
    let is_updated = service.rollout.as_ref().is_some_and(|rollout| {
        let replaces =
            rollout.back.is_some() || rollout.from.as_ref().is_some_and(|f| f.spec_hash != service.spec_hash);
        replaces && at.since_ms(rollout.began) <= NEAR_MS
    });
    let tasks = || state.tasks_of(&service.key).filter(|task| task.is_wanted() && !task.is_complete());
    if is_updated || !is_ongoing && tasks().any(|task| has_served_since(state, task, at)) {
        return None;
    }
    let since = |task: &Task| {
        let (since, _) = failure_times(state, task, at)?;
        let has_lasted = task.ready_since.is_some_and(|ready| ready.since_ms(since) >= STEADY_MS);
        (is_ongoing || is_dependency || has_lasted).then_some(since)
    };
    tasks().filter_map(|task| since(task)).min()
}
