//! Nothing that an agent reports makes a server panic.

use orchestrator::engine::model::Ranges;
use orchestrator::engine::{Command, Leases, Plan, STATE_VERSION, Stamped, State, apply, reconcile};
use proto::id::{ClusterId, NodeId, ServiceKey, TaskId};
use proto::node::{NodeConditions, OrphanedContainer};
use proto::revision::{Time, Wall};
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
