//! What Git sources have since version 13, under the names of the fixtures.

use std::sync::Arc;

use orchestrator_engine::command::{ApplyContext, Omitted};
use orchestrator_engine::model::source::{AttemptToken, Ending, SourceChange, SourceSettings, caller_name};
use orchestrator_engine::model::{ArtifactChange, Asker, SettingsChange, VariablesChange};
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::artifact::{BuildInputs, Manifest};
use proto::id::ProjectName;
use proto::release_source::ReleaseSource;
use proto::revision::{Revision, Time, Wall};
use proto::spec::{BlobKind, ContainerSpec, Mount, MountSource, ProjectSpec, ServiceSpec};
use proto::variable::StoredValue;

use super::sample::{digest, every_command, node, sealed};

fn shop() -> ProjectName {
    "shop".parse().expect("a name")
}

fn change(change: SourceChange) -> Command {
    Command::ChangeSource { project: shop(), change: Box::new(change) }
}

fn release(commit: &str, service: &str, mounts: Vec<Mount>) -> Command {
    let container = Arc::new(ContainerSpec { image: "app:1".to_owned(), mounts, ..ContainerSpec::default() });
    let spec = ServiceSpec { container, overlap_writers: true, ..ServiceSpec::default() };
    let services = [(service.parse().expect("a name"), spec)].into();
    let (volumes, networks, directories, copies) = Default::default();
    Command::PutRelease {
        spec: Box::new(ProjectSpec { name: shop(), services, volumes, networks, directories, copies }),
        expected_release: None,
        omitted: Omitted::Kept,
        source: Some(ReleaseSource { commit: commit.to_owned(), dirty: Some(false), ..ReleaseSource::default() }),
        preview: None,
        context: Box::new(ApplyContext {
            variables_revision: Some(Revision(6)),
            leftovers: ["old".parse().expect("a name")].into(),
            stops_in_doubt: false,
            source_warnings: Some(vec!["a setting is ignored".to_owned()]),
            known_notices: [7].into(),
        }),
    }
}

/// The commands, and a State in which a source has pruned a service, and is to deploy its commit again.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let (submodules, ignored_paths) = (vec!["https://github.com/ada/theme".to_owned()], vec!["docs".to_owned()]);
    let settings =
        SourceSettings { prune: true, submodules, ignored_paths, is_strict: true, ..super::sample_git::settings() };
    let put = change(SourceChange::Put { settings: settings.into(), replace: false });
    let set = [("TAG".to_owned(), StoredValue::Plain("1".to_owned()))].into();
    let variables = SettingsChange::Variables(VariablesChange { set, ..VariablesChange::default() });
    let mut state = State::empty();
    for command in [
        every_command().remove(0).1,
        Command::RaiseVersion { to: 13 },
        Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() },
        Command::RegisterNode { info: node() },
        put.clone(),
        Command::ChangeSettings { project: Some(shop()), change: variables },
    ] {
        accept(&mut state, None, command);
    }
    deploy(&mut state, 1, "web");
    deploy(&mut state, 2, "front");
    accept(&mut state, None, change(SourceChange::Redeploy));
    assert!(state.projects().flat_map(|project| &project.releases).any(|release| !release.pruned.is_empty()));

    let id = || format!("sha256:{}", "a".repeat(64));
    let inputs = Some(BuildInputs { recipe: id(), paths: vec!["src".to_owned()], files: id() });
    let manifest = Manifest { inputs, ..Manifest::of_directory("shop-assets", &id()) };
    let holder = ArtifactChange::AddHolder { manifest, node: node().id, sizes: Vec::new() };
    let source = MountSource::Image { reference: "shop-assets".to_owned(), subpath: None, image_id: id() };
    let mount = Mount { source, target: "/assets".to_owned(), read_only: true, selinux: None };
    let hosts = vec!["web:8000=shop.example.com".to_owned()];
    let settings = SourceSettings { hosts, ..super::sample_git::settings() }.into();
    let commands = vec![
        ("put-source-hosts-13", change(SourceChange::Put { settings, replace: true })),
        (
            "source-found-branch-13",
            change(SourceChange::FoundBranch { configured: Revision(5), branch: "trunk".to_owned() }),
        ),
        ("put-source-13", put),
        ("source-redeploy-13", change(SourceChange::Redeploy)),
        ("put-release-13", release("3f2a1bc", "web", vec![mount])),
        ("add-holder-13", Command::ChangeArtifact { project: shop(), change: holder }),
    ];
    (commands, state)
}

fn accept(state: &mut State, by: Option<Asker>, command: Command) {
    let outcome = apply(state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by, command });
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

fn deploy(state: &mut State, number: u64, service: &str) {
    let (source, commit) = (state.source(&shop()).cloned().expect("it was added"), format!("{number:040}"));
    let (configured, token) = (source.configured, AttemptToken { id: number, hash: "b".repeat(64) });
    accept(state, None, change(SourceChange::Polled { configured, sync: source.sync, commit: Ok(commit.clone()) }));
    accept(state, None, change(SourceChange::Begin { configured, commit: commit.clone(), node: node().id, token }));
    let (attempt, (cause, subject)) = (state.revision(), Default::default());
    let by = Asker { who: caller_name(&shop(), number), from: String::new(), project: Some(shop()) };
    accept(state, Some(by), release(&commit, service, Vec::new()));
    accept(state, None, change(SourceChange::End { attempt, ending: Ending::Deployed, cause, subject }));
}
