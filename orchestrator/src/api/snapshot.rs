//! Builds the API view of State: every object with a one-word status and a reason.

use proto::assignment::Desired;
use proto::id::{NodeId, ProjectName};
use proto::revision::Wall;
use proto::spec::Reservations;
use proto::states::{AlertKind, ServiceState};
use proto::v1;
use std::sync::Arc;
use tonic::Status;

use super::views::Views;
use super::volume_view::volume_view;
use crate::access::ProjectSet;
use crate::engine::State;
use crate::engine::model::{Node, Project, Service, Task};
use crate::engine::placement::FreeCapacity;
use crate::engine::placement::slot_set::SlotSet;
use crate::engine::projection::overlay::overlay_nodes;
use crate::explain;
use crate::explain::forwards_of;

/// The least time between two snapshots of a watch with a `TaskFilter`.
pub(super) const FILTERED_EVERY: std::time::Duration = std::time::Duration::from_millis(250);

/// How often a watch looks again while a service is in a crash loop, whose end changes nothing in State.
pub(super) const UNSTABLE_EVERY: std::time::Duration = std::time::Duration::from_secs(5);

/// After an election all nodes catch up at once, which a watch sends as few snapshots.
pub(super) const CAUGHT_UP_EVERY: std::time::Duration = std::time::Duration::from_millis(50);

/// The ids of the nodes whose tasks may not be as State says. An agent that cannot reach Docker sees little of them.
pub(super) fn lagging_nodes(state: &State, caught_up: &std::collections::BTreeSet<NodeId>) -> Vec<String> {
    let is_lagging = |node: &Node| !caught_up.contains(&node.info.id) || !node.conditions.engine_problem.is_empty();
    state.nodes().filter(|node| is_lagging(node)).map(|node| node.info.id.to_string()).collect()
}

/// The whole cluster, or some projects, without events. `wall` is the current time, from which clients compute ages.
pub(super) fn snapshot(
    state: &State,
    views: &Views,
    servers: Vec<v1::Server>,
    request: &v1::GetSnapshotRequest,
    projects: &ProjectSet,
    wall: Wall,
) -> Result<v1::Snapshot, Status> {
    super::refusal::check_project_filter(&request.project)?;
    let wanted = |name: &ProjectName| projects.has(name.as_str());
    let ledger = FreeCapacity::of(state);
    let (tasks, more_tasks) = tasks(state, &wanted, request.tasks.as_ref());
    Ok(v1::Snapshot {
        revision: state.revision().0,
        at_unix_ms: wall.max(state.wall()).0,
        projects: state.projects().filter(|p| wanted(&p.name)).map(|p| project_view(state, views, p, wall)).collect(),
        services: state
            .services()
            .filter(|s| wanted(&s.key.project))
            .map(|s| Arc::unwrap_or_clone(service_at(state, views, s, wall)))
            .collect(),
        tasks,
        more_tasks,
        nodes: state
            .nodes()
            .zip(overlay_nodes(state))
            .map(|(n, overlay)| node_view(state, n, overlay.reached_by(), &ledger, wall))
            .map(|node| if projects.is_all() { node } else { without_volume_names(node) })
            .collect(),
        volumes: state.volumes().filter(|v| wanted(&v.key.project)).map(|v| volume_view(state, v, wall)).collect(),
        servers,
        events: Vec::new(),
        lagging_nodes: Vec::new(),
    })
}

/// The cached view, with what depends on the time.
fn service_at(state: &State, views: &Views, service: &Service, wall: Wall) -> Arc<v1::Service> {
    let mut view = views.service(state, service, service_view);
    if view.state() == Some(ServiceState::Running)
        && let Some(found) = explain::unstable::of(state, service, wall)
    {
        let view = Arc::make_mut(&mut view);
        (view.state, view.reason) = (ServiceState::Degraded.to_string(), found.reason);
        view.degraded_by = found.kind.to_string();
        // A closed port does not end by itself, and a ctl that does not know `degraded_by` would wait for that.
        view.only_requests_fail = found.kind == AlertKind::PortClosed;
    }
    view
}

fn project_view(state: &State, views: &Views, project: &Project, wall: Wall) -> v1::Project {
    let services: Vec<_> =
        explain::project::own_services(state, &project.name).map(|s| service_at(state, views, s, wall)).collect();
    v1::Project {
        name: project.name.to_string(),
        state: explain::project::state_from_services(project, services.iter().filter_map(|s| s.state())).to_string(),
        release: project.release,
        source: project.releases.last().and_then(|release| release.main_source()).map(Into::into),
        mixed_sources: project.releases.last().is_some_and(|release| release.has_mixed_sources()),
        applied_at_unix_ms: project.applied_at.0,
        services: u32::try_from(services.len()).unwrap_or(u32::MAX),
        uid: project.uid.to_string(),
        modified: project.modified.0,
        preview_of: state.preview(&project.name).map(|preview| preview.parent.to_string()).unwrap_or_default(),
    }
}

