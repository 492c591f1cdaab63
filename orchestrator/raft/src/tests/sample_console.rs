//! The commands of the published console, known since version 11, under the names of their fixtures.

use orchestrator_engine::command::Enrolling;
use orchestrator_engine::model::console::{ConsoleChange, GroupRole, OpenIdProvider, SignInProof};
use orchestrator_engine::model::issuer::{Principal, TokenHistory};
use orchestrator_engine::model::{ConsoleUser, Grant, ServerInfo, Token};
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::id::ServerId;
use proto::identity::OperatorRole;
use proto::revision::{Revision, Time, Wall};
use proto::spec::BlobKind;

use super::sample::{digest, every_command, sealed};

/// The commands, and a State with a provider, a link and a session.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let secret = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let set_up = [every_command().remove(0).1, Command::RaiseVersion { to: 11 }, server(11), secret];
    let (commands, mut state) = (commands(), State::empty());
    for command in set_up.into_iter().chain(commands.iter().take(3).map(|(_, command)| command.clone())) {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert_eq!(state.tokens().count(), 2);
    (commands, state)
}

fn commands() -> Vec<(&'static str, Command)> {
    let user = ConsoleUser {
        name: "ada@example.com".to_owned(),
        role: OperatorRole::Viewer,
        project: "shop".parse().ok(),
        more_roles: Vec::new(),
    };
    let provider = OpenIdProvider {
        issuer: "https://id.example.com".to_owned(),
        client_id: "wherry".to_owned(),
        client_secret: Some(digest(9)),
        groups_claim: "groups".to_owned(),
        groups: vec![GroupRole { group: "staff".to_owned(), role: user.role, project: user.project.clone() }],
        ca: None,
        scopes: Vec::new(),
    };
    let session = |from_provider| token(2, Grant::ConsoleSession { user: user.clone(), from_provider });
    let all = [
        ("publish-console-11", ConsoleChange::Publish { host: "console.test".to_owned(), provider: Some(provider) }),
        ("create-link-11", ConsoleChange::CreateLink(token(1, Grant::ConsoleLink(user.clone())))),
        (
            "sign-in-provider-11",
            ConsoleChange::SignIn { session: session(true), proof: SignInProof::Provider(Revision(5)) },
        ),
        ("sign-in-link-11", ConsoleChange::SignIn { session: session(false), proof: SignInProof::Link(1) }),
        ("sign-out-11", ConsoleChange::SignOut { session: 2 }),
        ("unpublish-console-11", ConsoleChange::Unpublish),
    ];
    all.map(|(name, change)| (name, change.into())).into()
}

/// The commands of version 12, and a State in which each kind of token has two roles. State 11 refuses them all.
pub(super) fn with_several_roles() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = history();
    let (role, project) = (OperatorRole::Deployer, || "staging".parse().ok());
    let (name, more) = (|| "bob".parse().expect("a name"), || vec!["viewer:shop".parse().expect("a role")]);
    let operator = Grant::Operator { role, project: project(), name: name(), more_roles: more() };
    let program = Grant::Program { role: Some(role), project: project(), name: name(), more_roles: more() };
    let user = ConsoleUser { role, project: project(), name: "bob".to_owned(), more_roles: more() };
    let publish = |provider| ConsoleChange::Publish { host: "console.test".to_owned(), provider: Some(provider) };
    let mut provider = state.gateway().console.as_ref().and_then(|one| one.provider.clone()).expect("a provider");
    let with_scopes = OpenIdProvider { scopes: vec!["openid".to_owned()], ..provider.clone() };
    provider.groups.push(GroupRole { group: "staff".to_owned(), role, project: project() });
    let commands = vec![
        ("operator-roles-12", Command::PutToken { token: token(3, operator) }),
        ("program-roles-12", Command::PutToken { token: token(4, program) }),
        ("link-roles-12", ConsoleChange::CreateLink(token(5, Grant::ConsoleLink(user))).into()),
        ("group-roles-12", publish(provider).into()),
        ("publish-scopes-12", publish(with_scopes).into()),
    ];
    let mut accepts = |command| {
        let stamped = Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command };
        !matches!(apply(&mut state, &stamped), Outcome::Rejected(_))
    };
    assert!(commands.iter().all(|(_, command)| !accepts(command.clone())));
    assert!(accepts(server(12)) && accepts(Command::RaiseVersion { to: 12 }));
    assert!(commands.iter().all(|(_, command)| accepts(command.clone())));
    (commands, state)
}

/// The commands of version 13, and a State with each kind of issuer, one of which is revoked.
pub(super) fn with_issuers() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = history();
    let (name, role) = (|| "bob".parse().expect("a name"), OperatorRole::Admin);
    let made = |id, grant, by| Token { history: TokenHistory::made_by(by), ..token(id, grant) };
    let put = |id, grant, by| Command::PutToken { token: made(id, grant, by) };
    let operator = Grant::Operator { role, project: None, name: name(), more_roles: Vec::new() };
    let program = Grant::Program { role: Some(role), project: None, name: name(), more_roles: Vec::new() };
    let user = ConsoleUser { role, project: None, name: "bob".to_owned(), more_roles: Vec::new() };
    let link = made(7, Grant::ConsoleLink(user), Principal::Session { name: "ada@example.com".to_owned(), token: 2 });
    let commands = vec![
        ("token-by-local-13", put(3, operator, Principal::Local)),
        ("token-by-operator-13", put(4, program, Principal::Operator { name: name(), token: 3 })),
        ("token-by-program-13", put(5, Grant::Agent, Principal::Program { name: name(), token: 4 })),
        ("token-by-provider-13", put(6, Grant::Agent, Principal::Provider)),
        ("link-by-session-13", ConsoleChange::CreateLink(link).into()),
        ("note-token-use-13", Command::NoteTokenUse { id: 4 }),
    ];
    let mut all = vec![server(13), Command::RaiseVersion { to: 13 }];
    all.extend(commands.iter().map(|(_, command)| command.clone()));
    all.insert(3, Command::Enrol { token: 3, hash: "0".repeat(64), who: Enrolling::Operator, key: vec![7; 32] });
    all.push(Command::RevokeToken { id: 4 });
    all.push(Command::NoteTokenUse { id: 2 });
    for command in all {
        let outcome =
            apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    (commands, state)
}

fn token(id: u64, grant: Grant) -> Token {
    Token {
        id,
        hash: "0".repeat(64),
        grant,
        uses: 1,
        used: 0,
        made: Wall(0),
        expires: Wall(9_000),
        history: Default::default(),
    }
}

fn server(understands: u32) -> Command {
    let (hostname, peers, program, sealing_keys) = Default::default();
    let operators = "10.0.0.1:7420".to_owned();
    let info = ServerInfo { id: ServerId(1), hostname, peers, operators, understands, program, sealing_keys };
    Command::PutServer { info }
}
