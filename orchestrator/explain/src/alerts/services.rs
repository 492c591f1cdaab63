//! The conditions of services and releases. One that a host or another service causes becomes a line of that one's.

use proto_model::command;
use proto_model::id::ServiceKey;
use proto_model::states::AlertKind::{
    self, CrashLoop, NoReadyTask, OutOfMemory, PortClosed, PortTaken, ReplicasMissing, RolledBack, RolloutStuck,
};
use proto_model::states::ServiceState;
use proto_model::states::Severity::{self, Critical, Warning};
use std::collections::BTreeMap;

use super::{AT_ONCE, Condition, Conditions, Moment, OUTAGE_MS, PATIENT_MS, SHORT_MS, Words, hosts};
use crate::{Next, crashes, incidents, lost, ports};
use orchestrator_engine::model::alert::service_alert_key as key;
use orchestrator_engine::model::{Node, Origin, Project, Release, RolloutState, Service, Task};
use orchestrator_engine::placement::filter::check_eligible;
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::state::State;

/// Longer than the minute for which one burst of load keeps a service at its limit.
const AT_LIMIT_MS: u64 = 120_000;
/// Visitors get errors while an update leaves a site without a task, and the team is to know within two minutes.
const SITE_UPDATE_MS: u64 = 90_000;

/// The kind, severity and delay of a condition, and what it says of the service.
type Trouble = ((AlertKind, Severity, u64), String);

pub(super) fn find(state: &State, moment: &Moment, found: &mut Conditions) {
    found.extend(
        state
            .projects()
            .filter_map(|project| Some((format!("release/{}", project.name), rolled_back(state, project)?))),
    );
    let watched = state.services().filter(|service| service.is_active() && !service.is_one_off());
    let watched = watched.filter(|service| state.policy(&service.key.project).raises_alerts);
    let troubled: BTreeMap<&ServiceKey, (&Service, Condition)> =
        watched.filter_map(|service| Some((&service.key, (&**service, condition(state, service, moment)?)))).collect();
    let mut effects = Vec::new();
    for (service, condition) in troubled.values() {
        // Its requests fail on tasks that run, whatever its next version waits for.
        let is_own = condition.alert.kind == AlertKind::RequestsFailing;
        let root = if is_own { *service } else { root_cause(service, &troubled) };
        let is_of_host = matches!(troubled[&root.key].1.alert.kind, NoReadyTask | ReplicasMissing);
        let host = Some(root).filter(|_| is_of_host).and_then(|root| failed_host(state, root, found));
        match host {
            Some((key, node)) => effects.push((key, service, condition, node.is_shutting_down())),
            None if root.key != service.key => effects.push((key(&root.key), service, condition, true)),
            None => _ = found.insert(key(&service.key), condition.clone()),
        }
    }
    for (cause, service, effect, keeps_delay) in effects {
        if let Some(cause) = found.get_mut(&cause) {
            cause.absorb(&service.key.project, effect);
            cause.is_expected &= effect.delay_ms >= PATIENT_MS;
            cause.delay_ms = if keeps_delay { cause.delay_ms } else { cause.delay_ms.min(effect.delay_ms) };
        }
    }
}

fn condition(state: &State, service: &Service, moment: &Moment) -> Option<Condition> {
    let key = &service.key;
    if let Some(failing) = failing_requests(state, service, moment) {
        return Some(failing);
    }
    let (grade, what) = crash_loop(state, service, moment)
        .or_else(|| shortage(state, service))
        .or_else(|| stuck(service))
        .or_else(|| port(state, service))
        .or_else(|| scale_limit(service))?;
    let told = crate::why(state, key, None, moment.wall)?;
    let command = command!("ctl why {}", key).into();
    let next = match told.next {
        Next::Nothing => format!("see `{}`", command!("ctl logs {}", key)),
        next => next.to_string(),
    };
    let source = crate::project::deployed_from(state, key).map(|words| format!(" ({words})")).unwrap_or_default();
    let words = Words { summary: format!("{key} {what}"), cause: told.cause + source.as_str(), next, command };
    let is_expected =
        matches!(grade.0, NoReadyTask | ReplicasMissing) && is_starting_normally(state, service, grade.2, moment);
    Some(Condition { is_expected, ..Condition::new(grade, key.to_string(), Some(&key.project), words) })
}

