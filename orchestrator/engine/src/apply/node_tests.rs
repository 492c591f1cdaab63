//! Nodes that are removed: their certificates, who comes back, and what an offered token is good for.

use proto_model::id::NodeId;
use proto_model::identity::Subject;
use proto_model::limits::REMOVED_NODES_KEPT;
use proto_model::node::NodeInfo;
use proto_model::revision::Wall;
use std::collections::{BTreeMap, BTreeSet};

use super::world::World;
use crate::Command;
use crate::command::Enrolling;
use crate::model::{Grant, Token};
use crate::outcome::{Outcome, Rejection};
use crate::state::NODE_REMOVAL;

fn register(id: u64) -> Command {
    let info = NodeInfo {
        id: NodeId(id),
        hostname: format!("host{id}"),
        agent_version: String::new(),
        engine_version: String::new(),
        os: "linux".to_owned(),
        arch: "x86_64".to_owned(),
        cpu_millis: 1_000,
        memory_bytes: 1 << 30,
        addresses: Vec::new(),
        labels: BTreeMap::new(),
        features: BTreeSet::new(),
        wireguard: None,
        other_addresses: Vec::new(),
        routes: Default::default(),
    };
    Command::RegisterNode { info }
}

fn token(id: u64, grant: Grant) -> Command {
    let token = Token {
        id,
        hash: "h".to_owned(),
        grant,
        uses: 9,
        used: 0,
        made: Wall(0),
        expires: Wall(1_000),
        history: Default::default(),
    };
    Command::PutToken { token }
}

fn enrol(token: u64, node: u64, key: u8) -> Command {
    Command::Enrol { token, hash: "h".to_owned(), who: Enrolling::Agent(NodeId(node)), key: vec![key; 32] }
}

#[test]
fn a_removed_node_is_known_again_by_a_token_only() {
    let mut world = World::of_version(NODE_REMOVAL, None);
    world.done(token(1, Grant::Agent));
    assert!(matches!(world.say(enrol(1, 7, 1)), Outcome::Enrolled { .. }));
    world.done(register(7));
    assert!(matches!(world.say(Command::RemoveNode { node: NodeId(7) }), Outcome::NodeRemoved { tasks: 0, .. }));
    assert!(world.0.identity(&Subject::Agent(NodeId(7))).is_none(), "its certificate holds no longer");
    assert_eq!(world.refused(register(7)), Rejection::NodeRemoved(NodeId(7)));
    assert_eq!(world.refused(Command::RemoveNode { node: NodeId(7) }), Rejection::NoNode(NodeId(7)));
    assert!(matches!(world.say(enrol(1, 7, 2)), Outcome::Enrolled { .. }), "a token is an operator's word");
    world.done(register(7));
    assert!(!world.0.was_node_removed(NodeId(7)));
    assert_eq!(world.replayed(), world.0);
}

#[test]
fn the_newest_that_were_removed_are_remembered() {
    let mut world = World::of_version(NODE_REMOVAL, None);
    let many = REMOVED_NODES_KEPT as u64 + 1;
    for id in 1..=many {
        world.done(register(id));
        world.say(Command::RemoveNode { node: NodeId(id) });
    }
    assert_eq!(world.0.removed_nodes().count(), REMOVED_NODES_KEPT);
    assert!(!world.0.was_node_removed(NodeId(1)) && world.0.was_node_removed(NodeId(many)));
}

#[test]
fn what_a_servers_own_host_is_offered_is_for_its_node_alone() {
    let mut world = World::of_version(NODE_REMOVAL, None);
    world.done(register(7));
    world.done(register(8));
    world.done(token(1, Grant::Agent));
    assert!(matches!(world.refused(enrol(1, 7, 1)), Rejection::Taken { .. }), "a token alone takes nobody's place");
    world.done(token(2, Grant::Node(NodeId(7))));
    assert!(matches!(world.refused(enrol(2, 8, 1)), Rejection::TokenKind { .. }));
    assert!(matches!(world.say(enrol(2, 7, 1)), Outcome::Enrolled { .. }));
    assert_eq!(world.0.identity(&Subject::Agent(NodeId(7))).map(|known| known.grant.clone()), Some(Grant::Agent));
}
