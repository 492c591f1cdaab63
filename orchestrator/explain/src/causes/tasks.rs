//! Finds the causes of missing or failing tasks, and of a failed update.

use proto_model::compat::causes::{Cause as Message, is_failure_of};
use proto_model::id::ProjectName;
use proto_model::revision::Time;
use proto_model::task_state::Phase;

use super::{Cause, Kind, blamed_release, calls, ranked, with_release};
use crate::{counts, crashes, lost, unplaced};
use orchestrator_engine::model::calls::FailingCall;
use orchestrator_engine::model::{Fault, HostFault, Node, Origin, Outage, Release, Service, Task};
use orchestrator_engine::outages::{around, failure_times, host_fault, merged, noticed_within, time_of};
use orchestrator_engine::placement::filter::check_eligible;
use orchestrator_engine::placement::moves::active_on;
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::state::State;

/// A task may fail this long after an outage, when a call that it made during the outage times out.
const TIMEOUT_MS: u64 = 10_000;
/// A new task can fail before the loss of a host is noticed. An outage that is noticed later than this came after it.
const HOST_NOTICED_MS: u64 = 10_000;

pub fn of_tasks(state: &State, service: &Service, now: Time) -> Vec<Cause> {
    if !service.is_active() || service.is_asleep() {
        return Vec::new();
    }
    let mut found = Vec::from_iter(service.unmet_dependencies().map(|(name, _)| Kind::Awaited(name.clone())));
    let (counts, set) = (counts(state, service), SlotSet::of(state, service));
    if counts.served_slots < set.count() || !set.has_any() {
        found.extend(failed_host(state, service, &set));
        found.extend((unplaced(state, service) > 0).then_some(Kind::Placement));
    }
    let failing = failing_task(state, service, now);
    found.extend(failing.map(|_| Kind::Tasks));
    // A finished rollback explains a service only while nothing else is wrong with it.
    let is_present = service.is_updating() || found.is_empty() && !is_rollback_history(state, service);
    let of_update = is_present.then(|| of_rollout(state, service, now));
    // The tasks of a faulty release go on failing during a later outage.
    let failing = failing.filter(|_| of_update.as_deref().and_then(blamed_release).is_none());
    let outages = failing.map(|task| behind_failures(state, service, task, now)).unwrap_or_default();
    let present = found.into_iter().map(Cause::observed).chain(outages.into_iter().map(Cause::of_outage));
    ranked(present.chain(of_update.unwrap_or_default()))
}

/// Why the latest update has failed or was rolled back. It is empty if neither has happened.
pub fn of_rollout(state: &State, service: &Service, now: Time) -> Vec<Cause> {
    let Some(rollout) = &service.rollout else { return Vec::new() };
    let new = state.tasks_of(&service.key).filter(|task| rollout.is_running() && task.spec_hash == service.spec_hash);
    let new_setback = new.filter_map(|task| task.setback.as_ref()).find(|setback| setback.revision > rollout.since);
    let (release, at, message) = match (rollout.first_failure(), &rollout.back) {
        (_, Some(back)) => (back.of, rollout.began, &back.cause),
        (Some((_, failure)), None) => (rollout.release, time_of(state, failure.at), &failure.cause),
        // The leader is about to record it.
        (None, None) if let Some(setback) = new_setback => (rollout.release, now, &setback.cause),
        (None, None) => return Vec::new(),
    };
    // No other service can make an image fail to arrive.
    if matches!(Message::of(message), Message::ImagePull) {
        return with_release(Vec::new(), Some(release), true);
    }
    let outages = merged(&rollout.outages, noticed_within(state, service, at, now, HOST_NOTICED_MS));
    calls::before_release(state, service, at, with_release(outages, Some(release), true))
}

