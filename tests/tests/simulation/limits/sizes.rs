//! Limits on single values: what is admitted, what is believed of a node, and how much an explanation lists.

use orchestrator::engine::admission::registrations::retain_admissible;
use orchestrator::engine::apply::COUNTER_MAX;
use orchestrator::engine::load::comparison::{SLOW_MAX_MS, Verdict, by_latency};
use orchestrator::engine::load::{Observer, PROLONGED_MAX, VALUE_MAX};
use orchestrator::engine::model::{CanaryStep, LoadStep, RecoveryStep};
use orchestrator::engine::networking::networks::LISTED_MAX;
use orchestrator::engine::placement::filter::Cpus;
use orchestrator::engine::words::span;
use orchestrator::engine::{Command, Outcome, adoption, assignments, endpoints};
use orchestrator::explain::alerts::{AFFECTED_MAX, Conditions, Moment, TEXT_MAX_CHARS, UNGROUPED_MAX, conditions};
use orchestrator::explain::node::LINES_MAX;
use orchestrator::explain::{self, NODES_LISTED_MAX};
use proto::assignment::{Assignment, AssignmentSet};
use proto::discovery::{
    DiscoveryApi, REGISTRATION_BYTES_PER_NODE_MAX, REGISTRATION_BYTES_PER_PROJECT_MAX, REGISTRATION_BYTES_PER_TASK_MAX,
    Registration, Registrations,
};
use proto::id::{NodeId, ServerId, SessionId, TaskId};
use proto::limits::{LOST_AFTER_MAX_MS, REPLICAS_MAX, RESTART_BACKOFF_MAX_MS, SERVICES_PER_PROJECT_MAX};
use proto::load::{Answers, LoadReport, ServiceLoad};
use proto::node::{NodeConditions, NodeInfo};
use proto::revision::{Revision, Wall};
use proto::spec::{
    CanarySpec, Connectivity, Constraint, Dependency, DependencyCondition, ScaleSpec, ServiceMode, ServiceSpec,
};
use proto::task_state::{Phase, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use tests::sim::commands::capable_node;

use super::{Cluster, key, name, project, put, put_web, route, service, with_image};

#[test]
fn services_replicas_and_the_time_until_a_node_is_lost() {
    let mut cluster = Cluster::new();
    let services = |count| put(project("large", (0..count).map(|n| (format!("s{n}"), service(0)))));
    cluster.refuse(services(SERVICES_PER_PROJECT_MAX + 1), "are allowed");
    cluster.accept(services(SERVICES_PER_PROJECT_MAX));
    cluster.refuse(put_web(service(REPLICAS_MAX as usize + 1)), "are allowed");
    cluster.accept(put_web(service(REPLICAS_MAX as usize)));
    cluster.refuse(Command::ScaleService { service: key("web"), replicas: REPLICAS_MAX + 1 }, "are allowed");
    let lost_after = |ms| Command::ConfigureCluster { lost_after_ms: Some(ms), auto_rebalance: None };
    cluster.refuse(lost_after(LOST_AFTER_MAX_MS + 1), "out of range");
    cluster.accept(lost_after(LOST_AFTER_MAX_MS));
    cluster.restart();
}

#[test]
fn the_counters_that_a_node_tells_a_restored_cluster() {
    let mut cluster = Cluster::with_nodes(1);
    let backup = cluster.state.clone();
    cluster.accept(put_web(service(1)));
    cluster.start();
    let (set, table) = (assignments(&cluster.state, NodeId(1), SessionId(1)).unwrap(), endpoints(&cluster.state));
    cluster.state = backup;
    cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(1), new_key: false } });
    let report = |cluster: &Cluster, counter| -> [Command; 2] {
        let tasks =
            set.tasks.values().map(|one| (TaskId(counter), Assignment { task: TaskId(counter), ..one.clone() }));
        let set = AssignmentSet { revision: Revision(counter), tasks: tasks.collect(), ..set.clone() };
        let (statuses, volumes) = Default::default();
        adoption::report(&cluster.state, capable_node(NodeId(1)), &set, &table, &statuses, &volumes).try_into().unwrap()
    };
    for command in report(&cluster, COUNTER_MAX + 1) {
        cluster.refuse(command, "invalid");
    }
    for command in report(&cluster, COUNTER_MAX) {
        cluster.accept(command);
    }
    cluster.accept(Command::Recover { step: RecoveryStep::Adopt { force: false } });
    cluster.restart();
    assert!(cluster.state.revision().0 > COUNTER_MAX && cluster.state.next_task().0 > COUNTER_MAX);
}

