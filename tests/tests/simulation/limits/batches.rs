//! Limits on the work of one round. What is left over is done in the next, or is said to be left.

use orchestrator::engine::Command;
use orchestrator::engine::load::{self, Observer};
use orchestrator::engine::model::export::EventProgress;
use orchestrator::engine::model::node::CLOSED_GRACE_MS;
use orchestrator::engine::model::{AlertChange, Service};
use orchestrator::engine::placement::rebalance::{self, MOVES_MAX};
use orchestrator::engine::projection::exports::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX, BATCH_SPAN_MAX_MS, next_events};
use orchestrator::engine::reconcile::{OVERLAPPING_SLOTS_MAX, PLAN_MAX_CHANGES};
use orchestrator::explain::alerts::{self, Condition, Conditions, Moment};
use orchestrator::explain::dry_run::{DryRun, IDLE_WAITS_MAX, PLANS_MAX, TASKS_LOOKED_AT_MAX, simulate};
use proto::id::NodeId;
use proto::load::LoadReport;
use proto::node::{NodeConditions, NodeInfo};
use proto::spec::{Connectivity, Reservations, ScaleSpec, ServiceSpec, UpdateOrder, UpdateSpec};
use std::collections::BTreeSet;
use tests::sim::commands::{alert, capable_node, channel};

use super::tables::export;
use super::{Cluster, key, name, project, put, put_web, service, with_image};

#[test]
fn plans_and_rebalancings() {
    let (mut cluster, replicas) = (Cluster::with_nodes(12), PLAN_MAX_CHANGES.max(MOVES_MAX) + 400);
    cluster.accept(put_web(service(replicas)));
    assert_eq!(cluster.plan().changes.len(), PLAN_MAX_CHANGES);
    cluster.start();
    assert_eq!(cluster.state.task_count(), replicas);
    cluster.add_nodes(13..=112);
    let moves = rebalance::plan(&cluster.state, None);
    assert_eq!(moves.len(), MOVES_MAX);
    cluster.accept(Command::Rebalance { moves });
    assert!((1..400).contains(&rebalance::plan(&cluster.state, None).len()));
}

#[test]
fn a_rebalancing_looks_only_at_the_emptiest_nodes() {
    let (mut cluster, large) = (Cluster::with_nodes(1), 200);
    cluster
        .accept(put_web(ServiceSpec { reservations: Reservations { cpu_millis: 500, memory_bytes: 0 }, ..service(2) }));
    cluster.start();
    cluster.add_nodes(large..=large);
    for small in (2..).map(NodeId).take(rebalance::TARGETS_MAX) {
        assert_eq!(rebalance::plan(&cluster.state, None).len(), 1);
        cluster.accept(Command::RegisterNode { info: NodeInfo { cpu_millis: 100, ..capable_node(small) } });
    }
    assert_eq!(rebalance::plan(&cluster.state, None), []);
}

#[test]
fn steps_of_alerts() {
    let mut cluster = Cluster::new();
    let channel = Box::new(channel(cluster.blob(), None));
    cluster.accept(Command::ChangeAlerts {
        change: AlertChange::PutChannel { name: "ops".to_owned(), channel, replace: false },
    });
    let condition = |n| {
        (format!("node/{n}"), Condition { alert: alert(&format!("host{n}"), None), delay_ms: 0, is_expected: false })
    };
    let conditions = Conditions::from_iter((0..alerts::STEPS_MAX + 7).map(condition));
    let moment = Moment { now: cluster.now, wall: cluster.wall(), silent_servers: BTreeSet::new() };
    for count in [alerts::STEPS_MAX, 7, 0] {
        let steps = alerts::steps(&cluster.state, &conditions, &moment);
        assert_eq!(steps.len(), count);
        cluster.accept(Command::ChangeAlerts { change: AlertChange::Track(steps) });
    }
}

#[test]
fn steps_of_load() {
    let (mut cluster, mut observer) = (Cluster::new(), Observer::default());
    let names = Vec::from_iter((0..load::STEPS_MAX + 7).map(|n| format!("s{n}")));
    let scale = Some(ScaleSpec { min: 0, max: 1, ..ScaleSpec::default() });
    let sleeper = ServiceSpec { scale, connectivity: Some(Connectivity::default()), ..service(1) };
    cluster.accept(put(project("shop", names.iter().map(|name| (name, sleeper.clone())))));
    for name in &names {
        cluster.accept(Command::ScaleService { service: key(name), replicas: 0 });
    }
    for count in [load::STEPS_MAX, 7, 0] {
        let report = LoadReport { wake: names.iter().map(key).collect(), ..LoadReport::default() };
        observer.report(&cluster.state, NodeId(1), report, cluster.now);
        let steps = observer.steps(&cluster.state, cluster.now);
        assert_eq!(steps.len(), count);
        cluster.accept(Command::StepLoad { steps });
    }
}

