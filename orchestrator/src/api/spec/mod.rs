//! The way of a project from the wire to a command, shared by `ApplyProject` and `PlanProject`: defaults, then checks.
//!
//! Pure. These rules run before the log, so they may become stricter; the engine's `admission` is replayed and may not.

mod automatic_hosts;
mod defaults;
mod discovery;
mod routes;
mod scaling;
mod schedules;
mod unattended;
mod values;

use crate::access::CallContext;
use crate::engine::admission::data::ownership::of_other_compose_projects;
use crate::engine::command::{ApplyContext, Omitted};
use crate::engine::model::Asker;
use crate::engine::notice::{NOTICES_KEPT, NoticeKind, Notices};
use crate::explain::gateway_ports;
use proto::command;
use proto::compat::versions::{KNOWN_NOTICES, RELEASE_SOURCES, UNATTENDED};
use proto::convert::{ConvertError, required};
use proto::id::{ProjectName, ServiceKey};
use proto::limits::{LOG_ENTRY_MAX_BYTES, PROJECT_REPLICAS_MAX, REPLICAS_MAX};
use proto::release_source::ReleaseSource;
use proto::revision::Revision;
use proto::route::FEWER_PATTERNS;
use proto::spec::{ContainerSpec, ProjectSpec, Reservations, ServiceMode, ServiceSpec};
use proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;

use super::{field_paths, refusal};
use crate::engine::{Command, Outcome, Rejection, Stamped, State, apply, copies};
use crate::errors;
pub(super) use automatic_hosts::zone;
pub(super) use defaults::fill_defaults;
pub(super) use routes::admit_middlewares;
use routes::fits_gateway;
pub(super) use values::{admit_process, is_reference};

/// Leaves room in a log entry for its header, the caller and the request id.
const PROJECT_MAX_BYTES: usize = LOG_ENTRY_MAX_BYTES - 2_048;

/// The command for a request, and notices for its caller; or everything that is wrong with it.
pub(super) fn admit(
    request: v1::ApplyProjectRequest,
    state: &State,
    call: &CallContext,
    is_dev: bool,
) -> Result<(Command, Notices), Status> {
    let caller = call.caller();
    let (knows_variables, is_old_client) = (request.knows_variables, request.variables_revision.is_none());
    let preview = Some(Revision(request.preview_id)).filter(|id| id.0 != 0);
    if request.stop_in_doubt && state.version() < UNATTENDED {
        return Err(Status::failed_precondition("`stop_in_doubt` needs all servers to be upgraded first"));
    }
    let mut context =
        unattended::context(&request, state, caller).map_err(|error| errors::invalid(unreadable(error).collect()))?;
    let v1::ApplyProjectRequest { project, expected_release, prune, wait_for_capacity, partial, source, .. } = request;
    let omitted = omitted(prune, partial)?;
    let source = source.map(|source| required("source", Some(source))).transpose();
    let source: Option<ReleaseSource> = source.map_err(|error| errors::invalid(unreadable(error).collect()))?;
    let mut source = source.filter(|source| !source.is_empty());
    let mut wire = project.ok_or_else(|| refusal::missing("project"))?;
    let mut notices = Notices::default();
    notices.add(NoticeKind::Adapted, fill_defaults(&mut wire));
    let opted_out = wire.services.iter().filter(|(_, service)| service.overlap_updates == Some(false));
    let opted_out = BTreeSet::from_iter(opted_out.map(|(name, _)| name.clone()));
    let mut problems = values::check(&wire);
    let mut spec: ProjectSpec = required("project", Some(wire.clone())).or_else(|error| {
        problems.extend(unreadable(error));
        readable_part(wire).ok_or_else(|| errors::invalid(problems.clone()))
    })?;
    proto::spec::label_databases(&mut spec);
    if !knows_variables && state.settings_of(Some(&spec.name)).is_some_and(|own| !own.variables.is_empty()) {
        return Err(Status::failed_precondition(
            "the project has stored variables, which this client would ignore; upgrade ctl, or set `knows_variables` \
             in your own request",
        ));
    }
    if let Some(terms) = state.preview_terms(&spec.name).filter(|_| problems.is_empty()) {
        notices.add(NoticeKind::Adapted, proto::preview::adapt(&mut spec, &terms).changes);
    }
    let unnamed = automatic_hosts::fill(&mut spec, state, is_dev);
    if !unnamed.is_empty() {
        // Alone, because the engine would add that these routes have the same host.
        problems.extend(field_paths::located(&unnamed, field_paths::APPLY));
        return Err(errors::invalid(problems));
    }
    let by_source = state.source(&spec.name).filter(|_| context.source_warnings.is_some());
    let may_prune = prune
        || by_source.is_some_and(|source| source.settings.prune && source.leftovers.is_subset(&source.own_services));
    problems.extend(feature_problems(&spec, state, may_prune));
    if problems.is_empty() {
        copies::notices::of(state, &spec, &mut notices);
        notices.add(NoticeKind::SettingIgnored, schedules::without_node(&spec, state));
        notices.add(NoticeKind::SettingIgnored, schedules::without_registry(&spec));
        notices.add(NoticeKind::SettingIgnored, scaling::notice(&spec, state));
        notices.add(NoticeKind::SettingIgnored, scaling::ignored_keys(&spec, state));
        notices.add(NoticeKind::Advice, discovery::notice(&spec, state));
        notices.add(NoticeKind::Advice, scaling::runs_twice(&spec, state));
    }
    if !wait_for_capacity {
        problems.extend(oversized(&spec, state));
    }
    if call.is_restricted() {
        problems.extend(field_paths::located(&of_other_compose_projects(state, &spec), field_paths::APPLY));
    }
    if !caller.is_admin() {
        problems.extend(ungranted(&spec, state));
    }
    let kept = state.services_of(&spec.name).filter(|s| !prune && !spec.services.contains_key(&s.key.service));
    let services = Vec::from_iter(spec.services.values().chain(kept.map(|s| &*s.spec)));
    problems.extend(too_many("project.services", services.iter().map(|service| service.replicas_max())));
    // Alone, and before the engine has compiled every pattern.
    if let Err(message) = fits_gateway(&spec.name, &services, state) {
        return Err(errors::invalid(vec![errors::problem("project.services", &message, FEWER_PATTERNS)]));
    }
    if source.take_if(|_| state.version() < RELEASE_SOURCES).is_some() {
        notices.add(
            NoticeKind::Information,
            ["the commit and message are not recorded until all servers are upgraded".to_owned()],
        );
    }
    let mut spec = Box::new(spec.for_version(state.version()));
    keep_unchanged_services(&mut spec, &opted_out, state);
    advise(&spec, state, is_dev, &mut notices);
    unattended::add_notices(&mut context, &spec.name, state, &mut notices, is_old_client)?;
    context.known_notices.extend(notices.known().filter(|_| state.version() >= KNOWN_NOTICES).take(NOTICES_KEPT));
    let command = match partial || source.is_some() || preview.is_some() || context != ApplyContext::default() {
        true => Command::PutRelease { spec, expected_release, omitted, source, preview, context: Box::new(context) },
        false => Command::PutProject { spec, expected_release, prune },
    };
    let bytes = crate::raft::codec::size_of_command(&command).map_err(|e| errors::unexpected(&e))?;
    if bytes > PROJECT_MAX_BYTES {
        return Err(errors::too_large(&format!(
            "the project definition is {bytes} bytes, but the limit is {PROJECT_MAX_BYTES}; split it into smaller \
             projects"
        )));
    }
    if problems.is_empty() {
        return Ok((command, notices));
    }
    problems.extend(inadmissible(command, call.author(state.version()), state));
    Err(errors::invalid(problems))
}

