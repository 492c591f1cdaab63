//! The words for a service whose requests fail, or have failed.

use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::revision::Wall;
use proto_model::route::Route;
use proto_schedule::{rfc3339, utc};

use super::causes::{self, Cause, present_incident, words};
use super::{Explanation, Next, failed_requests};
use orchestrator_engine::model::{FailedRequests, Incident, Rollout, Service};
use orchestrator_engine::outages::time_of;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, first_few, span};

/// How long `ctl why` mentions an incident that has ended.
const MENTIONED_MS: u64 = 86_400_000;
/// How long after an update it mentions a rise of errors that has not become an incident.
const RISE_MENTIONED_MS: u64 = 120_000;
const SUSPECTS_NAMED: usize = 3;

/// The share, the statuses, the paths, the start, and what else happened then.
pub fn cause(state: &State, key: &ServiceKey, incident: &Incident) -> String {
    let figures = if incident.ended.is_some() { &incident.worst } else { &incident.latest };
    let (routes, circumstances) = state.service(key).map_or_else(Default::default, |service| {
        let causes = causes::of_incident(state, service, incident, state.clock());
        (on_routes(service, figures), words::circumstances(state, service, &causes))
    });
    let of_open = state.service(key).filter(|_| incident.ended.is_none());
    let outdated = of_open.and_then(|service| failed_requests::outdated(state, service, figures));
    let earlier = outdated.map(|words| format!("{words}. Before it, ")).unwrap_or_default();
    format!("{earlier}{figures}{routes}; this began at {}{circumstances}", utc(incident.began.0))
}

/// Says where the requests fail, unless that is on all routes of the service.
pub fn on_routes(service: &Service, figures: &FailedRequests) -> String {
    let failing = Vec::from_iter(service.spec.routes.iter().filter(|route| figures.routes.contains(&route.name)));
    if failing.is_empty() || failing.len() == service.spec.routes.len() {
        return String::new();
    }
    let address = |route: &Route| {
        let rule = route.check().ok()?;
        Some(format!("{}{}", rule.claims().first()?, rule.paths().first().unwrap_or(&"")))
    };
    let named = failing.into_iter().map(|route| address(route).unwrap_or_else(|| route.name.clone()));
    format!(" (at {:.200})", Vec::from_iter(named).join(", "))
}

/// Shows the incident's paths and log lines, also after its end.
pub fn command(key: &ServiceKey, incident: &Incident) -> CommandLine {
    command!("ctl why {} --since {}", key, rfc3339(incident.began.0))
}

/// The services behind this one whose logs may have the cause. Those that the incident's release has updated come first.
pub fn backends(state: &State, key: &ServiceKey, incident: &Incident) -> Vec<String> {
    let all = state.service(key).into_iter().flat_map(|service| state.with_backends(service).skip(1));
    let mut all = Vec::from_iter(all.filter(|one| one.spec.job.is_none() && !one.spec.is_database() && !one.removing));
    let is_updated = |one: &Service| one.rollout.as_ref().is_some_and(|own| Some(own.release) == incident.release);
    all.sort_by_key(|one| !is_updated(one));
    all.into_iter().map(|one| one.key.service.to_string()).collect()
}

pub(super) fn next(state: &State, service: &Service, incident: &Incident) -> String {
    let look = format!("`{}` shows the failing paths and the log lines", command(&service.key, incident));
    let causes = causes::of_incident(state, service, incident, state.clock());
    steps(state, service, &causes, &incident.latest, look)
}

fn steps(state: &State, service: &Service, causes: &[Cause], figures: &FailedRequests, look: String) -> String {
    // An app that asks its visitors to come back later may be doing what its release is meant to do.
    let own = if figures.has_retry_after { look } else { with_undo(state, look, service, causes) };
    failed_requests::with_silence(words::steps(state, service, causes, own, state.clock()), &service.key, figures)
}

