//! What counts as ready, as well spread, and as an answer of `ctl why`. The first two look at the hosts' containers.

use orchestrator::engine::model::Service;
use orchestrator::explain;
use proto::id::{NodeId, ServiceName};
use proto::revision::Wall;
use proto::spec::{ProjectSpec, ServiceSpec};
use proto::states::{RunState, ServiceState};
use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::cluster::Cluster;
use super::machine::Machine;
use super::oracle::{Fixed, local_data};
use super::project::{data_of, exits, is_on_every_node};
use crate::sim::data::docker::TaskContainer;

/// The node of each container that has the service's present spec, and runs or has completed.
pub fn nodes_of(cluster: &Cluster<'_>, service: &Service) -> Vec<NodeId> {
    let works = |c: &TaskContainer| match exits(&service.spec.container) {
        true => cluster.state.task(c.shown.task).is_some_and(|task| task.is_complete()),
        false => c.is_running(),
    };
    let all = cluster.hosts.iter().flat_map(|host| host.docker.containers.values().map(|c| (host.id, c)));
    let own = all.filter(|(_, c)| c.shown.service == service.key && c.shown.spec_hash == service.spec_hash && works(c));
    own.map(|(node, _)| node).collect()
}

/// A job is ready once a run that came due after `since` has succeeded, on each node if it asks for that.
pub fn is_ready(cluster: &Cluster<'_>, machines: &[Machine], service: &Service, since: Wall) -> bool {
    let selected = machines.iter().filter(|machine| machine.is_selected_by(&service.spec)).map(|machine| machine.id());
    let wanted = is_on_every_node(&service.spec).then(|| Vec::from_iter(selected));
    if let Some(record) = cluster.state.job(&service.key) {
        let good = record.runs.iter().filter(|run| run.state == RunState::Succeeded && run.created_at >= since);
        let nodes = Vec::from_iter(good.filter_map(|run| run.node));
        return !nodes.is_empty() && wanted.iter().flatten().all(|node| nodes.contains(node));
    }
    let nodes = nodes_of(cluster, service);
    wanted.map_or(nodes.len() == service.replicas() as usize, |wanted| wanted == nodes)
        && cluster.state.tasks_of(&service.key).count() == nodes.len()
        && match explain::service(&cluster.state, service).state {
            ServiceState::Sleeping => !cluster.has_load,
            state => matches!(state, ServiceState::Running | ServiceState::Complete),
        }
}

/// How many replicas each zone has, if the service prefers zones, and then each node; the fullest first. Less is better.
pub fn crowding(spec: &ServiceSpec, machines: &[Machine], nodes: &[NodeId]) -> [Vec<usize>; 2] {
    let zone = |machine: Machine| if spec.placement.spread.is_empty() { String::new() } else { machine.zone() };
    [&zone as &dyn Fn(Machine) -> String, &Machine::name].map(|place| {
        let mut counts = BTreeMap::new();
        nodes.iter().for_each(|node| *counts.entry(place(machines[node.0 as usize - 1])).or_insert(0) += 1);
        let mut counts = Vec::from_iter(counts.into_values());
        counts.sort_by_key(|count| Reverse(*count));
        counts
    })
}

/// Whether a replica, an update or a run of the service is held up.
pub fn waits(cluster: &Cluster<'_>, service: &Service) -> bool {
    let state = &cluster.state;
    if let Some(record) = state.job(&service.key) {
        return record.active().next().is_some();
    }
    let tasks = || state.tasks_of(&service.key).filter(|task| task.is_wanted());
    let serving = tasks().filter(|task| task.is_complete() || task.is_satisfied() && state.is_node_up(task.node));
    match service.is_global() {
        _ if service.is_updating() => true,
        true => explain::unplaced(state, service) > 0 || tasks().any(|task| !task.is_satisfied()),
        false => serving.count() < service.replicas() as usize,
    }
}

pub fn why(cluster: &Cluster<'_>, service: &Service) -> String {
    let told = explain::why(&cluster.state, &service.key, None, cluster.wall()).unwrap_or_default();
    [vec![told.now, told.cause, told.next.to_string()], told.detail].concat().join(" | ")
}