/// The sizes of the batches in which the events are exported that `happen` causes.
fn batches(happen: impl FnOnce(&mut Cluster)) -> Vec<usize> {
    let mut cluster = Cluster::with_nodes(1);
    let (export, mut progress) =
        (export(cluster.blob()), EventProgress { through: cluster.state.events_made(), status: Default::default() });
    happen(&mut cluster);
    let next = || {
        let batch = next_events(&cluster.state, &export, &mut progress, cluster.wall());
        progress.through = batch.through;
        Some(batch.events.len()).filter(|count| *count > 0)
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn batches_of_exported_events() {
    let event = |cluster: &mut Cluster, n: usize, bytes: usize| {
        let conditions =
            NodeConditions { network_repair: format!("{n}{}", "x".repeat(bytes)), ..NodeConditions::default() };
        cluster.accept(Command::ReportConditions { node: NodeId(1), conditions });
    };
    assert_eq!(batches(|cluster| (0..BATCH_EVENTS_MAX + 7).for_each(|n| event(cluster, n, 0))), [BATCH_EVENTS_MAX, 7]);
    assert_eq!(batches(|cluster| (0..7).for_each(|n| event(cluster, n, BATCH_BYTES_MAX / 4))), [4, 3]);
    let over_time = |cluster: &mut Cluster| {
        for (n, ms) in [0, BATCH_SPAN_MAX_MS, 1].into_iter().enumerate() {
            cluster.pass(ms);
            event(cluster, n, 0);
        }
    };
    assert_eq!(batches(over_time), [2, 1]);
}

fn watching(monitor_ms: u64) -> UpdateSpec {
    UpdateSpec { monitor_ms, ..UpdateSpec::default() }
}

/// Beside `others` tasks of another project. Also says whether the update is seen to end.
fn dry_run_of_update(replicas: usize, update: UpdateSpec, others: usize) -> (DryRun, bool) {
    let mut cluster = Cluster::with_nodes(2 + (replicas + others) / 100);
    let web = ServiceSpec { update, ..service(replicas) };
    cluster.accept(put_web(web.clone()));
    cluster.accept(put(project("other", [("web", service(others))])));
    cluster.start();
    let update = put_web(with_image("app:2", web));
    let seen = simulate(&cluster.state, None, Vec::new(), update, &name("shop"), cluster.now, cluster.wall())
        .expect("it is admitted");
    let is_done = !seen.end.service(&key("web")).is_some_and(|web| Service::is_updating(web));
    (seen, is_done)
}

#[test]
fn only_so_many_slots_of_an_update_overlap() {
    let (mut cluster, replicas) = (Cluster::with_nodes(2), OVERLAPPING_SLOTS_MAX + 5);
    let web = ServiceSpec { update: watching(1_000), overlap_updates: true, ..service(replicas) };
    cluster.accept(put_web(web.clone()));
    cluster.start();
    cluster.accept(put_web(with_image("app:2", web)));
    // The old tasks never confirm their stop, so they keep counting.
    let updated = [(); 3].map(|()| {
        (0..replicas).for_each(|_| cluster.start());
        let updated = cluster.state.tasks_of(&key("web")).filter(|task| task.container.image == "app:2").count();
        cluster.pass(1_000);
        updated
    });
    assert_eq!(updated, [1, OVERLAPPING_SLOTS_MAX, OVERLAPPING_SLOTS_MAX + 1]);
}

#[test]
fn a_preview_is_cut_after_many_plans() {
    // Each replica takes at least two plans.
    let stop_first = UpdateSpec { order: Some(UpdateOrder::StopFirst), ..watching(0) };
    let (seen, is_done) = dry_run_of_update(PLANS_MAX / 2 + 5, stop_first, 0);
    assert_eq!((seen.steps.len(), seen.is_cut, is_done), (PLANS_MAX, true, false));
}

#[test]
fn a_preview_does_not_wait_for_ever() {
    let longest_ms = u64::from(IDLE_WAITS_MAX) * CLOSED_GRACE_MS;
    assert_eq!([longest_ms / 2, longest_ms * 2].map(|ms| dry_run_of_update(1, watching(ms), 0).1), [true, false]);
}

#[test]
fn a_preview_is_cut_sooner_in_a_large_cluster() {
    // Each replica takes about this many rounds, most of which only wait.
    let rounds = IDLE_WAITS_MAX as usize - 4;
    let (seen, is_done) =
        dry_run_of_update(60, watching(rounds as u64 * CLOSED_GRACE_MS), TASKS_LOOKED_AT_MAX / (50 * rounds));
    assert!(seen.is_cut && !is_done && seen.steps.len() < PLANS_MAX, "{} steps", seen.steps.len());
}
