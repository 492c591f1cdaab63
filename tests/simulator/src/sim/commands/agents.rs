//! Makes up what agents report: what they would if they did as assigned, and what a faulty one might.

use orchestrator::engine::model::deleted::DeletedPhase;
use orchestrator::engine::model::{Node, Task};
use orchestrator::engine::{Command, State, adoption, assignments, endpoints};
use proto::assignment::Desired;
use proto::discovery::{DiscoveryApi, Registration};
use proto::export::ExportStatus;
use proto::id::{NodeId, SessionId};
use proto::inventory::{ComposeContainer, ForeignUser, Found, Inventory};
use proto::load::{Answers, LoadReport, PathResponses, RouteResponses, ServiceLoad, StatusCount, TaskLoad};
use proto::node::{ClosedPort, ForwardStatus, NodeConditions, OrphanedContainer};
use proto::revision::Wall;
use proto::spec::{MountSource, RestartPolicy};
use proto::task_state::{Health, Phase, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};

use super::draw::Draw;
use super::projects::{BAD_IMAGE, port};

/// What has changed on a node whose agent follows its assignments.
pub(super) fn reports(draw: &Draw<'_>, node: NodeId) -> Vec<Command> {
    let state = draw.state;
    let (Some(host), Some(set)) = (state.node(node), assignments(state, node, SessionId(1))) else { return Vec::new() };
    let statuses = Vec::from_iter(state.tasks_on(node).filter_map(|task| Some((task.id, next_status(draw, task)?))));
    let is_fenced = state.tasks_on(node).any(|task| task.lease_ms.is_some());
    let inventory = inventory(state, node, set.asked_data);
    let is_news = state.has_inventories() && state.inventory(node).is_none_or(|known| **known != inventory);
    // Problems pass after a while.
    let present = if draw.chance(300) { NodeConditions::default() } else { host.conditions.clone() };
    let conditions = NodeConditions { removed_volumes: set.remove_volumes, ..present };
    let commands = [
        (!statuses.is_empty()).then(|| Command::report_statuses(node, statuses, state.version())),
        is_news.then(|| Command::ReportInventory { node, inventory: Box::new(inventory) }),
        (conditions != host.conditions).then_some(Command::ReportConditions { node, conditions }),
        is_fenced.then_some(Command::RenewLeases { node }),
    ];
    commands.into_iter().flatten().collect()
}

fn next_status(draw: &Draw<'_>, task: &Task) -> Option<TaskStatus> {
    let known = &task.status;
    let next = |phase| TaskStatus {
        phase,
        incarnation: known.incarnation.max(1),
        sequence: known.sequence.saturating_add(1),
        ..known.clone()
    };
    let exited = |code| TaskStatus {
        exit_code: Some(code),
        failures_in_a_row: if code == 0 { 0 } else { known.failures_in_a_row.saturating_add(1) },
        last_log: vec![draw.text()],
        ..next(Phase::Exited)
    };
    let runs_once = draw.state.service(&task.service).is_some_and(|service| service.spec.restart == RestartPolicy::No);
    let is_bad = task.container.image == BAD_IMAGE;
    Some(match (task.desired, known.phase) {
        (Desired::Stop, _) => next(Phase::Stopped),
        (Desired::Prepare, Phase::Pending) => next(Phase::Prepared),
        (Desired::Prepare, _) => return None,
        (_, Phase::Running) if runs_once || draw.chance(10) => exited(i32::from(!runs_once || draw.flip())),
        (_, Phase::Running) => return None,
        (_, Phase::Exited) if runs_once => return None,
        _ if is_bad => TaskStatus { incarnation: known.incarnation.saturating_add(1), ..exited(1) },
        _ => {
            let anonymous = task.container.mounts.iter().filter(|mount| mount.source == MountSource::Anonymous);
            let mut volumes =
                BTreeMap::from_iter(anonymous.map(|mount| (mount.target.clone(), format!("{:064x}", task.id.0))));
            volumes.extend(draw.state.slot_volumes(task));
            TaskStatus {
                incarnation: known.incarnation.saturating_add(1),
                health: Health::Healthy,
                exit_code: None,
                started_at: Some(draw.wall),
                container_id: format!("c{}", task.id.0),
                volumes,
                ..next(Phase::Running)
            }
        }
    })
}

