//! Stores a project's spec as a new release, and creates, updates or removes its services to match.

use proto_model::duplicate_routes::{Duplicate, duplicates};
use proto_model::id::{ServiceKey, ServiceName};
use proto_model::limits::RELEASES_KEPT;
use proto_model::spec::{ProjectSpec, ServiceMode, ServiceSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::rollout_start;
use crate::admission;
use crate::model::service::{replacement_hash, volumes_used, whole_hash};
use crate::model::{EventKind, Origin, Project, Release, Service, StopFirst, Task};
use crate::networking::networks;
use crate::notice::{NoticeKind, Notices};
use crate::outcome::{FieldProblem, Outcome, Rejection, ServiceChange};
use crate::placement::filter::check_eligible;
use crate::state::State;
use proto_model::compat::versions::{
    CONSTRAINTS_MOVE, DUPLICATE_HOSTS, HOST_PATHS, KNOWN_NOTICES, OVERLAPPING_WRITERS, PROJECT_CREATION, RESERVATIONS,
};

/// All that is wrong with a complete spec.
pub(super) fn problems(
    state: &State,
    present: Option<&Project>,
    spec: &ProjectSpec,
    origin: &Origin,
) -> Vec<FieldProblem> {
    let (is_applied, present) = (*origin == Origin::Applied, present.map(|present| &**present.spec()));
    let mut problems = admission::admit(state, spec);
    if is_applied && problems.is_empty() && state.version >= DUPLICATE_HOSTS {
        problems = admission::routes::admit_duplicates(present, spec);
    }
    problems.extend(crate::quota::admit(state, spec));
    problems.extend(admission::pools::admit(state, spec));
    if let Some(present) = present.filter(|_| is_applied) {
        problems.extend(admission::directories::admit(present, spec));
    }
    if is_applied {
        problems.extend(crate::shipping::artifacts::admit_release(state, spec));
    }
    if may_change_data(state, origin) && problems.is_empty() {
        problems = admission::data::admit(state, spec);
    }
    problems
}

/// A restart and an image update change no mounts.
fn may_change_data(state: &State, origin: &Origin) -> bool {
    state.has_inventories() && !matches!(origin, Origin::Restarted { .. } | Origin::ImagesUpdated { .. })
}

/// Validates a complete spec and stores it as a new release, unless it equals the current one.
pub(super) fn admit_and_put(
    state: &mut State,
    present: Option<&Project>,
    spec: ProjectSpec,
    origin: Origin,
    notices: &mut Notices,
) -> Outcome {
    let problems = problems(state, present, &spec, &origin);
    if !problems.is_empty() {
        return Outcome::Rejected(Rejection::Inadmissible(problems));
    }
    let untouched = state.clone();
    notices.add(NoticeKind::DataDeleted, super::volume::before_new_services(state, &spec));
    if may_change_data(state, &origin) {
        admission::data::notices(state, &spec, notices);
    }
    let before = state.clone();
    let restarted = if let Origin::Restarted { services } = &origin { services.as_slice() } else { &[] };
    let services = put_services(state, &spec, next_release(present), restarted);
    if let Some(problem) = admission::forward_auth::admit(&before, state, &spec) {
        *state = untouched;
        return Outcome::Rejected(Rejection::Inadmissible(vec![problem]));
    }
    give_addresses(state, &spec);
    super::names::date(&before, state, &spec);
    notices.add(NoticeKind::NetworkChanged, networks::notices(&before, state, &spec.name));
    let stopping = stopping_first(state, &spec, &services, notices);
    notices.add(NoticeKind::Reminder, stopping);
    notices.add(NoticeKind::OtherData, admission::data::held::emptied_paths(&before, &spec));
    let replaced = crate::copies::replaced_data::in_project(state, &spec.name);
    notices.add(NoticeKind::MigrationOutdated, replaced.map(|replaced| replaced.notice()));
    notices.add(NoticeKind::DataAway, admission::recovered_volumes::notices(state, &spec));
    notices.add(NoticeKind::RouteProblem, admission::routes::notices(&before, state, &spec));
    notices.add(NoticeKind::DuplicateRoute, duplicates(&spec).iter().map(Duplicate::warning));
    notices.add(NoticeKind::Information, super::canary_start::begin(state, &before, &spec.name, &origin));
    if state.version >= KNOWN_NOTICES {
        let is_applied = origin == Origin::Applied;
        notices
            .add(NoticeKind::Reminder, is_applied.then(|| admission::routes::local_ca_notice(state, &spec)).flatten());
        notices.tidy();
    }
    let name = spec.name.clone();
    let unchanged = restarted.is_empty() && present.is_some_and(|p| **p.spec() == spec);
    if !unchanged {
        let noted = state.projects.get(&name).cloned();
        put_release(state, noted.as_deref(), spec, origin);
    } else if origin == Origin::Applied {
        super::alerts::accept_rollbacks(state, &name, 0);
    }
    let release = state.projects.get(&name).map_or(0, |p| p.release);
    Outcome::Project { revision: state.revision, release, changed: !unchanged, services, notices: notices.texts() }
}

/// Notices for the services whose update is forced to be stop-first, and so has downtime.
fn stopping_first(
    state: &State,
    spec: &ProjectSpec,
    changes: &[(ServiceName, ServiceChange)],
    earlier: &Notices,
) -> Vec<String> {
    let replaced = changes.iter().filter(|(_, change)| *change == ServiceChange::Replaced);
    let told = replaced.filter_map(|(name, _)| {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        // Completed tasks conflict with nothing.
        state.tasks_of(&key).find(|t| !t.is_complete())?;
        let wanted = &state.services.get(&key)?.spec;
        let mut anonymous = state.tasks_of(&key).flat_map(|task| task.status.volumes.keys());
        let has_key = state.version >= OVERLAPPING_WRITERS && anonymous.all(|path| wanted.container.covers(path));
        let hint = if has_key { wanted.overlap_hint() } else { "" };
        match state.stop_first(state.services.get(&key)?)? {
            StopFirst::Asked => None,
            _ if wanted.start_first_ignored().is_some_and(|text| earlier.is_said(&text)) => None,
            // Older servers apply the same entry without this notice, and outcomes must match.
            StopFirst::HostPath { .. } if state.version < HOST_PATHS => None,
            because => Some(format!(
                "service `{name}` stops first: its old container stops before the new one starts, because {because}{hint}"
            )),
        }
    });
    told.collect()
}

pub(super) fn next_release(present: Option<&Project>) -> u64 {
    present.map_or(1, |p| p.release + 1)
}

/// For a spec that was admitted and whose services are in State.
pub(super) fn give_addresses(state: &mut State, spec: &ProjectSpec) {
    for (key, address) in admission::service_addresses::choose(state, spec).unwrap_or_default() {
        if let Some(service) = state.services.get_mut(&key) {
            Arc::make_mut(service).address = Some(address);
        }
    }
}

pub(super) fn put_services(
    state: &mut State,
    spec: &ProjectSpec,
    release: u64,
    restarted: &[ServiceName],
) -> Vec<(ServiceName, ServiceChange)> {
    super::volume::forget_stale_primaries(state, spec);
    let mut changes = BTreeMap::new();
    for (name, wanted) in in_order(spec) {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let is_replaced = |other: &ServiceName| changes.get(other) == Some(&ServiceChange::Replaced);
        let restarts =
            restarted.contains(name) || wanted.depends_on.iter().any(|(other, how)| how.restart && is_replaced(other));
        let change = put_service(state, key, wanted, spec, Cause { release, restarts });
        changes.insert(name.clone(), change);
    }
    let surplus: Vec<Arc<Service>> =
        state.services_of(&spec.name).filter(|s| !spec.services.contains_key(&s.key.service)).cloned().collect();
    for service in surplus {
        if !service.removing && !service.is_one_off() {
            changes.insert(service.key.service.clone(), ServiceChange::Removed);
            mark_removing(state, &service);
        }
    }
    super::stand_ins::choose(state, &spec.name, &changes);
    changes.into_iter().collect()
}

/// The services sorted by name, except that each comes after its `restart: true` dependencies.
fn in_order(spec: &ProjectSpec) -> Vec<(&ServiceName, &ServiceSpec)> {
    fn add<'a>(
        spec: &'a ProjectSpec,
        name: &ServiceName,
        seen: &mut BTreeSet<&'a ServiceName>,
        order: &mut Vec<(&'a ServiceName, &'a ServiceSpec)>,
    ) {
        let Some((name, service)) = spec.services.get_key_value(name).filter(|(name, _)| !seen.contains(name)) else {
            return;
        };
        // Marked before recursing, so that even a cycle (which admission rejects) would terminate.
        seen.insert(name);
        for (other, _) in service.depends_on.iter().filter(|(_, how)| how.restart) {
            add(spec, other, seen, order);
        }
        order.push((name, service));
    }
    let (mut seen, mut order) = (BTreeSet::new(), Vec::new());
    spec.services.keys().for_each(|name| add(spec, name, &mut seen, &mut order));
    order
}