#[test]
fn the_registrations_on_a_node() {
    let [of_project, of_node] = [REGISTRATION_BYTES_PER_PROJECT_MAX, REGISTRATION_BYTES_PER_NODE_MAX]
        .map(|bytes| bytes / REGISTRATION_BYTES_PER_TASK_MAX);
    let (name, tags, metadata, details) = Default::default();
    let mut largest =
        Registration { api: DiscoveryApi::Consul, id: String::new(), name, port: 80, tags, metadata, details };
    largest.id = "x".repeat(REGISTRATION_BYTES_PER_TASK_MAX - largest.bytes());
    let mut cluster = Cluster::with_nodes(1);
    let web = ServiceSpec {
        discovery: [DiscoveryApi::Consul].into(),
        connectivity: Some(Connectivity::default()),
        ..service(of_project + 1)
    };
    for projects in 1..=of_node / of_project + 1 {
        cluster.accept(put(project(&format!("p{projects}"), [("web", web.clone())])));
        cluster.start();
        let mut reported = Registrations::from_iter(cluster.state.tasks().map(|task| (task.id, vec![largest.clone()])));
        retain_admissible(&cluster.state, NodeId(1), &mut reported);
        assert_eq!(reported.len(), of_node.min(projects * of_project));
    }
}

fn report_load(observer: &mut Observer, cluster: &Cluster, load: ServiceLoad) {
    observer.report(
        &cluster.state,
        NodeId(1),
        LoadReport { services: vec![load], ..LoadReport::default() },
        cluster.now,
    );
}

#[test]
fn the_load_that_a_node_reports() {
    let (mut cluster, mut observer, mut steps) = (Cluster::with_nodes(1), Observer::default(), Vec::new());
    let scale = Some(ScaleSpec { min: 1, max: 3, requests: Some(1), ..ScaleSpec::default() });
    cluster.accept(put_web(ServiceSpec { scale, routes: vec![route(0)], ..service(1) }));
    cluster.start();
    for _ in 0..10 {
        report_load(
            &mut observer,
            &cluster,
            ServiceLoad { requests_millis: u64::MAX, ..ServiceLoad::idle(key("web")) },
        );
        steps.extend(observer.steps(&cluster.state, cluster.now));
        cluster.pass(1_000);
    }
    let Some((_, LoadStep::Scale { to: 3, cause, .. })) = steps.first() else { panic!("{steps:?}") };
    assert!(cause.contains(&format!("was {} requests", Cpus(VALUE_MAX / 10 * 10))), "{cause}");
}

#[test]
fn a_doubtful_canary_step_is_not_prolonged_for_ever() {
    let (mut cluster, mut observer, each_ms) = (Cluster::with_nodes(1), Observer::default(), 10_000);
    let canary = Some(CanarySpec { steps: vec![50], each_ms, manual: false, reject_4xx: false });
    for image in ["app:1", "app:2"] {
        cluster.accept(put_web(with_image(
            image,
            ServiceSpec { canary: canary.clone(), routes: vec![route(0)], ..service(1) },
        )));
        cluster.start();
    }
    let begin = observer.steps(&cluster.state, cluster.now);
    cluster.accept(Command::StepLoad { steps: begin });
    assert_eq!(observer.steps(&cluster.state, cluster.now), []);
    let round = cluster.state.service(&key("web")).unwrap().open_canary().unwrap().round.0;
    let new = Answers { total: 3, failed: 2, ..Answers::default() };
    report_load(&mut observer, &cluster, ServiceLoad { round, new, ..ServiceLoad::idle(key("web")) });
    cluster.pass(each_ms * PROLONGED_MAX - 1);
    assert_eq!(observer.steps(&cluster.state, cluster.now), []);
    cluster.pass(1);
    let steps = observer.steps(&cluster.state, cluster.now);
    assert!(matches!(steps[..], [(_, LoadStep::Canary { step: CanaryStep::Pass { .. }, .. })]), "{steps:?}");
}

#[test]
fn an_answer_can_be_slow_however_slow_the_old_version_is() {
    let [old, new] = [SLOW_MAX_MS - 1, SLOW_MAX_MS].map(|ms| {
        let mut answers = Answers::default();
        (0..100).for_each(|_| answers.count_success(ms));
        answers
    });
    assert!(matches!(by_latency(&old, &new), Verdict::Worse(figures) if figures.contains(&span(SLOW_MAX_MS))));
}