/// Adds the command that undoes the release to blame, if that is the latest update of the service or of a backend. If it
/// updated several of them, nothing tells which one fails, so only the whole release is offered. A database is left
/// alone, since its earlier version may not read the data.
fn with_undo(state: &State, look: String, service: &Service, causes: &[Cause]) -> String {
    let (Some(release), project) = (causes::blamed_release(causes), &service.key.project) else { return look };
    let is_updated = |one: &Service| {
        let rollout = one.rollout.as_ref().filter(|rollout| rollout.release == release);
        rollout.is_some_and(|rollout| rollout.back.is_none() && rollout.from.is_some())
    };
    let is_suspect = |one: &&Service| is_updated(one) && (one.key == service.key || !one.spec.is_database());
    let suspects = Vec::from_iter(state.with_backends(service).filter(is_suspect));
    if let [one] = suspects[..] {
        return format!(
            "{look}. To return to the previous version, run `{}`",
            command!("ctl rollout undo {}", one.key)
        );
    } else if suspects.is_empty() {
        return look;
    }
    let names = first_few(suspects.iter().map(|one| format!("`{}`", one.key.service)), SUSPECTS_NAMED);
    let updated = format!("{look}. Release {release} updated several services that may be at fault: {names}");
    let is_latest = state.project(project).is_some_and(|project| project.release == release);
    match is_latest && !state.services_of(project).any(|one| is_updated(one) && one.spec.is_database()) {
        true => format!("{updated}. To undo the whole release, run `{}`", command!("ctl rollout undo -p {}", project)),
        false => updated,
    }
}

/// The cause and the next step, if this route's requests fail.
pub(super) fn of_route(state: &State, key: &ServiceKey, route: &Route) -> Option<(String, String)> {
    let service = state.service(key)?;
    let incident = present_incident(state, service).filter(|incident| incident.latest.routes.contains(&route.name))?;
    // `ctl apply` prints this.
    let outdated = failed_requests::outdated(state, service, &incident.latest);
    Some((outdated.unwrap_or_else(|| cause(state, key, incident)), next(state, service, incident)))
}

/// Failing requests are the cause if nothing else is wrong, and otherwise a detail.
pub(super) fn add_to(told: &mut Explanation, state: &State, service: &Service, wall: Wall) {
    let key = &service.key;
    match present_incident(state, service) {
        Some(open) if told.next == Next::Nothing => {
            (told.cause, told.next) = (cause(state, key, open), next(state, service, open).into())
        }
        Some(open) => told.detail.push(format!("{}; {}", cause(state, key, open), next(state, service, open))),
        None if let Some((cause, next)) = of_front(state, service).filter(|_| told.next == Next::Nothing) => {
            (told.cause, told.next) = (cause, next.into())
        }
        None => told.detail.extend(last_ended(state, key, wall)),
    }
}

/// Errors that rose during an update, while it is too early for an incident. Only the leader knows of them.
#[derive(Debug)]
pub(crate) struct Rise<'a> {
    pub service: &'a Service,
    pub cause: String,
    pub next: String,
    pub command: CommandLine,
}

/// `regressed` gives the services whose errors rose during a release.
pub(crate) fn rises<'a>(
    state: &'a State,
    project: &ProjectName,
    wall: Wall,
    regressed: impl FnOnce(u64) -> Vec<(ServiceKey, FailedRequests)>,
) -> Vec<Rise<'a>> {
    let rollouts = state.services_of(project).filter_map(|service| service.rollout.as_ref());
    let is_recent = |rollout: &&Rollout| {
        rollout.back.is_none() && rollout.ended_at.is_none_or(|at| wall.0.saturating_sub(at.0) < RISE_MENTIONED_MS)
    };
    let Some(latest) = rollouts.max_by_key(|one| one.release).filter(is_recent) else { return Vec::new() };
    let rise = |(key, figures): (ServiceKey, FailedRequests)| {
        let last = state.alerts().incidents.get(&key).and_then(|all| all.last());
        let is_recorded = last.is_some_and(|incident| incident.release == Some(latest.release));
        let service = state.service(&key).filter(|service| !is_recorded && service.is_active())?;
        let command = command!("ctl why {} --since 5m", key);
        let causes = causes::of_rising_errors(state, service, latest, time_of(state, wall));
        let when = causes.first().and_then(words::when).map(|when| format!(", {when}")).unwrap_or_default();
        let next = steps(state, service, &causes, &figures, format!("`{command}` shows the failing paths"));
        Some(Rise { service, cause: format!("errors rose during the update{when}: {figures}"), next, command })
    };
    regressed(latest.release).into_iter().filter_map(rise).collect()
}