/// Whether the service is being started or updated, and no task has failed or is overdue. The ages come from the tasks,
/// because conditions are not timed without a channel.
fn is_starting_normally(state: &State, service: &Service, delay_ms: u64, moment: &Moment) -> bool {
    let overdue_ms = if delay_ms == SITE_UPDATE_MS { SITE_UPDATE_MS } else { PATIENT_MS };
    let is_on_course = |task: &Task| {
        let is_new = task.setback.is_none() && !task.was_ready && moment.now.since_ms(task.created) < overdue_ms;
        !lost::is_lost(state, task) && (task.is_satisfied() || is_new)
    };
    let is_changing = match crate::service(state, service).state {
        ServiceState::Starting | ServiceState::Updating => true,
        // If it waits for a service that is not ready, that one's condition stands for both.
        ServiceState::Waiting => moment.wall.0.saturating_sub(service.created_at.0) < PATIENT_MS,
        _ => false,
    };
    is_changing
        && crate::worst(state, service, &SlotSet::of(state, service)).is_none_or(|(has_failed, _)| !has_failed)
        && state.tasks_of(&service.key).filter(|task| task.is_wanted()).all(|task| is_on_course(task))
}

/// It has no delay, because an incident has lasted for a while when it is recorded.
fn failing_requests(state: &State, service: &Service, moment: &Moment) -> Option<Condition> {
    let incident = incidents::present(state, service).filter(|_| crash_loop(state, service, moment).is_none())?;
    let key = &service.key;
    let closed_port = ports::closed_in(state, key, None).into_iter().next();
    let routes = incidents::on_routes(service, &incident.latest);
    let words = Words {
        summary: format!("{key} fails {}% of its requests{routes}", incident.latest.percent()),
        cause: incidents::cause(state, key, incident),
        next: closed_port.map_or_else(|| incidents::next(service, incident), |why| format!("{why}; {}", ports::REMEDY)),
        command: incidents::command(key, incident).into(),
    };
    Some(Condition::new((AlertKind::RequestsFailing, Critical, AT_ONCE), key.to_string(), Some(&key.project), words))
}

fn crash_loop(state: &State, service: &Service, moment: &Moment) -> Option<Trouble> {
    let found = crashes::loops(state, service, moment.now).next()?;
    Some(((if found.is_for_memory { OutOfMemory } else { CrashLoop }, Critical, AT_ONCE), found.what().to_owned()))
}

fn shortage(state: &State, service: &Service) -> Option<Trouble> {
    let (counts, set) = (crate::counts(state, service), SlotSet::of(state, service));
    let (serving, wanted) = (counts.ready + counts.complete, if set.has_any() { set.count() } else { 1 });
    if serving >= wanted {
        return None;
    }
    if serving > 0 {
        return Some(((ReplicasMissing, Warning, PATIENT_MS), format!("has {serving} of {wanted} replicas ready")));
    }
    let is_copied =
        state.volumes_in(&service.key.project).any(|v| v.locked_until.is_some() && service.mounts(&v.docker_name));
    let status = crate::service(state, service).state;
    let has_failed = matches!(status, ServiceState::Failed | ServiceState::Degraded | ServiceState::Paused);
    let is_lost = state.tasks_of(&service.key).any(|task| task.is_wanted() && lost::is_lost(state, task));
    let delay_ms = match status {
        _ if is_copied => PATIENT_MS,
        _ if has_failed || is_lost => OUTAGE_MS,
        ServiceState::Updating if !service.spec.routes.is_empty() => SITE_UPDATE_MS,
        _ => PATIENT_MS,
    };
    Some(((NoReadyTask, Critical, delay_ms), "has no ready task".to_owned()))
}

fn scale_limit(service: &Service) -> Option<Trouble> {
    crate::scaling::limit(service)?;
    if crate::scaling::has_unreadable_metric(service) {
        return Some((
            (AlertKind::ScaleMetric, Warning, SHORT_MS),
            "has a scaling metric that cannot be read".to_owned(),
        ));
    }
    Some(((AlertKind::ScaleLimit, Warning, AT_LIMIT_MS), "cannot scale up to meet its load".to_owned()))
}

fn stuck(service: &Service) -> Option<Trouble> {
    let rollout = service.rollout.as_ref()?;
    let what = match &rollout.state {
        // An operator who pauses an update knows of it.
        RolloutState::Paused { .. } if !rollout.failed.is_empty() => "has an update that is paused after a failure",
        RolloutState::Failed { .. } => "has an update that has failed",
        _ => return None,
    };
    Some(((RolloutStuck, Warning, AT_ONCE), what.to_owned()))
}