/// Whether a finished rollback no longer explains the service: the project has been applied since, or a call that the
/// service needs has begun to fail.
pub(crate) fn is_rollback_history(state: &State, service: &Service) -> bool {
    let Some((rollback, back)) = service.rollout.as_ref().and_then(|it| Some((it, it.back.as_ref()?))) else {
        return false;
    };
    let mut releases = state.project(&service.key.project).into_iter().flat_map(|project| &project.releases);
    let is_later = |one: &Release| one.number > back.of && one.origin == Origin::Applied && one.at >= rollback.began_at;
    // An apply of the restored file makes no release.
    let is_accepted =
        |one: &Release| one.accepted && matches!(one.origin, Origin::RolledBack { of, .. } if of == back.of);
    let has_begun =
        |call: &FailingCall| call.since > rollback.began && call.is_needed() && state.is_present_call(service, call);
    rollback.is_done()
        && (releases.any(|one| is_later(one) || is_accepted(one)) || state.failing_calls(service).any(has_begun))
}

/// The service whose failure has rolled a release back. Released servers have stored it only in the rollback's `cause`.
pub(crate) fn behind_rollback<'a>(state: &'a State, project: &'a ProjectName, cause: &str) -> Option<&'a Service> {
    state.services_of(project).find(|service| is_failure_of(cause, service.key.service.as_str())).map(|found| &**found)
}

/// The fault of a host, unless the host has been drained, so that nothing needs it.
pub(crate) fn reported_fault(state: &State, node: &Node) -> Option<HostFault> {
    host_fault(node).filter(|_| !node.draining || active_on(state, node.info.id).next().is_some())
}

fn failing_task<'a>(state: &'a State, service: &'a Service, now: Time) -> Option<&'a Task> {
    let is_failing = |task: &&Task| task.is_wanted() && task.setback.is_some() && !task.is_satisfied();
    let failing = state.tasks_of(&service.key).map(|task| &**task).filter(is_failing);
    crashes::loops(state, service, now).map(|found| found.task).chain(failing).find(|task| !lost::is_lost(state, task))
}

/// The outages that have lasted since a task began to fail, or else those at its last failure.
fn behind_failures(state: &State, service: &Service, task: &Task, now: Time) -> Vec<Outage> {
    let status = &task.status;
    let has_own_cause = status.phase == Phase::Failed || status.oom_killed || task.is_stopped_from_outside();
    let Some((first, last)) = failure_times(state, task, now).filter(|_| !has_own_cause) else { return Vec::new() };
    let at = |time: Time, is_wanted: fn(&Outage) -> bool| {
        // Two unrelated services that fail would each name the other.
        let is_other =
            |one: &Outage| one.service != service.key.service && (one.is_dependency || one.fault != Fault::Failing);
        Vec::from_iter(around(state, service, time, now).into_iter().filter(|one| is_other(one) && is_wanted(one)))
    };
    let lasting = at(first, |outage| outage.is_ongoing);
    if !lasting.is_empty() {
        return lasting;
    }
    // A task has made no call before it existed.
    let born = if task.created <= last { task.created } else { Time(0) };
    let timed_out = at(Time(last.0.saturating_sub(TIMEOUT_MS)).max(born), |one| one.is_dependency || !one.is_ongoing);
    // A stopped service refuses calls at once.
    if timed_out.is_empty() { at(last, |one| one.fault == Fault::Stopped && !one.is_ongoing) } else { timed_out }
}

/// The failed host that explains all that the service lacks.
fn failed_host(state: &State, service: &Service, set: &SlotSet) -> Option<Kind> {
    let of_node = |node: &Node| {
        let outage = reported_fault(state, node).map(|fault| Kind::Host(node.info.id, fault));
        outage.or_else(|| (!node.conditions.disk_problem.is_empty()).then_some(Kind::Disk(node.info.id)))
    };
    let of_all_eligible = || {
        let eligible = state.nodes().filter(|node| check_eligible(&service.spec, node).is_ok());
        eligible.map(|node| of_node(node)).collect::<Option<Vec<Kind>>>()?.pop()
    };
    let mut cause = None;
    for slot in set.iter() {
        let wanted = || state.tasks_in(&service.key, slot).filter(|task| task.is_wanted());
        if wanted().any(|task| task.is_satisfied() && !state.is_task_lost(task)) {
            continue;
        }
        let node = wanted().last().map(|newest| newest.node).or(state.volume_node(service, slot)).or(set.node_of(slot));
        cause = Some(match node {
            Some(node) => of_node(state.node(node)?)?,
            None => of_all_eligible()?,
        });
    }
    // A global service has no slots on lost nodes.
    cause.or_else(of_all_eligible)
}
