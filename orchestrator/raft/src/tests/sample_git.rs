//! The commands of Git sources, known since version 12, under the names of their fixtures.

use orchestrator_engine::model::source::{AttemptToken, Ending, ForgeSettings, SourceChange, SourceSettings};
use orchestrator_engine::{Command, Stamped, State, apply};
use proto::revision::{Revision, Time, Wall};
use proto::spec::BlobKind;
use proto::states::ForgeKind;

use super::sample::{digest, every_command, node, sealed};

pub(super) fn settings() -> SourceSettings {
    let words = |word: &str| vec![word.to_owned()];
    let api_url = "https://api.github.com".to_owned();
    SourceSettings {
        url: "git@github.com:ada/shop.git".to_owned(),
        branch: "main".to_owned(),
        directory: "deploy".to_owned(),
        files: words("prod.yaml"),
        profiles: words("mail"),
        directory_modes: words("./seed=fill"),
        ca: "PEM".to_owned(),
        host_keys: "ssh-ed25519 AAAA".to_owned(),
        deploy_key: "ssh-ed25519 BBBB".to_owned(),
        credential: Some(digest(9)),
        webhook_secret: digest(9),
        forge: Some(ForgeSettings { kind: ForgeKind::GitHub, api_url, token: digest(9), checks: words("test") }),
        prune: false,
        submodules: Vec::new(),
        ignored_paths: Vec::new(),
        hosts: Vec::new(),
        is_strict: false,
    }
}

/// The commands, and a State with a source that has an ended attempt and a running one, and whose last poll has failed.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    // Four commands set the cluster up.
    let (configured, attempt, commit) = (Revision(5), Revision(8), || "a".repeat(40));
    let token = || AttemptToken { id: 7, hash: "b".repeat(64) };
    let begin = SourceChange::Begin { configured, commit: commit(), node: node().id, token: token() };
    let [cause, subject, awaited, problem] = ["lost", "Fix the cart", "no check", "403"].map(str::to_owned);
    let applied = [
        ("put-source-12", SourceChange::Put { settings: settings().into(), replace: true }),
        ("source-polled-12", SourceChange::Polled { configured, sync: Some(configured), commit: Ok(commit()) }),
        ("source-await-12", SourceChange::Await { commit: commit(), awaited }),
        ("source-begin-12", begin.clone()),
        ("source-end-12", SourceChange::End { attempt, ending: Ending::Interrupted, cause, subject }),
        ("source-reported-12", SourceChange::Reported { attempt, problem: problem.clone() }),
        ("source-begin-again-12", begin),
        ("source-unreachable-12", SourceChange::Polled { configured, sync: None, commit: Err(problem) }),
        ("source-sync-12", SourceChange::Sync),
    ];
    let others = [
        ("source-continue-12", SourceChange::RenewToken { attempt, token: token() }),
        ("source-pause-12", SourceChange::Pause),
        ("source-resume-12", SourceChange::Resume),
        ("remove-source-12", SourceChange::Remove),
    ];
    let shop = || "shop".parse().expect("a name");
    let command = |(name, change)| (name, Command::ChangeSource { project: shop(), change: Box::new(change) });
    let (applied, mut state) = (applied.map(command), State::empty());
    let secret = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let set_up =
        [every_command().remove(0).1, Command::RaiseVersion { to: 12 }, secret, Command::RegisterNode { info: node() }];
    for command in set_up.into_iter().chain(applied.iter().map(|(_, command)| command.clone())) {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert_eq!(state.source(&shop()).and_then(|source| source.running()).map(|attempt| attempt.number), Some(2));
    (applied.into_iter().chain(others.map(command)).collect(), state)
}