/// The context of a service update.
#[derive(Clone, Copy)]
struct Cause {
    release: u64,
    /// An operator restarts it, or a `restart: true` dependency is being replaced.
    restarts: bool,
}

fn put_service(
    state: &mut State,
    key: ServiceKey,
    wanted: &ServiceSpec,
    project: &ProjectSpec,
    Cause { release, restarts }: Cause,
) -> ServiceChange {
    let volumes = volumes_used(wanted, &project.volumes);
    let present = state.services.get(&key).cloned();
    let mut spec_hash = spec_hash(state, present.as_deref(), wanted, &volumes);
    let restarts = restarts || present.as_ref().is_some_and(|present| must_move(state, present, wanted));
    // Force new containers for an unchanged spec by deriving a new hash. It persists until the spec changes.
    if restarts && present.as_ref().is_some_and(|p| !p.removing && p.spec_hash == spec_hash) {
        spec_hash = proto_model::digest::short_hash(&(&spec_hash, release));
    }
    let change = match present.as_deref() {
        None => ServiceChange::Created,
        Some(p) if p.removing => ServiceChange::Created,
        Some(p) if p.spec_hash != spec_hash => ServiceChange::Replaced,
        Some(p) if *p.spec != *wanted => ServiceChange::Updated,
        Some(_) => return ServiceChange::Unchanged,
    };
    let fresh = matches!(change, ServiceChange::Created | ServiceChange::Replaced);
    let mut gates = present.as_ref().filter(|_| !fresh).map(|p| p.gates.clone()).unwrap_or_default();
    gates.retain(|dependency, _| wanted.depends_on.contains_key(dependency));
    let replaces = change == ServiceChange::Replaced;
    let rollout = present.as_ref().and_then(|p| rollout_start::begun(state, p, &spec_hash, replaces, release));
    if let Some(present) = present.as_ref().filter(|_| replaces) {
        rollout_start::note_superseded(state, present);
    }
    let service = Service {
        uid: present.as_ref().map_or(state.uid(), |p| p.uid),
        address: present.as_ref().and_then(|p| p.address),
        names_since: present.as_ref().and_then(|p| p.names_since.clone()),
        scaling: super::scaling::after_release(present.as_deref(), wanted),
        spec: Arc::new(wanted.clone()),
        volumes,
        generation: present.as_ref().map_or(1, |p| p.generation + u64::from(fresh)),
        spec_hash,
        gates,
        rollout,
        removing: false,
        successors: BTreeSet::new(),
        lifecycle: present.as_ref().map(|p| p.lifecycle).unwrap_or_default(),
        maintenance: present.as_ref().map(|p| p.maintenance.clone()).unwrap_or_default(),
        last_stop: present.as_ref().and_then(|p| p.last_stop),
        created_at: present.as_ref().map_or(state.wall, |p| p.created_at),
        modified: state.revision,
        key: key.clone(),
    };
    state.record(&key, EventKind::Service(change), format!("{} x {}", wanted.how_many(), wanted.container.image));
    state.services.insert(key, Arc::new(service));
    change
}