fn conditions_of(cluster: &Cluster) -> Conditions {
    conditions(&cluster.state, &Moment { now: cluster.now, wall: cluster.wall(), silent_servers: BTreeSet::new() })
}

#[test]
fn the_services_that_an_alert_lists() {
    let mut cluster = Cluster::new();
    let on_db = Dependency { condition: DependencyCondition::Started, required: true, restart: false };
    let waiting = ServiceSpec { depends_on: BTreeMap::from([(name("db"), on_db)]), ..service(1) };
    let dependants = (0..AFFECTED_MAX + 7).map(|n| (format!("s{n}"), waiting.clone()));
    cluster.accept(put(project("shop", dependants.chain([("db".to_owned(), service(1))]))));
    let found = conditions_of(&cluster);
    assert_eq!(found["service/shop/db"].alert.affected[&key("db").project][AFFECTED_MAX..], ["and 7 more"]);
}

#[test]
fn the_alerts_of_one_kind_and_project() {
    let mut cluster = Cluster::new();
    cluster.accept(put(project("shop", (0..UNGROUPED_MAX + 7).map(|n| (format!("s{n}"), service(1))))));
    let found = conditions_of(&cluster);
    assert_eq!(found.len(), UNGROUPED_MAX + 1);
    assert!(found.values().any(|condition| condition.alert.summary.contains("has 7 more alerts")));
}

#[test]
fn the_text_of_an_alert() {
    for (length, end) in [(TEXT_MAX_CHARS, ""), (TEXT_MAX_CHARS + 1, "\u{2026}")] {
        let mut cluster = Cluster::with_nodes(1);
        let conditions = NodeConditions { disk_problem: "\u{e4}".repeat(length), ..NodeConditions::default() };
        cluster.accept(Command::ReportConditions { node: NodeId(1), conditions });
        let causes = Vec::from_iter(conditions_of(&cluster).into_values().map(|condition| condition.alert.cause));
        assert_eq!(causes, ["\u{e4}".repeat(TEXT_MAX_CHARS) + end]);
    }
}

#[test]
fn the_failing_tasks_of_a_node_and_the_time_until_their_next_try() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put_web(service(LINES_MAX + 7)));
    cluster.settle();
    let (exit_code, retry_at) = (Some(1), Some(Wall(u64::MAX)));
    cluster.report(|_| {
        Some(TaskStatus { phase: Phase::Exited, exit_code, retry_at, failures_in_a_row: 2, ..TaskStatus::default() })
    });
    let detail = explain::node::why(&cluster.state, NodeId(1), cluster.wall()).unwrap().detail;
    assert!(detail[LINES_MAX].starts_with("and 7 more"), "{detail:?}");
    let next = explain::why(&cluster.state, &key("web"), None, cluster.wall()).unwrap().next.to_string();
    assert!(next.contains(&format!("again in {}", span(RESTART_BACKOFF_MAX_MS))), "{next}");
}

#[test]
fn the_nodes_on_which_a_global_service_does_not_run() {
    let (mut cluster, mut spec) =
        (Cluster::with_nodes(NODES_LISTED_MAX + 7), ServiceSpec { mode: ServiceMode::Global, ..service(1) });
    spec.placement.constraints.push(Constraint {
        attribute: "node.labels.zone".to_owned(),
        equal: true,
        value: "a".to_owned(),
    });
    cluster.accept(put_web(spec));
    let detail = explain::why(&cluster.state, &key("web"), None, cluster.wall()).unwrap().detail;
    assert_eq!(detail.last().unwrap(), "and 7 more nodes");
}

#[test]
fn the_names_in_a_notice_about_networks() {
    let mut cluster = Cluster::new();
    for id in 1..=LISTED_MAX as u64 + 7 {
        cluster
            .accept(Command::RegisterNode { info: NodeInfo { features: BTreeSet::new(), ..capable_node(NodeId(id)) } });
    }
    let spec = ServiceSpec { mode: ServiceMode::Global, connectivity: Some(Connectivity::default()), ..service(1) };
    cluster.accept(put_web(spec.clone()));
    cluster.start();
    let Outcome::Project { notices, .. } = cluster.accept(put_web(spec)) else { panic!("it is no project's outcome") };
    assert!(notices.iter().any(|notice| notice.contains("and 7 more; upgrade the agent")), "{notices:?}");
}
