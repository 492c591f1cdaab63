//! A stop with a maintenance message, known since version 13, under the name of its fixture.

use std::sync::Arc;

use orchestrator_engine::model::LifecycleAction;
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::revision::{Time, Wall};
use proto::route::Route;
use proto::spec::{ContainerSpec, ProjectSpec, ServiceSpec};

use super::sample::every_command;

pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let route = Route { name: "web".to_owned(), rule: "Host(`a.test`)".to_owned(), port: 80, ..Route::default() };
    let container = Arc::new(ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() });
    let web = ServiceSpec { container, replicas: 1, routes: vec![route], ..ServiceSpec::default() };
    let (name, services) = ("shop".parse().expect("a name"), [("web".parse().expect("a name"), web)].into());
    let (volumes, networks, directories, copies) = Default::default();
    let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
    let stop = Command::ChangeLifecycle {
        project: spec.name.clone(),
        services: [].into(),
        action: LifecycleAction::Stop,
        message: Some("Back at noon.".to_owned()),
    };
    let put = Command::PutProject { spec, expected_release: None, prune: true };
    let mut state = State::empty();
    for command in [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, put, stop.clone()] {
        let outcome =
            apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    assert!(state.services().all(|service| !service.maintenance.is_empty()));
    (vec![("stop-with-message-13", stop)], state)
}