/// An unchanged file must make no release, although older clients and the specs that they have stored know nothing of
/// `overlap_updates`. Only an explicit false is a change by itself.
fn keep_unchanged_services(spec: &mut ProjectSpec, opted_out: &BTreeSet<String>, state: &State) {
    for stored in state.services_of(&spec.name).filter(|stored| !opted_out.contains(stored.key.service.as_str())) {
        let Some(service) = spec.services.get_mut(&stored.key.service) else { continue };
        let asked = std::mem::replace(&mut service.overlap_updates, stored.spec.overlap_updates);
        if *service != *stored.spec {
            service.overlap_updates = asked;
        }
    }
}

fn omitted(prune: bool, partial: bool) -> Result<Omitted, Status> {
    match (prune, partial) {
        (true, true) => Err(refusal::wrong_field("partial", "cannot be combined with `prune`", "omit one of them")),
        (false, true) => Ok(Omitted::Untouched),
        (_, false) => Ok(Omitted::of_prune(prune)),
    }
}

/// What is wrong with the jobs, copies, discovery and scaling of a project, whoever applies it.
pub fn feature_problems(spec: &ProjectSpec, state: &State, prune: bool) -> Vec<v1::FieldProblem> {
    let mut problems = schedules::check(spec);
    problems.extend(field_paths::located(&discovery::check(spec, state, prune), field_paths::APPLY));
    problems.extend(field_paths::located(&scaling::check(spec, state), field_paths::APPLY));
    problems
}

/// The routes of an earlier release may not fit the cluster any more.
pub(super) fn admit_undo(project: &ProjectName, command: &Command, state: &State) -> Result<(), Status> {
    let (mut after, command) = (state.clone(), command.clone());
    apply(&mut after, &Stamped { at: state.clock(), wall: state.wall(), request: None, by: None, command });
    let services = Vec::from_iter(after.services_of(project).map(|service| &*service.spec));
    fits_gateway(project, &services, state).map_err(Status::failed_precondition)
}

pub(super) fn admit_scale(key: &ServiceKey, replicas: u32, state: &State) -> Result<(), Status> {
    let grows = state.service(key).is_some_and(|service| service.spec.replicas_max() < replicas);
    let others = state.services_of(&key.project).filter(|s| grows && s.key != *key).map(|s| s.spec.replicas_max());
    too_many("replicas", others.chain([replicas])).map_or(Ok(()), |problem| Err(errors::invalid(vec![problem])))
}