fn port(state: &State, service: &Service) -> Option<Trouble> {
    if !service.spec.routes.is_empty() && !ports::closed_in(state, &service.key, None).is_empty() {
        return Some(((PortClosed, Critical, PATIENT_MS), "does not listen on the port of its route".to_owned()));
    }
    let problem = crate::port_problem(state, Some(&service.key).filter(|_| !service.spec.ports.is_empty())?)?;
    Some(((PortTaken, Warning, PATIENT_MS), format!("cannot publish port {}", problem.port.published)))
}

/// The service itself, or the troubled one that it waits for in the end. Admission refuses cycles.
fn root_cause<'a>(mut service: &'a Service, troubled: &BTreeMap<&ServiceKey, (&'a Service, Condition)>) -> &'a Service {
    for _ in 0..troubled.len() {
        let key = |name| ServiceKey { project: service.key.project.clone(), service: name };
        match service.unmet_dependencies().find_map(|(name, _)| troubled.get(&key(name.clone()))) {
            Some((dependency, _)) => service = dependency,
            None => break,
        }
    }
    service
}

/// The host whose condition explains all that the service lacks, with the key of that condition.
fn failed_host<'a>(state: &'a State, service: &'a Service, found: &Conditions) -> Option<(String, &'a Node)> {
    let of_node = |node: &'a Node| {
        let is_full = !node.conditions.disk_problem.is_empty();
        let outage = Some(hosts::key(&node.info.hostname))
            .filter(|key| found.get(key).is_some_and(|c| c.alert.kind != AlertKind::ServerDown));
        Some((outage.or_else(|| is_full.then(|| hosts::disk_key(&node.info.hostname)))?, node))
    };
    let of_task = |task: &Task| of_node(state.node(task.node)?);
    let set = SlotSet::of(state, service);
    let mut cause = None;
    for slot in set.iter() {
        let wanted = || state.tasks_in(&service.key, slot).filter(|task| task.is_wanted());
        if wanted().any(|task| task.is_satisfied() && !state.is_task_lost(task)) {
            continue;
        }
        cause = Some(match (wanted().last(), state.volume_node(service, slot).or(set.node_of(slot))) {
            (Some(newest), _) => of_task(newest)?,
            (None, Some(node)) => of_node(state.node(node)?)?,
            (None, None) => only_eligible(state, service, of_node)?,
        });
    }
    // A global service has no slots on lost nodes.
    cause.or_else(|| only_eligible(state, service, of_node))
}

/// A failed host, if all hosts on which the service may run have failed.
fn only_eligible<'a, T>(state: &'a State, service: &Service, failed: impl Fn(&'a Node) -> Option<T>) -> Option<T> {
    let eligible = state.nodes().filter(|node| check_eligible(&service.spec, node).is_ok());
    eligible.map(|node| failed(node)).collect::<Option<Vec<T>>>()?.pop()
}

/// It lasts until a later release has been rolled out, or the file of the one that runs is applied.
fn rolled_back(state: &State, project: &Project) -> Option<Condition> {
    let is_decided = |release: &&Release| match release.origin {
        Origin::Scaled { .. } | Origin::Restarted { .. } | Origin::ServiceDeleted { .. } => false,
        Origin::RolledBack { .. } => true,
        _ => !state
            .services_of(&project.name)
            .filter_map(|s| s.rollout.as_ref())
            .any(|r| r.release == release.number && r.is_running()),
    };
    let last = project.releases.iter().rev().find(is_decided).filter(|release| !release.accepted)?;
    let Origin::RolledBack { of, to, cause } = &last.origin else { return None };
    let name = Some(&project.name).filter(|_| project.deletion.is_none())?;
    let words = Words {
        summary: format!(
            "{} of {name} failed and was rolled back to {}",
            project.release_in_words(*of),
            project.release_in_words(*to)
        ),
        cause: cause.clone(),
        next: "the failed release is not retried; correct the app or its Compose file, and apply again".to_owned(),
        command: command!("ctl rollout history {}/{}", name, cause.split('.').next().unwrap_or_default()).into(),
    };
    Some(Condition::new((RolledBack, Warning, AT_ONCE), name.to_string(), Some(name), words))
}
