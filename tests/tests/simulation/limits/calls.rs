//! The limits on what the leader remembers of calls, on what it writes about them, and on the exceptions for egress.

use orchestrator::engine::Command;
use orchestrator::engine::load::{
    CALL_STEPS_MAX, CALL_WRITES_IN_A_ROW, EDGES_GUARANTEED, EDGES_MAX, Observer, PROJECT_EDGES_MAX, STREAKS_MAX,
};
use orchestrator::engine::model::calls::{FAILING_CALLS_KEPT, NetworkChange};
use proto::egress::EXCEPTIONS_MAX;
use proto::id::{NodeId, ServiceKey, TaskId};
use proto::load::LoadReport;
use proto::service_calls::{CallCounts, CalleeKind, Destination, ServiceCalls, TaskCall};
use proto::spec::Protocol;

use super::{Cluster, key, name, project, put, service};

const ANSWERED: CallCounts = CallCounts { answered: 1, received_packets: 1, received_bytes: 60, ..UNANSWERED };
const UNANSWERED: CallCounts = CallCounts {
    opened: 1,
    answered: 0,
    refused: 0,
    sent_packets: 1,
    sent_bytes: 60,
    received_packets: 0,
    received_bytes: 0,
};
/// As for a task that has gone.
const ANY_TASK: TaskId = TaskId(u64::MAX);

fn call(task: TaskId, kind: CalleeKind, name: impl ToString, counts: CallCounts) -> TaskCall {
    let destination = Destination { kind, name: name.to_string(), port: 80, protocol: Protocol::Tcp };
    TaskCall { task, destination, counts, is_partial: false, blocked: None }
}

fn report(cluster: &Cluster, observer: &mut Observer, service: &ServiceKey, calls: impl IntoIterator<Item = TaskCall>) {
    let calls = vec![ServiceCalls { service: service.clone(), calls: calls.into_iter().collect(), is_crowded: false }];
    observer.report(&cluster.state, NodeId(1), LoadReport { calls, ..LoadReport::default() }, cluster.now);
}

/// Returns how many records were written.
fn store(cluster: &mut Cluster, observer: &mut Observer) -> usize {
    let steps = observer.steps(&cluster.state, cluster.now);
    let written = steps.len();
    cluster.accept(Command::StepLoad { steps });
    written
}

fn shop(replicas: usize) -> (Cluster, Observer, Vec<TaskId>) {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put(project("shop", [("db", service(1)), ("web", service(replicas))])));
    cluster.start();
    let tasks = cluster.state.tasks_of(&key("web")).map(|task| task.id).collect();
    (cluster, Observer::default(), tasks)
}

#[test]
fn a_crawler_with_100_000_destinations_hides_neither_database() {
    let (mut cluster, mut observer, tasks) = shop(1);
    for reading in 0..100 {
        cluster.pass(5_000);
        let own =
            [(CalleeKind::Service, "db"), (CalleeKind::Outside, "db.example")].map(|(kind, to)| (kind, to.to_owned()));
        let sites = (0..1_000).map(|n| (CalleeKind::Outside, format!("site{reading}-{n}.example")));
        // The databases are used less and less often.
        let all = own.into_iter().filter(|_| reading < 3).chain(sites);
        report(&cluster, &mut observer, &key("web"), all.map(|(kind, to)| call(tasks[0], kind, to, ANSWERED)));
    }
    let map = observer.calls(&cluster.state, |_| true, cluster.now);
    assert_eq!((map.edges.len(), map.crowded), (CalleeKind::Outside.kept() + 1, vec![key("web")]));
    assert!(["db", "db.example"].iter().all(|db| map.edges.iter().any(|edge| edge.destination.name == *db)));
}

#[test]
fn each_project_has_a_share_of_the_edges() {
    let (mut cluster, mut observer) = (Cluster::new(), Observer::default());
    let services = Vec::from_iter((0..=PROJECT_EDGES_MAX / CalleeKind::Outside.kept()).map(|n| format!("s{n}")));
    for number in 0..=EDGES_MAX / PROJECT_EDGES_MAX {
        let of = format!("p{number}");
        cluster.accept(put(project(&of, services.iter().map(|one| (one.as_str(), service(0))))));
        for one in &services {
            let sites = (0..CalleeKind::Outside.kept()).map(|n| call(ANY_TASK, CalleeKind::Outside, n, ANSWERED));
            report(&cluster, &mut observer, &name(format!("{of}/{one}")), sites);
        }
        let edges = observer.calls(&cluster.state, |project| project.as_str() == of, cluster.now).edges.len();
        assert_eq!(edges, if number < EDGES_MAX / PROJECT_EDGES_MAX { PROJECT_EDGES_MAX } else { EDGES_GUARANTEED });
    }
}

#[test]
fn state_keeps_a_few_failures_of_many_tasks_and_is_written_rarely() {
    let (mut cluster, mut observer, tasks) = shop(STREAKS_MAX + 2);
    for _ in 0..2 {
        cluster.pass(5_000);
        let all = tasks.iter().flat_map(|task| (0..9).map(|n| call(*task, CalleeKind::Outside, n, UNANSWERED)));
        report(&cluster, &mut observer, &key("web"), all);
    }
    assert_eq!(store(&mut cluster, &mut observer), 1);
    assert_eq!(cluster.state.alerts().calls[&key("web")].failing.len(), FAILING_CALLS_KEPT);

    let mut written = 1;
    for n in 0..9 {
        report(
            &cluster,
            &mut observer,
            &key("web"),
            tasks.iter().map(|task| call(*task, CalleeKind::Outside, n, ANSWERED)),
        );
        written += store(&mut cluster, &mut observer);
    }
    report(&cluster, &mut observer, &key("web"), [call(tasks[0], CalleeKind::Service, "db", ANSWERED)]);
    assert_eq!((written + store(&mut cluster, &mut observer)) as u64, CALL_WRITES_IN_A_ROW);
    cluster.pass(30_000);
    assert_eq!(store(&mut cluster, &mut observer), 1, "the record follows later");
}

#[test]
fn the_records_of_many_services_are_written_in_several_commands() {
    let (mut cluster, mut observer) = (Cluster::new(), Observer::default());
    let callers = Vec::from_iter((0..=CALL_STEPS_MAX).map(|n| format!("s{n}")));
    cluster.accept(put(project("shop", callers.iter().map(String::as_str).chain(["db"]).map(|one| (one, service(0))))));
    for caller in &callers {
        report(&cluster, &mut observer, &key(caller), [call(ANY_TASK, CalleeKind::Service, "db", ANSWERED)]);
    }
    assert_eq!([(); 2].map(|()| store(&mut cluster, &mut observer)), [CALL_STEPS_MAX, 1]);
}

#[test]
fn the_exceptions_for_egress_are_limited() {
    let mut cluster = Cluster::new();
    let allow = |ports: std::ops::RangeInclusive<usize>| {
        let allow = ports.map(|port| name(format!("10.0.0.5:{port}"))).collect();
        Command::ConfigureNetwork { change: Box::new(NetworkChange { allow, ..NetworkChange::default() }) }
    };
    cluster.accept(allow(1..=EXCEPTIONS_MAX));
    cluster.refuse(allow(EXCEPTIONS_MAX..=EXCEPTIONS_MAX + 1), "at most 100 exceptions");
    cluster.restart();
    assert_eq!(cluster.state.egress_policy().exceptions.len(), EXCEPTIONS_MAX);
}