/// Repeats the warning of `ctl apply`, for the service with the route and for the updated service behind it.
pub fn add_regression_warning(
    told: &mut Explanation,
    state: &State,
    key: &ServiceKey,
    wall: Wall,
    regressed: impl FnOnce(u64) -> Vec<(ServiceKey, FailedRequests)>,
) {
    let Some(service) = state.service(key).filter(|_| told.next == Next::Nothing) else { return };
    let latest = state.project(&key.project).map(|project| project.release);
    let is_behind = |front: &Service| {
        front.spec.is_proxy_for(&key.service, &service.spec)
            && service.rollout.as_ref().map(|own| own.release) == latest
    };
    let all = rises(state, &key.project, wall, regressed);
    if let Some(rise) = all.iter().find(|rise| rise.service.key == *key) {
        (told.cause, told.next) = (rise.cause.clone(), rise.next.clone().into());
    } else if let Some(rise) = all.iter().find(|rise| is_behind(rise.service)) {
        (told.cause, told.next) = (in_front(rise.service, &rise.cause), rise.next.clone().into());
    }
}

/// The same for a project.
pub fn add_regression_to_project(
    told: &mut Explanation,
    state: &State,
    project: &ProjectName,
    wall: Wall,
    regressed: impl FnOnce(u64) -> Vec<(ServiceKey, FailedRequests)>,
) {
    if told.next == Next::Nothing
        && let Some(rise) = rises(state, project, wall, regressed).into_iter().next()
    {
        (told.cause, told.next) = (format!("{}: {}", rise.service.key.service, rise.cause), rise.next.into());
    }
}

fn in_front(front: &Service, cause: &str) -> String {
    format!("at `{}`, which depends on this service: {cause}", front.key.service)
}

/// The cause and the next step, if the requests of a service in front of this one fail because of its update, or with
/// the status of a proxy whose backend does not answer.
fn of_front(state: &State, service: &Service) -> Option<(String, String)> {
    let release = service.rollout.as_ref().filter(|rollout| rollout.back.is_none()).map(|rollout| rollout.release);
    let mut others = state.services_of(&service.key.project);
    others.find_map(|front| {
        let open =
            present_incident(state, front).filter(|_| front.spec.is_proxy_for(&service.key.service, &service.spec))?;
        let blamed = causes::blamed_release(&causes::of_incident(state, front, open, state.clock()));
        let is_bad_gateway = matches!(open.latest.statuses.first(), Some(502 | 504)) && !service.spec.is_database();
        (release.is_some() && blamed == release || is_bad_gateway)
            .then(|| (in_front(front, &cause(state, &front.key, open)), next(state, front, open)))
    })
}

fn last_ended(state: &State, key: &ServiceKey, wall: Wall) -> Option<String> {
    let last = state.alerts().incidents.get(key)?.last()?;
    let ended = last.ended.filter(|at| wall.0.saturating_sub(at.0) < MENTIONED_MS)?;
    let (lasted, when) = (span(ended.0.saturating_sub(last.began.0)), ago(ended, wall));
    Some(format!("requests failed for {lasted}, until {when}; see `{}`", command(key, last)))
}
