//! `ctl run`: a one-off service, copied from another. Being a service gives it placement, networks, secrets and logs.

use proto_model::id::{ServiceKey, ServiceName};
use proto_model::label::{AWAITS_ATTACH, RUN_OF};
use proto_model::spec::{ContainerSpec, EndpointMode, HealthSpec, Hooks, RestartPolicy, ServiceSpec};
use proto_model::states::ServiceChange;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::refusal::{self, refused};
use super::{done, release};
use crate::admission::pools;
use crate::jobs::{ONE_OFFS_MAX, has_too_many_one_offs};
use crate::model::service::whole_hash;
use crate::model::{EventKind, Lifecycle, RunOptions, Service, Volume};
use crate::networking::networks::has_named_network;
use crate::outcome::{Outcome, Rejection};
use crate::quota;
use crate::state::{ISOLATION, State};
use proto_model::compat::versions::EXPORTS;

pub(super) fn run(state: &mut State, of: &ServiceKey, name: &ServiceName, options: &RunOptions) -> Outcome {
    let Some((_, original)) = release::present(state, of).filter(|(_, service)| !service.removing) else {
        return Outcome::Rejected(Rejection::NoService(of.clone()));
    };
    let key = ServiceKey { project: of.project.clone(), service: name.clone() };
    if original.is_one_off() {
        return refusal::one_off(of);
    }
    if is_name_taken(state, &key) {
        return refused(&key, "the name is already in use", "choose another name".to_owned());
    }
    if has_too_many_one_offs(state, &of.project) {
        let hint =
            "remove one-off containers with `ctl delete service`; use `ctl run --rm` to remove them automatically"
                .to_owned();
        return refused(of, &format!("the project has reached its limit of {ONE_OFFS_MAX} one-off containers"), hint);
    }
    if let Some(problem) = quota::admit_one_off(state, &original).or_else(|| pools::admit_one_off(state, &original)) {
        return Outcome::Rejected(Rejection::Inadmissible(vec![problem]));
    }
    let mut spec = spec(&original.spec, options);
    if state.version() >= EXPORTS {
        Arc::make_mut(&mut spec.container).labels.insert(RUN_OF.to_owned(), of.service.to_string());
    }
    create(state, key, &original, spec, options.keep_ms);
    done(state, true)
}

pub(super) fn is_name_taken(state: &State, key: &ServiceKey) -> bool {
    // A rollback may bring back a service of an earlier release.
    let mut releases = state.project(&key.project).into_iter().flat_map(|project| &project.releases);
    state.service(key).is_some()
        || state.job_run(key).is_some()
        || releases.any(|release| release.spec.services.contains_key(&key.service))
}

pub(super) fn create(state: &mut State, key: ServiceKey, original: &Service, spec: ServiceSpec, keep_ms: u64) {
    let on_bridge = spec.container.isolation.is_on_bridge();
    let is_dated = state.version() >= ISOLATION && (has_named_network(&spec) || !on_bridge);
    let service = Service {
        key: key.clone(),
        uid: state.uid(),
        spec_hash: whole_hash(&spec, &original.volumes),
        spec: Arc::new(spec),
        volumes: original.volumes.clone(),
        generation: 1,
        gates: BTreeMap::new(),
        rollout: None,
        removing: false,
        lifecycle: Lifecycle::OneOff { placed: false, keep_ms },
        created_at: state.wall,
        modified: state.revision,
        address: None,
        names_since: is_dated.then(BTreeMap::new),
        scaling: None,
        successors: Default::default(),
        maintenance: String::new(),
        last_stop: None,
    };
    state.record(
        &key,
        EventKind::Service(ServiceChange::Created),
        format!("one-off container based on {}", original.key.service),
    );
    state.services.insert(key, Arc::new(service));
}

/// Leaves out all that would bring it the original's clients: ports, aliases, addresses.
pub(super) fn spec(original: &ServiceSpec, options: &RunOptions) -> ServiceSpec {
    let mut connectivity = original.connectivity.clone();
    if let Some(connectivity) = &mut connectivity {
        connectivity.endpoint_mode = EndpointMode::Dnsrr;
        connectivity.networks.values_mut().for_each(|network| network.ipv4_address = None);
    }
    ServiceSpec {
        container: Arc::new(container((*original.container).clone(), options.clone())),
        replicas: 1,
        restart: RestartPolicy::No,
        health: HealthSpec::Disabled,
        reservations: original.reservations,
        placement: original.placement.clone(),
        networks: original.networks.clone(),
        links: original.links.clone(),
        discovery: original.discovery.clone(),
        connectivity,
        shared_storage: original.shared_storage.clone(),
        ..ServiceSpec::default()
    }
}

fn container(mut original: ContainerSpec, options: RunOptions) -> ContainerSpec {
    original.unset_environment.retain(|name| !options.environment.contains_key(name));
    original.environment.extend(options.environment);
    original.labels.extend(options.attach.then(|| (AWAITS_ATTACH.to_owned(), String::new())));
    let keeps_command = options.command.is_empty() && options.entrypoint.is_none();
    ContainerSpec {
        command: if keeps_command { original.command } else { Some(options.command) },
        entrypoint: options.entrypoint.or(original.entrypoint),
        user: options.user.or(original.user),
        working_dir: options.working_dir.or(original.working_dir),
        tty: options.terminal,
        stdin_open: options.stdin,
        hostname: None,
        container_name: None,
        mac_address: None,
        hooks: Hooks::default(),
        ..original
    }
}

pub(super) fn mark_placed(state: &mut State, service: &Service) {
    if let Lifecycle::OneOff { keep_ms, .. } = service.lifecycle {
        let lifecycle = Lifecycle::OneOff { placed: true, keep_ms };
        state
            .services
            .insert(service.key.clone(), Arc::new(Service { lifecycle, modified: state.revision, ..service.clone() }));
    }
}

/// Its anonymous volumes have no next task to be kept for.
pub(super) fn remove_volumes(state: &mut State, key: &ServiceKey) {
    let own = state.volumes().filter(|volume| volume.key.slot().is_some_and(|(service, ..)| service == *key));
    for volume in own.cloned().collect::<Vec<_>>() {
        state.insert_volume(Volume { removing: true, modified: state.revision, ..(*volume).clone() });
    }
}
