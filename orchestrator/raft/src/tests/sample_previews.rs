//! The commands of previews, known since versions 12 and 13, under the names of their fixtures.

use orchestrator_engine::command::Omitted;
use orchestrator_engine::model::preview::{PreviewChange, PreviewSettings, PullRequestMarks};
use orchestrator_engine::model::source::SourceChange;
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::id::ProjectName;
use proto::preview::adapt;
use proto::revision::{Revision, Time, Wall};
use proto::spec::{BlobKind, ContainerSpec, ProjectSpec, ServiceSpec, VolumeSpec};
use std::sync::Arc;

use super::sample::{digest, every_command, node, sealed};

fn name(text: &str) -> ProjectName {
    text.parse().expect("a name")
}

fn of_shop(change: PreviewChange) -> Command {
    Command::ChangePreview { parent: name("shop"), change: Box::new(change) }
}

fn accept(state: &mut State, command: Command) {
    let outcome = apply(state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

fn release(state: &State, project: &ProjectName) -> Command {
    let container = Arc::new(ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() });
    let services = [("web".parse().expect("a name"), ServiceSpec { container, ..ServiceSpec::default() })].into();
    let (volumes, (networks, directories, copies)) =
        ([("data".to_owned(), VolumeSpec::default())].into(), Default::default());
    let mut spec = ProjectSpec { name: project.clone(), services, volumes, networks, directories, copies };
    let terms = state.preview_terms(project).expect("it was opened");
    adapt(&mut spec, &terms);
    let (spec, preview) = (Box::new(spec), Some(terms.id));
    Command::PutRelease {
        spec,
        expected_release: None,
        omitted: Omitted::Pruned,
        source: None,
        preview,
        context: Box::default(),
    }
}

fn with_source(version: u32) -> State {
    let mut state = State::empty();
    let secret = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let source = Box::new(SourceChange::Put { settings: super::sample_git::settings().into(), replace: false });
    let source = Command::ChangeSource { project: name("shop"), change: source };
    let register = Command::RegisterNode { info: node() };
    for command in [every_command().remove(0).1, Command::RaiseVersion { to: version }, secret, register, source] {
        accept(&mut state, command);
    }
    state
}

/// The commands, and a State with a link, a label, a draft without a place and a pull request without the label.
pub(super) fn with_choices() -> (Vec<(&'static str, Command)>, State) {
    let mut state = with_source(13);
    let settings = PreviewSettings {
        domain: "apps.example.net".to_owned(),
        max: 1,
        expire_after_ms: 86_400_000,
        idle_ms: 900_000,
        login: None,
        seed: None,
        link: "web:3000".parse().ok(),
        label: Some("preview".to_owned()),
    };
    let marks = PullRequestMarks { label: settings.label.clone(), unlabelled: [14].into(), drafts: [13].into() };
    let open = Ok([(12, "a".repeat(40)), (13, "b".repeat(40)), (14, "c".repeat(40))].into());
    let commands = vec![
        ("enable-previews-13", of_shop(PreviewChange::Enable { settings, replace: false })),
        ("pull-requests-listed-13", of_shop(PreviewChange::Listed { configured: Revision(5), open, marks })),
        ("no-place-announced-13", of_shop(PreviewChange::Announced { number: 13, commit: "b".repeat(40) })),
    ];
    for (name, command) in &commands {
        assert_eq!(command.version(), 13, "{name}");
        accept(&mut state, command.clone());
    }
    (commands, state)
}

/// The commands, and a State with a preview whose seed has failed, one that is being removed, and a listing that has failed.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let mut state = with_source(12);
    let (domain, login, seed) = ("apps.example.net".to_owned(), Some("team".to_owned()), Some(name("staging")));
    let (expire_after_ms, idle_ms, marks) = (86_400_000, 900_000, PullRequestMarks::default);
    let settings = PreviewSettings { domain, max: 5, expire_after_ms, idle_ms, login, seed, link: None, label: None };
    let (configured, open) = (Revision(5), Ok([(12, "a".repeat(40)), (13, "b".repeat(40))].into()));
    let mut commands = vec![
        ("enable-previews-12", of_shop(PreviewChange::Enable { settings, replace: true })),
        ("open-preview-12", of_shop(PreviewChange::Open(name("shop-demo")))),
        ("pull-requests-listed-12", of_shop(PreviewChange::Listed { configured, open, marks: marks() })),
    ];
    commands.iter().for_each(|(_, command)| accept(&mut state, command.clone()));
    let preview = || name("shop-pr-12");
    let since = state.preview(&preview()).expect("it was listed").since;
    let (node, volumes) = (node().id, ["data".to_owned()].into());
    let later = [
        ("put-release-preview-12", release(&state, &preview())),
        ("reserve-preview-12", of_shop(PreviewChange::Reserve { preview: preview(), since, node, volumes })),
        (
            "seed-failed-12",
            of_shop(PreviewChange::Seeded { preview: preview(), since, outcome: Err("403".to_owned()) }),
        ),
        ("remove-preview-12", of_shop(PreviewChange::Remove(name("shop-pr-13")))),
        ("reset-preview-12", of_shop(PreviewChange::Reset(name("shop-demo")))),
        (
            "pull-requests-unknown-12",
            of_shop(PreviewChange::Listed { configured, open: Err("502".to_owned()), marks: marks() }),
        ),
    ];
    later.iter().for_each(|(_, command)| accept(&mut state, command.clone()));
    commands.extend(later);
    commands.extend([
        ("seeded-12", of_shop(PreviewChange::Seeded { preview: preview(), since, outcome: Ok("1f2e".to_owned()) })),
        ("advance-preview-12", of_shop(PreviewChange::Advance(preview()))),
        ("disable-previews-12", of_shop(PreviewChange::Disable)),
    ]);
    (commands, state)
}
