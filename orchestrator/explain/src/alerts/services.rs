//! The conditions of services and releases.

use proto_model::command;
use proto_model::states::AlertKind::{
    self, CrashLoop, NoReadyTask, OutOfMemory, PortClosed, PortTaken, ReplicasMissing, RolledBack, RolloutStuck,
};
use proto_model::states::ServiceState;
use proto_model::states::Severity::{self, Critical, Warning};

use super::origins::{self, Troubled};
use super::{AT_ONCE, Condition, Conditions, Moment, OUTAGE_MS, PATIENT_MS, SHORT_MS, Words};
use crate::causes::{self, words};
use crate::{Next, crashes, failed_requests, incidents, lost, ports};
use orchestrator_engine::model::{Origin, Project, Release, RolloutState, Service, Task};
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{first_few, restore_advice};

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
            .filter_map(|project| Some((format!("release/{}", project.name), rolled_back(state, project, moment)?))),
    );
    let watched = state.services().filter(|service| service.is_active() && !service.is_one_off());
    let watched = watched.filter(|service| state.policy(&service.key.project).raises_alerts);
    let troubled = watched.filter_map(|service| {
        let (condition, causes) = (condition(state, service, moment)?, causes::rank(state, service, moment.now));
        Some((&service.key, Troubled { service, condition, causes }))
    });
    origins::combine(state, moment, &troubled.collect(), found);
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
    let incident = causes::present_incident(state, service).filter(|_| crash_loop(state, service, moment).is_none())?;
    let key = &service.key;
    let closed_port = ports::closed_in(state, key, None).into_iter().next();
    let routes = incidents::on_routes(service, &incident.latest);
    let words = Words {
        summary: format!("{}{routes}", failed_requests::summary(key, &incident.latest)),
        cause: incidents::cause(state, key, incident),
        next: closed_port
            .map_or_else(|| incidents::next(state, service, incident), |why| format!("{why}; {}", ports::REMEDY)),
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
    let (serving, wanted) = (counts.served_slots, if set.has_any() { set.count() } else { 1 });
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
    let problem = crate::port_problem(state, (!service.spec.ports.is_empty()).then_some(&service.key)?)?;
    Some(((PortTaken, Warning, PATIENT_MS), format!("cannot publish port {}", problem.port.published)))
}

/// It lasts until a later release has been rolled out, or the file of the one that runs is applied. An image update
/// ends only the alert of an update of the same images.
fn rolled_back(state: &State, project: &Project, moment: &Moment) -> Option<Condition> {
    let failed = project.releases.iter().rev().find_map(|release| project.numbered(release.rollback_of()?));
    let failed_images = match failed.map(|release| &release.origin) {
        Some(Origin::ImagesUpdated { images }) => Some(images),
        _ => None,
    };
    let is_decided = |release: &&Release| match &release.origin {
        Origin::Scaled { .. } | Origin::Restarted { .. } | Origin::ServiceDeleted { .. } => false,
        Origin::ImagesUpdated { images } if !failed_images.is_some_and(|failed| failed.is_subset(images)) => false,
        Origin::RolledBack { .. } => true,
        _ => !state
            .services_of(&project.name)
            .filter_map(|s| s.rollout.as_ref())
            .any(|r| r.release == release.number && r.is_running()),
    };
    let last = project.releases.iter().rev().find(is_decided).filter(|release| !release.accepted)?;
    let Origin::RolledBack { of, to, cause } = &last.origin else { return None };
    let name = project.deletion.is_none().then_some(&project.name)?;
    let of_outage = causes::behind_rollback(state, name, cause).and_then(|service| {
        service.rollout.as_ref()?.back.as_ref().filter(|back| back.of == *of)?;
        let causes = causes::of_rollout(state, service, moment.now);
        let when = words::when(causes.first()?)?;
        let next = words::steps(state, service, &causes, words::APPLY_AGAIN.to_owned(), moment.now);
        Some((format!("it failed {when}: {cause}"), next))
    });
    let own = "the failed release is not retried; correct the app or its Compose file, and apply again";
    let (told, mut next) = of_outage.unwrap_or_else(|| (cause.clone(), own.to_owned()));
    if let Some(images) = failed_images {
        let (images, list) = (first_few(images, 2), command!("ctl get images -p {}", name));
        next = format!("the newer image of {images} is not installed automatically again; see `{list}`");
    }
    // First, because a long text is cut.
    if let Some(advice) = restore_advice(project, *to, *of, moment.wall) {
        next = format!("no data was restored; if the newer image has damaged it, {advice}. Otherwise, {next}");
    }
    let words = Words {
        summary: format!(
            "{} of {name} failed and was rolled back to {}",
            project.release_in_words(*of),
            project.release_in_words(*to)
        ),
        cause: told,
        next,
        command: command!("ctl rollout history {}/{}", name, cause.split('.').next().unwrap_or_default()).into(),
    };
    Some(Condition::new((RolledBack, Warning, AT_ONCE), name.to_string(), Some(name), words))
}
