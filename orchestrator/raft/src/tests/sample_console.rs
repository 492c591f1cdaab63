//! The commands of the published console, known since version 11, under the names of their fixtures.

use orchestrator_engine::model::console::{ConsoleChange, GroupRole, OpenIdProvider, SignInProof};
use orchestrator_engine::model::{ConsoleUser, Grant, ServerInfo, Token};
use orchestrator_engine::{Command, Stamped, State, apply};
use proto::id::ServerId;
use proto::identity::OperatorRole;
use proto::revision::{Revision, Time, Wall};
use proto::spec::BlobKind;

use super::sample::{digest, every_command, sealed};

/// The commands, and a State with a provider, a link and a session.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let (hostname, peers, program, sealing_keys) = Default::default();
    let operators = "10.0.0.1:7420".to_owned();
    let info = ServerInfo { id: ServerId(1), hostname, peers, operators, understands: 11, program, sealing_keys };
    let secret = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let set_up = [every_command().remove(0).1, Command::RaiseVersion { to: 11 }, Command::PutServer { info }, secret];
    let (commands, mut state) = (commands(), State::empty());
    for command in set_up.into_iter().chain(commands.iter().take(3).map(|(_, command)| command.clone())) {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert_eq!(state.tokens().count(), 2);
    (commands, state)
}

fn commands() -> Vec<(&'static str, Command)> {
    let user =
        ConsoleUser { name: "ada@example.com".to_owned(), role: OperatorRole::Viewer, project: "shop".parse().ok() };
    let provider = OpenIdProvider {
        issuer: "https://id.example.com".to_owned(),
        client_id: "wherry".to_owned(),
        client_secret: Some(digest(9)),
        groups_claim: "groups".to_owned(),
        groups: vec![GroupRole { group: "staff".to_owned(), role: user.role, project: user.project.clone() }],
        ca: None,
    };
    let token =
        |id, grant| Token { id, hash: "0".repeat(64), grant, uses: 1, used: 0, made: Wall(0), expires: Wall(9_000) };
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