/// The node has the volumes that State has records of, once a task has used them.
fn inventory(state: &State, node: NodeId, asked: BTreeSet<String>) -> Inventory {
    let own = state.volumes().filter(|volume| volume.key.node == node && !volume.removing);
    let found = own.filter(|volume| !volume.is_new || state.tasks_using(volume).any(|task| task.has_container())).map(
        |volume| {
            let found =
                Found { project: volume.key.project.to_string(), labelled: !volume.is_path(), ..Found::default() };
            (volume.docker_name.clone(), found)
        },
    );
    let kept = state.deleted_volumes().filter(|one| one.node() == node && one.phase != DeletedPhase::Purging);
    let kept = kept.map(|one| (one.kept_as.clone(), Found { project: one.project().to_string(), ..Found::default() }));
    Inventory { asked, found: found.chain(kept).collect(), ..Inventory::default() }
}

pub(super) fn answers(draw: &Draw<'_>) -> Answers {
    let by_latency = (0..draw.range(0, 20)).map(|_| draw.number(5)).collect();
    Answers { total: draw.number(100), failed: draw.number(2), client_errors: draw.number(2), by_latency }
}

pub(super) fn load(draw: &Draw<'_>, node: NodeId) -> LoadReport {
    let watched = draw.state.services().filter(|service| service.spec.scale.is_some() || service.canary().is_some());
    let services = watched.map(|service| {
        let own = draw.state.tasks_of(&service.key).filter(|task| task.node == node);
        ServiceLoad {
            requests_millis: draw.number(20_000),
            is_used: draw.chance(300),
            tasks: own
                .map(|task| TaskLoad { task: task.id.0, cpu_millis: Some(draw.number(900)), ..TaskLoad::default() })
                .collect(),
            round: service.canary().map_or(0, |canary| canary.round.0),
            old: answers(draw),
            new: answers(draw),
            ..ServiceLoad::idle(service.key.clone())
        }
    });
    let (calls, closed_ports) = super::calls::reported(draw, node);
    LoadReport {
        cannot_count_calls: calls.is_empty(),
        calls,
        closed_ports,
        services: services.collect(),
        wake: Vec::from_iter(draw.maybe(100, || draw.service())),
        routes: responses(draw),
    }
}

fn responses(draw: &Draw<'_>) -> Vec<RouteResponses> {
    let routes =
        draw.state.services().flat_map(|service| service.spec.routes.iter().map(|route| (&service.key, route)));
    let reports = routes.map(|(key, route)| RouteResponses {
        service: key.clone(),
        route: route.name.clone(),
        succeeded: draw.count(50),
        client_errors: draw.count(5),
        pages_succeeded: draw.count(50),
        pages_failed: draw.count(10),
        retry_after: draw.count(10),
        served_clients: Default::default(),
        stalls: Default::default(),
        failures: vec![StatusCount { status: draw.one(&[500, 503, 0]), count: draw.count(10) }],
        paths: vec![PathResponses { path: draw.text(), succeeded: draw.count(50), failed: draw.count(10) }],
    });
    reports.collect()
}

/// What a node tells a restored cluster, if `lost` gave it its last assignments.
pub fn what_runs(restored: &State, lost: &State, node: &Node) -> Vec<Command> {
    let Some(set) = assignments(lost, node.info.id, SessionId(1)) else { return Vec::new() };
    let statuses = lost.tasks_on(node.info.id).map(|task| (task.id, task.status.clone())).collect();
    adoption::report(restored, (*node.info).clone(), &set, &endpoints(lost), &statuses, &BTreeMap::new())
}

pub(super) fn odd_report(draw: &Draw<'_>) -> Command {
    let task = draw.task();
    let node = draw.state.task(task).map_or_else(|| draw.node(), |task| task.node);
    match draw.range(0, 6) {
        0 | 1 => Command::report_statuses(node, vec![(task, odd_status(draw))], draw.state.version()),
        2 if draw.range(0, 1) == 0 => Command::NoteNodeRevert { node },
        3 if draw.range(0, 1) == 0 => Command::NoteNodeMark { node, mark: draw.range(0, 9) },
        2..5 => Command::ReportConditions { node, conditions: odd_conditions(draw) },
        5 => Command::ReportInventory { node, inventory: Box::new(odd_inventory(draw)) },
        _ => {
            let digest = draw.maybe(500, || format!("sha256:{}", draw.hex())).unwrap_or_default();
            Command::SettleImage { task, id: format!("sha256:{}", draw.hex()), digest }
        }
    }
}

