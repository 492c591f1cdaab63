//! The published console: whose its host is, and when links and sessions end.

use proto_model::id::ServerId;
use proto_model::identity::OperatorRole;
use proto_model::revision::Wall;

use super::console::{SESSIONS_PER_USER_MAX, TOKENS_MAX};
use super::world::World;
use crate::command::Enrolling;
use crate::model::console::{ConsoleChange, SignInProof};
use crate::model::{ConsoleUser, Grant, ServerInfo, Token};
use crate::projection::gateway;
use crate::{Command, Outcome};

fn publish(host: &str) -> Command {
    Command::from(ConsoleChange::Publish { host: host.to_owned(), provider: None })
}

fn server(operators: &str) -> Command {
    let (hostname, peers, program, sealing_keys) = Default::default();
    let operators = operators.to_owned();
    Command::PutServer {
        info: ServerInfo { id: ServerId(1), hostname, peers, operators, understands: 11, program, sealing_keys },
    }
}

fn published() -> World {
    let mut world = World::of_version(11, None);
    world.done(server("10.0.0.1:7420"));
    world.done(publish("console.test"));
    world
}

fn token(id: u64, grant: impl Fn(ConsoleUser) -> Grant) -> Token {
    let grant = grant(ConsoleUser {
        name: "ada".to_owned(),
        role: OperatorRole::Viewer,
        project: None,
        more_roles: Vec::new(),
    });
    Token {
        id,
        hash: "0".repeat(64),
        grant,
        uses: 1,
        used: 0,
        made: Wall(0),
        expires: Wall(1_000),
        history: Default::default(),
    }
}

fn link(id: u64) -> Command {
    Command::from(ConsoleChange::CreateLink(token(id, Grant::ConsoleLink)))
}

fn sign_in(id: u64, proof: SignInProof) -> Command {
    let from_provider = matches!(proof, SignInProof::Provider(_));
    Command::from(ConsoleChange::SignIn {
        session: token(id, |user| Grant::ConsoleSession { user, from_provider }),
        proof,
    })
}

fn ids(world: &World) -> Vec<u64> {
    world.0.tokens().map(|token| token.id).collect()
}

#[test]
fn a_link_opens_one_session_in_time_and_enrols_nobody() {
    let mut world = published();
    world.done(link(1));
    world.done(link(2));
    world.refused(Command::Enrol { token: 1, hash: "0".repeat(64), who: Enrolling::Operator, key: vec![7; 32] });
    world.done(sign_in(3, SignInProof::Link(1)));
    world.refused(sign_in(4, SignInProof::Link(1)));
    world.refused(sign_in(4, SignInProof::Link(3)));
    assert!(matches!(world.at(1_000, sign_in(4, SignInProof::Link(2))), Outcome::Rejected(_)));
    assert_eq!(ids(&world), [2, 3]);
}

#[test]
fn new_settings_end_the_sessions_that_relied_on_the_old_ones() {
    for last in [publish("other.test"), Command::from(ConsoleChange::Unpublish)] {
        let mut world = published();
        let proof = SignInProof::Provider(world.0.revision());
        world.done(Command::PutToken { token: token(9, |_| Grant::Agent) });
        for step in [link(1), sign_in(2, SignInProof::Link(1)), sign_in(3, proof), link(4), publish("console.test")] {
            world.done(step);
        }
        world.refused(sign_in(5, proof));
        assert_eq!(ids(&world), [2, 4, 9]);
        world.done(last);
        assert_eq!(ids(&world), [9]);
    }
}

#[test]
fn links_and_sessions_are_bounded() {
    let mut world = published();
    let (proof, per_user) = (SignInProof::Provider(world.0.revision()), SESSIONS_PER_USER_MAX as u64);
    (0..=per_user).for_each(|id| _ = world.done(sign_in(id, proof)));
    assert_eq!(ids(&world), Vec::from_iter(1..=per_user));
    (per_user + 1..=TOKENS_MAX as u64).for_each(|id| _ = world.done(link(id)));
    world.refused(link(5_000));
    world.at(1_000, link(5_000));
    assert_eq!(ids(&world), [5_000]);
}

#[test]
fn the_route_follows_the_servers() {
    let mut world = published();
    let before = world.0.clone();
    world.done(server("10.0.0.2:8420"));
    let table = gateway::table(&world.0);
    assert!(gateway::may_differ(&before, &world.0));
    assert_eq!((table.console_servers, table.routes[0].route.port), (vec!["10.0.0.2".to_owned()], 8420));
    assert_eq!(table.routes[0].route.check().err(), None);
    world.done(server(""));
    assert!(world.refused(publish("other.test")).to_string().contains("no TCP port"));
}
