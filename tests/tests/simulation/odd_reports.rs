//! Nothing that an agent reports makes a server panic.

use orchestrator::engine::model::{Ranges, RecoveryStep};
use orchestrator::engine::state::invariant::violations;
use orchestrator::engine::{
    Command, Leases, Plan, STATE_VERSION, Stamped, State, adoption, apply, assignments, endpoints, reconcile,
};
use orchestrator::explain;
use orchestrator::explain::dry_run::simulate;
use proto::assignment::{Assignment, Desired};
use proto::id::{ClusterId, NodeId, ServerId, ServiceKey, SessionId, Slot, TaskId};
use proto::node::{NodeConditions, OrphanedContainer};
use proto::revision::{Time, Wall};
use proto::spec::{ContainerSpec, PortMode, PortSpec, ProjectSpec, Protocol, ServiceSpec};
use proto::task_state::{Phase, TaskStatus};
use std::sync::Arc;
use tests::site::node_info;

const NODE: NodeId = NodeId(1);

fn say(state: &mut State, command: Command) {
    apply(state, &Stamped { at: Time(0), wall: Wall(0), request: None, by: None, command });
}

fn with_one_node() -> State {
    let mut state = State::empty();
    say(&mut state, Command::Bootstrap { cluster: ClusterId(1), ranges: Ranges::default() });
    say(&mut state, Command::RaiseVersion { to: STATE_VERSION });
    say(&mut state, Command::RegisterNode { info: node_info(NODE, "one") });
    state
}

fn apply_plan(state: &mut State) -> Plan {
    let plan = reconcile(state, &Leases::new_term(state, Time(0)), Time(0));
    say(state, Command::ApplyPlan { plan: plan.clone() });
    plan
}

fn web() -> ServiceKey {
    "shop/web".parse().expect("the name is valid")
}

#[test]
fn the_id_of_an_orphaned_container_is_cut_between_characters() {
    let (mut state, container_id) = (with_one_node(), format!("x{}", "\u{20ac}".repeat(10)));
    let orphan =
        OrphanedContainer { container_id, name: String::new(), task: TaskId(9), service: web(), running: true };
    let conditions = NodeConditions { strangers: vec![orphan], ..NodeConditions::default() };
    say(&mut state, Command::ReportConditions { node: NODE, conditions });
    assert!(apply_plan(&mut state).to_string().starts_with("keep orphaned container x\u{20ac}\u{20ac}\u{20ac}:"));
    assert!(state.events().next_back().unwrap().message.starts_with("container x\u{20ac}\u{20ac}\u{20ac}:"));
}

fn put_web(ports: Vec<PortSpec>) -> Command {
    let container = Arc::new(ContainerSpec { image: "app".to_owned(), ..ContainerSpec::default() });
    let services = [(web().service, ServiceSpec { container, ports, ..ServiceSpec::default() })].into();
    let (volumes, networks, directories, copies) = Default::default();
    let spec = Box::new(ProjectSpec { name: web().project, services, volumes, networks, directories, copies });
    Command::PutProject { spec, expected_release: None, prune: false }
}

fn with_one_task(ports: Vec<PortSpec>, status: TaskStatus) -> State {
    let mut state = with_one_node();
    say(&mut state, put_web(ports));
    apply_plan(&mut state);
    say(&mut state, Command::ReportStatuses { node: NODE, reports: vec![(TaskId(1), status)] });
    state
}

#[test]
fn a_preview_follows_a_status_with_the_highest_sequence_number() {
    let state = with_one_task(Vec::new(), TaskStatus { sequence: u64::MAX, ..TaskStatus::default() });
    let seen = simulate(&state, None, Vec::new(), put_web(Vec::new()), &web().project, Time(0), Wall(0)).unwrap();
    assert!(seen.end.task(TaskId(1)).unwrap().status.is_ready());
}

#[test]
fn the_highest_count_of_restarts_is_explained() {
    let (restarts, started_at) = (Some(u32::MAX), Some(Wall(0)));
    let status = TaskStatus { incarnation: 1, phase: Phase::Running, restarts, started_at, ..TaskStatus::default() };
    let told = explain::why(&with_one_task(Vec::new(), status), &web(), Some(Slot(1)), Wall(0)).unwrap();
    assert!(told.now.contains("(start 4294967296)"), "{told:?}");
}

/// A node does not know that a stopping task was only prepared, and so never had its predecessor's port.
#[test]
fn a_stopping_task_is_adopted_beside_one_with_the_same_host_port() {
    let (protocol, mode) = (Protocol::Tcp, PortMode::Host);
    let port = PortSpec { name: None, target: 80, published: 8080, among: None, host_ip: None, protocol, mode };
    let lost = with_one_task(vec![port], TaskStatus::default());
    let mut set = assignments(&lost, NODE, SessionId(1)).unwrap();
    let (task, addresses) = (TaskId(2), vec!["10.210.0.9".parse().unwrap()]);
    set.tasks.insert(task, Assignment { task, addresses, desired: Desired::Stop, ..set.tasks[&TaskId(1)].clone() });
    let (mut state, (statuses, volumes)) = (with_one_node(), Default::default());
    say(&mut state, Command::Recover { step: RecoveryStep::Restore { server: ServerId(1), new_key: false } });
    for command in adoption::report(&state, node_info(NODE, "one"), &set, &endpoints(&lost), &statuses, &volumes) {
        say(&mut state, command);
    }
    say(&mut state, Command::Recover { step: RecoveryStep::Adopt { force: false } });
    assert_eq!((state.task_count(), violations(&state)), (2, Vec::new()));
}