fn odd_status(draw: &Draw<'_>) -> TaskStatus {
    let moment = || draw.maybe(500, || Wall(draw.number(2 * draw.wall.0)));
    TaskStatus {
        incarnation: draw.count(9),
        phase: draw.one(&[
            Phase::Preparing,
            Phase::Starting,
            Phase::Running,
            Phase::Exited,
            Phase::Failed,
            Phase::Stopped,
        ]),
        health: draw.one(&[Health::None, Health::Starting, Health::Healthy, Health::Unhealthy]),
        sequence: draw.number(99),
        exit_code: draw.one(&[None, Some(0), Some(130), Some(137), Some(i32::MIN)]),
        oom_killed: draw.chance(200),
        message: draw.text(),
        container_id: draw.text(),
        started_at: moment(),
        finished_at: moment(),
        retry_at: moment(),
        failures_in_a_row: draw.count(9),
        last_log: vec![draw.text()],
        warnings: Vec::from_iter(draw.maybe(300, || draw.text())),
        restarts: draw.maybe(500, || draw.count(9)),
        volumes: BTreeMap::from_iter(draw.maybe(200, || (format!("/{}", draw.text()), draw.hex()))),
    }
}

fn data_name(draw: &Draw<'_>) -> String {
    draw.volume().map_or_else(|| draw.word(&["common", "shop_data", "/srv/files"]), |volume| volume.docker_name.clone())
}

fn odd_conditions(draw: &Draw<'_>) -> NodeConditions {
    let problem = || draw.maybe(120, || draw.text()).unwrap_or_default();
    let orphan = || OrphanedContainer {
        container_id: draw.text(),
        name: draw.text(),
        task: draw.task(),
        service: draw.service(),
        running: draw.flip(),
    };
    let forward = || ForwardStatus { service: draw.service(), port: port(draw), bound: 0, problem: draw.text() };
    let export = |since| ExportStatus {
        since,
        problem: draw.text(),
        lost_records: draw.number(9),
        gaps: draw.number(9),
        last_loss: draw.text(),
        last_loss_at: Wall(draw.number(2 * draw.wall.0)),
    };
    let registration = || {
        let (tags, metadata, details) = Default::default();
        vec![Registration {
            api: DiscoveryApi::Consul,
            id: draw.text(),
            name: draw.text(),
            port: 80,
            tags,
            metadata,
            details,
        }]
    };
    NodeConditions {
        engine_problem: problem(),
        forwards: Vec::from_iter(draw.maybe(200, forward)),
        strangers: Vec::from_iter(draw.maybe(400, orphan)),
        removed_volumes: Vec::from_iter(draw.maybe(100, || data_name(draw))),
        kept_volumes: Vec::from_iter(draw.maybe(200, || data_name(draw))),
        disk_problem: problem(),
        certificate_problem: problem(),
        network_problem: problem(),
        network_repair: problem(),
        is_reverted: draw.is_odd(),
        gateway_problem: problem(),
        shutting_down: draw.chance(100),
        dataplane_failed: draw.is_odd(),
        out_of_memory: draw.is_odd(),
        disk_warning: problem(),
        closed_ports: Vec::from_iter(draw.maybe(200, || ClosedPort {
            task: draw.task(),
            port: 80,
            listening: vec![draw.text()],
        })),
        exports: draw.state.exports().map(|(name, known)| (name.clone(), export(known.settings.since))).collect(),
        registrations: BTreeMap::from_iter(draw.maybe(200, || (draw.task(), registration()))),
        unlisted_tasks: Vec::from_iter(draw.maybe(100, || draw.task())),
        sync: BTreeMap::new(),
    }
}

fn odd_inventory(draw: &Draw<'_>) -> Inventory {
    let found = Found {
        project: draw.project().to_string(),
        labelled: draw.flip(),
        is_empty: draw.flip(),
        directory_id: draw.number(3),
        users: Vec::from_iter(draw.maybe(500, || ForeignUser {
            name: draw.text(),
            running: draw.flip(),
            writes: draw.flip(),
        })),
        ..Found::default()
    };
    let compose = || ComposeContainer {
        name: draw.text(),
        project: draw.project().to_string(),
        service: draw.word(&["db", "files"]),
        number: draw.count(3),
        running: draw.flip(),
        retired: draw.flip(),
        mounts: BTreeMap::from([("/data".to_owned(), draw.hex())]),
    };
    Inventory {
        asked: [data_name(draw), data_name(draw)].into(),
        found: BTreeMap::from([(data_name(draw), found)]),
        unlisted: draw.count(1),
        compose: Vec::from_iter(draw.maybe(300, compose)),
    }
}
