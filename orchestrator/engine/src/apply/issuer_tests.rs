//! What a revocation does to the tokens, links, sessions and operators that go back to the revoked one.

use proto_model::compat::versions::ISSUERS;
use proto_model::id::ServerId;
use proto_model::identity::{OperatorRole, Subject};
use proto_model::revision::Wall;

use super::world::World;
use crate::command::Enrolling;
use crate::model::console::{ConsoleChange, SignInProof};
use crate::model::issuer::{ISSUERS_MAX, Issuer, Principal, TokenHistory};
use crate::model::{ConsoleUser, Grant, ServerInfo, Token};
use crate::{Command, Rejection};

const ADMIN: OperatorRole = OperatorRole::Admin;

fn published(version: u32) -> World {
    let (mut world, operators) = (World::of_version(version, None), "10.0.0.1:7420".to_owned());
    let (hostname, peers, program, sealing_keys) = Default::default();
    let info = ServerInfo { id: ServerId(1), hostname, peers, operators, understands: ISSUERS, program, sealing_keys };
    world.done(Command::PutServer { info });
    world.done(ConsoleChange::Publish { host: "console.test".to_owned(), provider: None }.into());
    world
}

fn token(id: u64, grant: Grant, by: Option<&Principal>) -> Token {
    let history = by.cloned().map(TokenHistory::made_by).unwrap_or_default();
    Token { id, hash: String::new(), grant, uses: 1, used: 0, made: Wall(0), expires: Wall(1_000), history }
}

fn user() -> ConsoleUser {
    ConsoleUser { name: "carol".to_owned(), role: ADMIN, project: None, more_roles: Vec::new() }
}

fn put_program(id: u64, by: Option<&Principal>) -> Command {
    let grant =
        Grant::Program { name: "ci".parse().unwrap(), role: Some(ADMIN), project: None, more_roles: Vec::new() };
    Command::PutToken { token: token(id, grant, by) }
}

fn link(id: u64, by: &Principal) -> Command {
    ConsoleChange::CreateLink(token(id, Grant::ConsoleLink(user()), Some(by))).into()
}

fn program(world: &mut World, id: u64, by: Option<&Principal>) -> Principal {
    world.done(put_program(id, by));
    world.0.token(id).unwrap().principal().unwrap()
}

fn session(world: &mut World, id: u64, by: &Principal) -> Principal {
    world.done(link(1_000, by));
    let session = token(id, Grant::ConsoleSession { user: user(), from_provider: false }, None);
    world.done(ConsoleChange::SignIn { session, proof: SignInProof::Link(1_000) }.into());
    world.0.token(id).unwrap().principal().unwrap()
}

fn operator(world: &mut World, id: u64, name: &str, by: &Principal) -> Principal {
    let grant = Grant::Operator { role: ADMIN, project: None, name: name.parse().unwrap(), more_roles: Vec::new() };
    world.done(Command::PutToken { token: token(id, grant, Some(by)) });
    world.say(Command::Enrol { token: id, hash: String::new(), who: Enrolling::Operator, key: vec![id as u8; 32] });
    world.done(Command::RevokeToken { id });
    world.0.identity(&subject(name)).unwrap().principal().unwrap()
}

fn subject(name: &str) -> Subject {
    Subject::Operator(name.parse().unwrap())
}

/// Each token, and whether one of its issuers was revoked.
fn tokens(world: &World) -> Vec<(u64, bool)> {
    world.0.tokens().map(|token| (token.id, token.history.issuers.iter().any(|one| one.is_revoked))).collect()
}

#[test]
fn a_revocation_ends_links_and_sessions_along_the_chain_and_marks_the_rest() {
    let world = &mut published(ISSUERS);
    let carol = operator(world, 1, "carol", &Principal::Local);
    let script = program(world, 2, Some(&carol));
    let browser = session(world, 3, &script);
    program(world, 4, Some(&browser));
    world.done(link(5, &browser));
    // The chain outlasts this link of it.
    world.done(ConsoleChange::SignOut { session: 3 }.into());
    session(world, 6, &carol);
    let dave = operator(world, 7, "dave", &carol);
    session(world, 8, &dave);
    program(world, 9, Some(&dave));
    assert_eq!(tokens(world), [2, 4, 5, 6, 8, 9].map(|id| (id, false)));

    world.done(Command::RevokeIdentity { subject: subject("carol") });
    assert_eq!(tokens(world), [(2, true), (4, true), (8, false), (9, false)]);
    assert_eq!(world.0.identity(&subject("dave")).unwrap().issuers, [Issuer { who: carol, is_revoked: true }]);
    assert_eq!(world.replayed(), world.0);
}

#[test]
fn revoking_a_program_or_a_session_follows_the_same_rule() {
    for is_program in [true, false] {
        let world = &mut published(ISSUERS);
        let maker = if is_program { program(world, 1, None) } else { session(world, 1, &Principal::Local) };
        session(world, 2, &maker);
        program(world, 3, Some(&maker));
        assert_eq!(world.0.token(3).unwrap().history.is_origin_unknown(), is_program);
        world.done(Command::RevokeToken { id: 1 });
        assert_eq!(tokens(world), [(3, true)]);
        world.refused(put_program(4, Some(&maker)));
        assert_eq!(world.refused(Command::RevokeToken { id: 1 }), Rejection::NoTokenToRevoke(1));
    }
}

#[test]
fn a_later_operator_of_the_same_name_is_another_issuer() {
    let world = &mut published(ISSUERS);
    let first = operator(world, 1, "carol", &Principal::Local);
    let script = program(world, 2, Some(&first));
    world.done(Command::RevokeIdentity { subject: subject("carol") });
    operator(world, 3, "carol", &Principal::Local);
    // These were on their way when she was revoked.
    world.refused(put_program(4, Some(&first)));
    world.refused(link(4, &first));
    world.done(link(5, &script));
    world.done(Command::RevokeIdentity { subject: subject("carol") });
    assert_eq!(tokens(world), [(2, true), (5, true)]);
}

#[test]
fn a_long_chain_keeps_its_maker_and_its_person() {
    let world = &mut published(ISSUERS);
    let carol = operator(world, 100, "carol", &Principal::Local);
    let count = 2 * ISSUERS_MAX as u64;
    let maker = (1..count).fold(carol.clone(), |by, id| program(world, id, Some(&by)));
    program(world, count, Some(&maker));
    let issuers = &world.0.token(count).unwrap().history.issuers;
    assert_eq!((issuers.len(), &issuers[0].who, &issuers[ISSUERS_MAX - 1].who), (ISSUERS_MAX, &maker, &carol));
}

#[test]
fn state_12_records_nothing() {
    let world = &mut published(ISSUERS - 1);
    program(world, 1, None);
    for command in
        [put_program(2, Some(&Principal::Local)), link(2, &Principal::Local), Command::NoteTokenUse { id: 1 }]
    {
        assert!(matches!(world.refused(command), Rejection::TooNew { .. }));
    }
    assert_eq!(world.refused(Command::RevokeToken { id: 2 }), Rejection::NoToken(2));
}