fn service_view(state: &State, service: &Service) -> v1::Service {
    let explained = explain::service(state, service);
    let counts = explain::counts(state, service);
    v1::Service {
        key: Some((&service.key).into()),
        state: explained.state.to_string(),
        image: service.spec.container.image.clone(),
        replicas: SlotSet::of(state, service).count(),
        global: service.is_global(),
        one_off: service.is_one_off(),
        only_requests_fail: explain::only_requests_fail(state, service),
        reason_is_rollout_cause: explained.is_rollout_cause,
        degraded_by: String::new(),
        failed_during: explain::causes::failed_during(state, service).unwrap_or_default(),
        failing_call: explain::calls::summary(state, service),
        job: super::schedule_views::job(state, service),
        ready: counts.ready,
        current: counts.current,
        source: state.project(&service.key.project).and_then(|p| p.source_of(&service.key.service)).map(Into::into),
        generation: service.generation,
        address: service.address.map(|address| address.to_string()).unwrap_or_default(),
        networks: explain::reach::names(state, service),
        ports: published_ports(state, service),
        reason: explained.reason,
        uid: service.uid.to_string(),
        modified: service.modified.0,
        created_at_unix_ms: service.created_at.0,
        unplaced: explain::unplaced(state, service),
        labels: service.spec.labels.clone().into_iter().collect(),
        rollout: super::rollout::view(state, service),
        scaling: service.spec.scale.as_ref().map(|scale| v1::Scaling {
            min: scale.min,
            max: scale.max,
            last_change: explain::scaling::last_change(service).map(|(_, what)| what.clone()).unwrap_or_default(),
            limit: explain::scaling::limit(service).unwrap_or_default(),
        }),
    }
}

fn published_ports(state: &State, service: &Service) -> Vec<v1::PublishedPort> {
    let mut ports = Vec::new();
    for port in &service.spec.ports {
        let mut bound_somewhere = false;
        for node in state.nodes() {
            let status = forwards_of(state, node).find(|f| f.service == service.key && f.port == *port);
            let Some(status) = status else { continue };
            bound_somewhere = true;
            ports.push(v1::PublishedPort {
                port: Some(port.into()),
                node: node.info.id.to_string(),
                bound: u32::from(status.bound),
                problem: status.problem.clone(),
            });
        }
        if !bound_somewhere {
            ports.push(v1::PublishedPort { port: Some(port.into()), ..v1::PublishedPort::default() });
        }
    }
    ports
}

/// In order of service, slot and id, with the number of those beyond the filter's limit.
fn tasks(
    state: &State,
    wanted: &dyn Fn(&ProjectName) -> bool,
    filter: Option<&v1::TaskFilter>,
) -> (Vec<v1::Task>, u32) {
    let service = filter.and_then(|filter| filter.service.as_ref());
    let node = filter.filter(|filter| !filter.node.is_empty()).map(|filter| filter.node.parse::<NodeId>().ok());
    let services =
        state.services().filter(|s| wanted(&s.key.project) && service.is_none_or(|key| *key == (&s.key).into()));
    let all = services.flat_map(|s| state.tasks_of(&s.key).map(move |t| (s, t)));
    let mut chosen = Vec::from_iter(all.filter(|(_, t)| node.is_none_or(|node| node == Some(t.node))).enumerate());
    let more = filter.map_or(0, |filter| chosen.len().saturating_sub(filter.limit as usize));
    if more > 0 {
        let is_well =
            |t: &Task| (t.status.is_ready() || t.is_complete()) && state.node(t.node).is_some_and(|n| n.is_up());
        chosen.sort_by_cached_key(|(_, (_, task))| is_well(task));
        chosen.truncate(chosen.len() - more);
        chosen.sort_by_key(|(place, _)| *place);
    }
    (chosen.into_iter().map(|(_, (s, t))| task_view(state, s, t)).collect(), more as u32)
}

fn task_view(state: &State, service: &Service, task: &Task) -> v1::Task {
    let explained = explain::task(state, task);
    let canary_note =
        service.open_canary().filter(|_| task.spec_hash == service.spec_hash).map(explain::canary::summary);
    v1::Task {
        id: task.id.0,
        service: Some((&task.service).into()),
        slot: task.slot.0,
        node: task.node.to_string(),
        node_name: state.node(task.node).map(|n| n.info.hostname.clone()).unwrap_or_default(),
        image: task.container.image.clone(),
        generation: task.generation,
        outdated: task.spec_hash != service.spec_hash,
        desired: match task.desired {
            Desired::Prepare => "prepare",
            Desired::Run => "run",
            Desired::Stop => "stop",
        }
        .to_owned(),
        status: Some((&task.status).into()),
        addresses: task.addresses.iter().map(ToString::to_string).collect(),
        state: explained.state.to_string(),
        reason: canary_note.filter(|_| explained.reason.is_empty()).unwrap_or(explained.reason),
        created_at_unix_ms: task.created_at.0,
        moving: crate::engine::placement::moves::cause(state, service, task).is_some(),
    }
}

/// They may be those of any project, also of a deleted one.
fn without_volume_names(mut node: v1::Node) -> v1::Node {
    if let Some(conditions) = &mut node.conditions {
        (conditions.removed_volumes, conditions.kept_volumes) = Default::default();
    }
    node
}

fn node_view(state: &State, node: &Node, tunnel: String, ledger: &FreeCapacity, wall: Wall) -> v1::Node {
    let id: NodeId = node.info.id;
    let explained = explain::node::summarize(state, node, wall);
    let reserved: Reservations = ledger.reserved(id);
    v1::Node {
        info: Some((&*node.info).into()),
        state: explained.state.to_string(),
        subnet: format!("{}/{}", node.network.subnet, node.network.prefix),
        gateway: node.network.gateway.to_string(),
        tunnel,
        conditions: Some(v1::NodeConditions {
            forwards: forwards_of(state, node).map(Into::into).collect(),
            // These are about all projects.
            exports: Default::default(),
            registrations: Default::default(),
            unlisted_tasks: Vec::new(),
            sync: Default::default(),
            ..(&node.conditions).into()
        }),
        tasks: ledger.tasks(id),
        reserved: Some((&reserved).into()),
        reason: explained.reason,
        labels: node.labels.clone(),
        labels_revision: node.labelled.0,
    }
}
