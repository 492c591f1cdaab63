//! Makes up the calls that nodes report, what a leader stores of them, and the settings for counting and egress.

use orchestrator::engine::Command;
use orchestrator::engine::model::LoadStep;
use orchestrator::engine::model::calls::{CallProblem, FailingCall, KnownCalls, NetworkChange};
use proto::id::NodeId;
use proto::node::ClosedPort;
use proto::service_calls::{CallCounts, CalleeKind, Destination, ServiceCalls, TaskCall};
use proto::spec::Protocol;
use std::net::Ipv4Addr;

use super::draw::{Draw, name};

const PORTS: [u16; 2] = [80, 5432];
const PRIVATE: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 5);

fn destination(draw: &Draw<'_>) -> Destination {
    let (kind, name) = match draw.range(0, 5) {
        0 => return Destination::unresolved(draw.word(&["db", "wbe", "pay.example.com"])),
        1 => (CalleeKind::Outside, draw.word(&["10.0.0.5", "pay.example.com"])),
        2 => (CalleeKind::Shared, draw.service().to_string()),
        _ => (CalleeKind::Service, draw.service().service.to_string()),
    };
    Destination { kind, name, port: draw.one(&PORTS), protocol: draw.one(&[Protocol::Tcp, Protocol::Udp]) }
}

pub(super) fn reported(draw: &Draw<'_>, node: NodeId) -> (Vec<ServiceCalls>, Vec<ClosedPort>) {
    let some_tasks = || draw.state.tasks_on(node).filter(|_| draw.chance(100));
    let calls = some_tasks().map(|task| {
        let [opened, answered, refused, sent_packets, sent_bytes, received_packets, received_bytes] =
            [2, 2, 1, 9, 900, 1, 900].map(|usual| draw.number(usual));
        let counts =
            CallCounts { opened, answered, refused, sent_packets, sent_bytes, received_packets, received_bytes };
        let (destination, blocked) = (destination(draw), draw.maybe(100, || PRIVATE));
        let call = TaskCall { task: task.id, destination, counts, is_partial: draw.chance(100), blocked };
        ServiceCalls { service: task.service.clone(), calls: vec![call], is_crowded: draw.chance(100) }
    });
    let closed =
        some_tasks().map(|task| ClosedPort { task: task.id, port: draw.one(&PORTS), listening: vec![draw.text()] });
    (calls.collect(), closed.collect())
}

/// Callees may form cycles, and need not exist.
pub(super) fn stored(draw: &Draw<'_>) -> Command {
    let key = draw.service();
    let problems = [
        CallProblem::Refused,
        CallProblem::Unanswered,
        CallProblem::ClosedPort(vec!["81".to_owned()]),
        CallProblem::Blocked(PRIVATE),
        CallProblem::OtherNetwork(draw.service().service),
        CallProblem::NoSuchName(draw.maybe(500, || "web".to_owned())),
    ];
    let failing = draw.maybe(500, || FailingCall {
        destination: destination(draw),
        problem: draw.one(&problems),
        task: draw.task(),
        spec_hash: draw.state.service(&key).filter(|_| draw.flip()).map(|it| it.spec_hash.clone()).unwrap_or_default(),
        since: draw.now,
        has_worked: draw.flip(),
    });
    let callees = (0..draw.range(0, 3)).map(|_| draw.service().service).collect();
    Command::StepLoad { steps: vec![(key, LoadStep::Calls(KnownCalls { callees, failing: Vec::from_iter(failing) }))] }
}

pub(super) fn configure(draw: &Draw<'_>) -> Command {
    let some =
        |permille| draw.maybe(permille, || name(&draw.word(&["10.0.0.5:80", "10.0.0.0/8"]))).into_iter().collect();
    let [count_calls, restrict_egress] = [800, 500].map(|permille| draw.maybe(500, || draw.chance(permille)));
    Command::ConfigureNetwork {
        change: Box::new(NetworkChange { count_calls, restrict_egress, allow: some(500), disallow: some(200) }),
    }
}
