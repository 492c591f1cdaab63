//! Stored variables, and a spec with a sealed value, under the names of their fixtures.

use std::sync::Arc;

use orchestrator_engine::model::{SettingsChange, VariablesChange};
use orchestrator_engine::{Command, Stamped, State, apply};
use proto::revision::{Time, Wall};
use proto::spec::{BlobKind, ContainerSpec, ProjectSpec, SealedValue, ServiceSpec};
use proto::variable::StoredValue;

use super::sample::{digest, every_command, sealed};

pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let values = [
        ("OLD", StoredValue::Lost),
        ("PW", StoredValue::sealed(digest(9), "a b")),
        ("TAG", StoredValue::Plain("1".to_owned())),
    ];
    let set = values.map(|(name, value)| (name.to_owned(), value)).into();
    let change =
        SettingsChange::Variables(VariablesChange { set, env_file: Some(".env".to_owned()), ..Default::default() });
    let store = Command::ChangeSettings { project: "site".parse().ok(), change };
    let blob = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let mut state = State::empty();
    for command in [every_command().remove(0).1, Command::RaiseVersion { to: 12 }, blob, store.clone()] {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(state.all_settings().any(|(_, settings)| settings.variables.len() == 3));
    (vec![("change-variables-12", store), ("put-project-sealed-12", with_sealed_value())], state)
}

fn with_sealed_value() -> Command {
    let sealed = vec![SealedValue { name: "PW".to_owned(), digest: digest(9) }];
    let service =
        ServiceSpec { container: Arc::new(ContainerSpec { sealed, ..Default::default() }), ..Default::default() };
    let services = [("web".parse().expect("a name"), service)].into();
    let mut commands = every_command().into_iter().map(|(_, command)| command);
    let mut command = commands.find(|command| matches!(command, Command::PutProject { .. })).expect("an apply");
    if let Command::PutProject { spec, .. } = &mut command {
        **spec = ProjectSpec { services, ..(**spec).clone() };
    }
    command
}