/// Whether new constraints rule out a node on which the service runs. A global service follows them without an update.
fn must_move(state: &State, present: &Service, wanted: &ServiceSpec) -> bool {
    let is_ruled_out =
        |task: &Arc<Task>| state.node(task.node).is_some_and(|node| check_eligible(wanted, node).is_err());
    state.version >= CONSTRAINTS_MOVE
        && wanted.mode != ServiceMode::Global
        && present.spec.placement.constraints != wanted.placement.constraints
        && state.tasks_of(&present.key).filter(|t| t.is_wanted() && !t.is_complete()).any(is_ruled_out)
}

/// Keeps the existing hash if the spec is equivalent, even if an older version computed it differently.
fn spec_hash(
    state: &State,
    present: Option<&Service>,
    wanted: &ServiceSpec,
    volumes: &BTreeMap<String, VolumeSpec>,
) -> String {
    let hash_of = if state.version >= RESERVATIONS { whole_hash } else { replacement_hash };
    let hash = hash_of(wanted, volumes);
    match present.filter(|p| hash_of(&p.spec, &p.volumes) == hash) {
        Some(present) => present.spec_hash.clone(),
        None => hash,
    }
}

pub(super) fn put_release(state: &mut State, present: Option<&Project>, mut spec: ProjectSpec, origin: Origin) {
    if let Some(present) = present.filter(|_| origin != Origin::Applied) {
        super::copy_policies::restore(state, present, &mut spec, &origin);
    }
    let number = next_release(present);
    let mut releases = present.map(|p| p.releases.clone()).unwrap_or_default();
    let name = spec.name.clone();
    let (source, service_sources) =
        present.map(|p| super::release_sources::inherited(p, &spec, &origin)).unwrap_or_default();
    let variables_revision = present.map(|p| super::variables::inherited_revision(p, &origin)).unwrap_or_default();
    let spec = Arc::new(spec);
    releases.push(Release {
        number,
        at: state.wall,
        spec,
        origin,
        outcomes: BTreeMap::new(),
        accepted: false,
        author: String::new(),
        source,
        service_sources,
        variables_revision,
        pruned: BTreeSet::new(),
    });
    if releases.len() > RELEASES_KEPT {
        releases.remove(0);
    }
    let creation = if state.version >= PROJECT_CREATION { (state.wall, state.next_task) } else { Default::default() };
    let (created_at, first_task) = present.map_or(creation, |p| (p.created_at, p.first_task));
    let (images, update_backups) =
        present.map(|p| super::image_records::carried_over(state, p, &releases)).unwrap_or_default();
    let project = Project {
        images,
        update_backups,
        name: name.clone(),
        uid: present.map_or(state.uid(), |p| p.uid),
        created_at,
        first_task,
        release: number,
        releases,
        deletion: None,
        restricted_release: present.map_or(0, |p| p.restricted_release),
        known_notices: present.map(|p| p.known_notices.clone()).unwrap_or_default(),
        applied_at: state.wall,
        modified: state.revision,
    };
    state.record(&name, EventKind::ProjectApplied, format!("release {number}"));
    state.projects.insert(name.clone(), Arc::new(project));
    super::volume::follow_manifest(state, &name);
}

pub(super) fn mark_removing(state: &mut State, service: &Service) {
    let mut going = service.clone();
    going.removing = true;
    going.modified = state.revision;
    state.record(&going.key, EventKind::ServiceRemoving, String::new());
    state.services.insert(going.key.clone(), Arc::new(going));
}

pub(super) fn present(state: &State, key: &ServiceKey) -> Option<(Arc<Project>, Arc<Service>)> {
    let project = state.projects.get(&key.project).filter(|p| p.deletion.is_none())?;
    Some((project.clone(), state.services.get(key)?.clone()))
}