pub(super) fn unreadable(error: ConvertError) -> impl Iterator<Item = v1::FieldProblem> {
    error.all().map(|error| errors::problem(&error.field, &error.problem, ""))
}

fn ungranted(spec: &ProjectSpec, state: &State) -> Vec<v1::FieldProblem> {
    let present = state.project(&spec.name).map(|project| &**project.spec());
    let problem = |(service, permission, what): (_, proto::needs::Permission, _)| {
        let hint = format!("an admin can run `{}`", command!("ctl permission grant {} -p {}", permission, spec.name));
        errors::problem(
            &format!("project.services.{service}"),
            &format!("{what} needs a permission that the project has not been granted"),
            &hint,
        )
    };
    proto::needs::missing_grants(spec, present, state.granted(&spec.name)).into_iter().map(problem).collect()
}

/// Leaves out a count that is too high by itself: the engine names its service.
fn too_many(path: &str, replicas: impl Iterator<Item = u32>) -> Option<v1::FieldProblem> {
    let sum: u64 = replicas.filter(|count| *count <= REPLICAS_MAX).map(u64::from).sum();
    let message = || format!("the project would have {sum} replicas, but at most {PROJECT_REPLICAS_MAX} are allowed");
    (sum > PROJECT_REPLICAS_MAX).then(|| errors::problem(path, &message(), "reduce the number of replicas"))
}

/// New reservations that no node could hold even if it were empty. A cluster without nodes is not judged.
fn oversized(spec: &ProjectSpec, state: &State) -> Vec<v1::FieldProblem> {
    let mut problems = Vec::new();
    let reserves = |s: &ServiceSpec| {
        s.reservations != Reservations::default()
            && (s.replicas > 0 || s.job.is_some() || s.mode == ServiceMode::Global)
    };
    for (name, service) in spec.services.iter().filter(|(_, service)| reserves(service)) {
        let Reservations { cpu_millis, memory_bytes } = service.reservations;
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let is_new = state.service(&key).is_none_or(|present| present.spec.reservations != service.reservations);
        let sizes = || state.nodes().map(|node| (node.info.memory_bytes, node.info.cpu_millis));
        let fits = sizes().any(|(memory, cpu)| memory >= memory_bytes && cpu >= cpu_millis);
        if let Some((memory, cpu)) = sizes().max().filter(|_| is_new && !fits) {
            let message = format!(
                "no node is large enough to reserve {} MiB of memory and {cpu_millis} millicores of CPU; the largest \
                 node has {} MiB and {cpu} millicores",
                memory_bytes >> 20,
                memory >> 20
            );
            let path = format!("project.services.{name}.reservations");
            problems.push(errors::problem(&path, &message, "reserve less memory or CPU, or set `wait_for_capacity`"));
        }
    }
    problems
}

/// What the engine would add to the problems of a request that is refused anyway.
fn inadmissible(command: Command, by: Asker, state: &State) -> Vec<v1::FieldProblem> {
    let stamped = Stamped { at: state.clock(), wall: state.wall(), request: None, by: Some(by), command };
    match apply(&mut state.clone(), &stamped) {
        Outcome::Rejected(Rejection::Inadmissible(problems)) => field_paths::located(&problems, field_paths::APPLY),
        _ => Vec::new(),
    }
}

/// As much of an unreadable project as the engine can still judge.
fn readable_part(mut wire: v1::ProjectSpec) -> Option<ProjectSpec> {
    let services = std::mem::take(&mut wire.services).into_iter();
    let services = services.filter_map(|(name, service)| Some((name.parse().ok()?, readable_service(service))));
    Some(ProjectSpec { services: services.collect(), ..wire.try_into().ok()? }).filter(|spec| !spec.services.is_empty())
}

fn readable_service(wire: v1::ServiceSpec) -> ServiceSpec {
    wire.clone().try_into().unwrap_or_else(|_| {
        let container = wire.container.unwrap_or_default();
        let plain = ContainerSpec { image: container.image.clone(), ..Default::default() };
        let depends_on =
            wire.depends_on.into_iter().filter_map(|(name, how)| name.parse().ok().zip(how.try_into().ok()));
        ServiceSpec {
            container: Arc::new(container.try_into().unwrap_or(plain)),
            replicas: wire.replicas,
            reservations: required("", wire.reservations).unwrap_or_default(),
            depends_on: depends_on.collect(),
            ports: wire.ports.into_iter().map_while(|port| port.try_into().ok()).collect(),
            ..Default::default()
        }
    })
}

/// The notices about a port that the gateway needs, and about databases without a copy, except on a laptop and in
/// a preview.
fn advise(spec: &ProjectSpec, state: &State, is_dev: bool, notices: &mut Notices) {
    if !is_dev && state.policy(&spec.name).protects_data {
        notices.add(NoticeKind::AboutData, copies::notices::uncopied_databases(state, spec));
    }
    notices.add(NoticeKind::RouteProblem, gateway_ports::notice(state, spec));
}