/// The words for all that the service can be waiting for. An answer must have one of them.
pub fn awaited(cluster: &Cluster<'_>, project: &ProjectSpec, service: &Service) -> Vec<String> {
    let (state, spec, name) = (&cluster.state, &*service.spec, &service.key.service);
    let mut words = Vec::from_iter(service.unmet_dependencies().map(|(other, _)| other.to_string()));
    if !words.is_empty() && state.tasks_of(&service.key).next().is_none() && !service.is_global() {
        return words;
    }
    let is_tied = |other: &ServiceName, its: &ServiceSpec| {
        let rules = spec.affinity.beside.iter().chain(&spec.affinity.away_from);
        rules.chain(&spec.container.isolation.network_of).any(|named| named == other)
            || spec.job.is_some() && spec.depends_on.contains_key(other)
            || its.affinity.away_from.contains(name)
            || [spec, its].iter().all(|one| local_data(one).next().is_some() || shares_namespace(project, one))
    };
    let tied = project.services.iter().filter(|(other, its)| *other != name && is_tied(other, its));
    words.extend(tied.map(|(other, _)| other.to_string()));
    let release = state.services_of(&project.name).filter(|other| other.key != service.key && other.is_updating());
    words.extend(release.filter(|_| exits(&spec.container)).map(|other| other.key.service.to_string()));
    words.extend(spec.container.mounts.iter().filter_map(data_of).map(str::to_owned));
    words.extend(spec.placement.constraints.iter().map(|constraint| constraint.attribute.clone()));
    words.extend(spec.ports.iter().map(|port| port.published.to_string()).chain(spec.container.platform.clone()));
    words.extend(state.nodes().filter(|node| !node.is_up() || node.draining).map(|node| node.info.hostname.clone()));
    let others = [
        (spec.container.isolation.privileged, "privileged"),
        (spec.reservations != Default::default(), "reserves"),
        (spec.placement.max_per_node > 0, "replicas per node"),
        (state.nodes().any(|node| node.draining), "is drained"),
        (state.nodes().any(|node| !node.is_up()), "is lost"),
        (state.tasks_of(&service.key).any(|task| task.status.exit_code.is_some_and(|code| code != 0)), "code 1"),
        (service.is_stopped(), "ctl start"),
        (spec.update.rollback_on_errors && service.is_updating(), "watched for errors"),
    ];
    words.extend(others.into_iter().filter(|(applies, _)| *applies).map(|(_, word)| word.to_owned()));
    words
}

/// Whether neither data nor another service has a say in the service's node.
pub fn is_untied(project: &ProjectSpec, service: &Service) -> bool {
    let mut named =
        project.services.values().flat_map(|other| other.affinity.beside.iter().chain(&other.affinity.away_from));
    service.spec.local_data().is_none()
        && service.spec.affinity.is_empty()
        && !shares_namespace(project, &service.spec)
        && named.all(|name| *name != service.key.service)
}

fn shares_namespace(project: &ProjectSpec, service: &ServiceSpec) -> bool {
    let mut owners = project.services.values().filter_map(|other| other.container.isolation.network_of.as_ref());
    service.container.isolation.network_of.is_some() || owners.any(|owner| project.services[owner] == *service)
}

/// Where data and completed tasks are now.
pub fn fixed(cluster: &Cluster<'_>, project: &ProjectSpec) -> Fixed {
    let mut fixed = Fixed::default();
    for volume in cluster.state.volumes_in(&project.name).filter(|volume| volume.is_live()) {
        let (data, node) = (volume.docker_name.trim_start_matches("shop_").to_owned(), volume.key.node);
        if let Some((service, slot, _)) = volume.key.slot() {
            fixed.replicas.entry(service.service).or_default().insert(slot.0, node);
        } else {
            fixed.primaries.extend(volume.is_primary.then(|| (data.clone(), node)));
            fixed.data.entry(data).or_default().insert(node);
        }
    }
    for task in cluster.state.tasks().filter(|task| task.is_complete()) {
        fixed.replicas.entry(task.service.service.clone()).or_default().insert(task.slot.0, task.node);
    }
    fixed
}
