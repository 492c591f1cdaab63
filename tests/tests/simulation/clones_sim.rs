//! A clone never acts as its original's node, and other hardware never locks a host out.

use std::net::IpAddr;

use orchestrator::engine::claim::{CLAIM_NOTED_EVERY_MS, CLAIMANTS_KEPT, Claim, Holder, decide, note};
use orchestrator::engine::model::ClaimVerdict::{self, Admit, Refuse, Wait};
use orchestrator::engine::{Command, STATE_VERSION, Stamped, State, apply};
use orchestrator::explain::node::why_with_session;
use proto::id::{ClusterId, NodeId};
use proto::identity::Subject;
use proto::machine::{INTERFACES_MAX, Machine, MachineClaim};
use proto::revision::{Time, Wall};
use tests::sim::clones::CloneWorld;
use tests::sim::commands::capable_node;
use tests::sim::many::{Simulated, all_keep, same_twice};
use tests::sim::server_clones::ServerCloneWorld;

const NODE: NodeId = NodeId(1);

#[test]
fn no_container_is_doubled_or_removed_and_every_trouble_happens() {
    let summary = all_keep::<CloneWorld>(&Vec::from_iter(1..=CloneWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
    same_twice::<CloneWorld>(3, 10);
}

#[test]
fn no_server_votes_twice_and_servers_that_move_find_each_other() {
    let summary = all_keep::<ServerCloneWorld>(&Vec::from_iter(1..=ServerCloneWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
    same_twice::<ServerCloneWorld>(3, 10);
}

fn commit(state: &mut State, command: Command) {
    apply(state, &Stamped { at: Time(0), wall: Wall(0), request: None, by: None, command });
}

fn one_node() -> State {
    let mut state = State::empty();
    commit(&mut state, Command::Bootstrap { cluster: ClusterId(7), ranges: Default::default() });
    commit(&mut state, Command::RaiseVersion { to: STATE_VERSION });
    commit(&mut state, Command::RegisterNode { info: capable_node(NODE) });
    state
}

/// Host 1 has the node's address.
fn old_agent(host: u8) -> Claim {
    Claim { node: NODE, said: None, address: Some(IpAddr::from([192, 0, 2, host])) }
}

fn agent(host: u8, was_refused: bool) -> Claim {
    let machine = Machine { boot: host.into(), board: 0, interfaces: vec![host.into()] };
    Claim { said: Some(MachineClaim { machine, was_refused }), ..old_agent(host) }
}

fn ask(state: &mut State, claim: &Claim, holder: Holder) -> ClaimVerdict {
    let verdict = decide(state, claim, holder, Time(0));
    if let Some(command) = note(state, claim, verdict, Wall(0)) {
        commit(state, command);
    }
    verdict
}

#[test]
fn an_old_agent_may_change_its_address_but_its_clone_stays_refused() {
    let state = &mut one_node();
    assert_eq!(ask(state, &old_agent(2), Holder::Silent), Admit);
    assert_eq!(ask(state, &old_agent(3), Holder::Answers), Refuse);
    assert_eq!(ask(state, &old_agent(3), Holder::Silent), Refuse, "it is the first after an election");
    assert_eq!(ask(state, &old_agent(1), Holder::Answers), Admit);
    let cause = why_with_session(state, NODE, Wall(0), true).unwrap().cause;
    assert!(["192.0.2.1", "192.0.2.3", "running twice"].iter().all(|part| cause.contains(part)), "{cause}");
    assert_eq!(ask(state, &agent(1, false), Holder::Silent), Admit, "it is upgraded");
    assert_eq!(ask(state, &old_agent(4), Holder::Silent), Wait, "an image from before the upgrade");
}

#[test]
fn a_revocation_or_the_move_of_the_only_server_ends_the_wait() {
    let state = &mut one_node();
    assert_eq!(ask(state, &agent(1, false), Holder::Silent), Admit);
    assert_eq!(ask(state, &agent(2, false), Holder::Moved), Admit);
    assert_eq!(ask(state, &agent(3, true), Holder::Silent), Refuse);
    commit(state, Command::RevokeIdentity { subject: Subject::Agent(NODE) });
    assert_eq!(ask(state, &agent(3, true), Holder::Silent), Admit);
}

#[test]
fn many_clones_are_bounded_and_do_not_fill_the_log() {
    let state = &mut one_node();
    let mut original = agent(1, false);
    original.said.iter_mut().for_each(|said| said.machine.interfaces = Vec::from_iter(100..200));
    ask(state, &original, Holder::Silent);
    assert_eq!(state.node(NODE).unwrap().machine.as_ref().unwrap().interfaces.len(), INTERFACES_MAX);
    let clones = Vec::from_iter((2..CLAIMANTS_KEPT as u8 + 4).map(|host| agent(host, false)));
    clones.iter().for_each(|clone| assert_eq!(ask(state, clone, Holder::Answers), Refuse));
    assert!(clones.iter().all(|clone| note(state, clone, Refuse, Wall(1_000)).is_none()));
    let later = note(state, &agent(99, true), Refuse, Wall(2 * CLAIM_NOTED_EVERY_MS));
    commit(state, later.expect("the others have stopped asking"));
    assert_eq!(state.node(NODE).unwrap().claimants.len(), CLAIMANTS_KEPT);
}
