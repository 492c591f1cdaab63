//! Releases with their sources, under the names of their fixtures.

use orchestrator_engine::command::Omitted;
use orchestrator_engine::{Command, Stamped, State, apply};
use proto::release_source::ReleaseSource;
use proto::revision::{Time, Wall};
use proto::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use std::sync::Arc;

use super::sample::every_command;

fn put(service: &str, omitted: Omitted, dirty: Option<bool>) -> Command {
    let container = Arc::new(ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() });
    let services = [(service.parse().expect("a name"), ServiceSpec { container, ..ServiceSpec::default() })].into();
    let (volumes, networks, directories, copies) = Default::default();
    let spec = ProjectSpec { name: "shop".parse().expect("a name"), services, volumes, networks, directories, copies };
    let [commit, branch, subject, message] = ["3f2a1bc", "main", "Fix the cart", "hotfix"].map(str::to_owned);
    let source = Some(ReleaseSource { commit, branch, subject, dirty, message });
    Command::PutRelease {
        spec: Box::new(spec),
        expected_release: None,
        omitted,
        source,
        preview: None,
        context: Box::default(),
    }
}

/// The commands, and a State whose services come from three sources.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let commands = vec![
        ("put-release-pruned-12", put("web", Omitted::Pruned, Some(false))),
        ("put-release-kept-12", put("api", Omitted::Kept, Some(true))),
        ("put-release-partial-12", put("db", Omitted::Untouched, None)),
    ];
    let (mut state, first) = (State::empty(), [every_command().remove(0).1, Command::RaiseVersion { to: 12 }]);
    for command in first.into_iter().chain(commands.iter().map(|(_, command)| command.clone())) {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(state.projects().flat_map(|project| &project.releases).any(|release| release.service_sources.len() == 3));
    (commands, state)
}
