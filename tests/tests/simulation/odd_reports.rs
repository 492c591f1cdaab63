//! Nothing that an agent reports makes a server panic.

use orchestrator::engine::model::Ranges;
use orchestrator::engine::preview::preview;
use orchestrator::engine::{Command, Leases, Plan, STATE_VERSION, Stamped, State, apply, explain, reconcile};
use proto::id::{ClusterId, NodeId, ServiceKey, Slot, TaskId};
use proto::node::{NodeConditions, OrphanedContainer};
use proto::revision::{Time, Wall};
use proto::spec::{ContainerSpec, PortSpec, ProjectSpec, ServiceSpec};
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
    let seen = preview(&state, None, Vec::new(), put_web(Vec::new()), &web().project, Time(0), Wall(0)).unwrap();
    assert!(seen.end.task(TaskId(1)).unwrap().status.is_ready());
}

#[test]
fn the_highest_count_of_restarts_is_explained() {
    let (restarts, started_at) = (Some(u32::MAX), Some(Wall(0)));
    let status = TaskStatus { incarnation: 1, phase: Phase::Running, restarts, started_at, ..TaskStatus::default() };
    let told = explain::why(&with_one_task(Vec::new(), status), &web(), Some(Slot(1)), Wall(0)).unwrap();
    assert!(told.now.contains("(start 4294967296)"), "{told:?}");
}
