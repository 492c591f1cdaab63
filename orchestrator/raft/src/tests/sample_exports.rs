//! The commands of exports and discovery APIs, known since version 11, under the names of their fixtures.

use orchestrator_engine::model::export::{EventProgress, ExportChange};
use orchestrator_engine::{Command, Stamped, State, apply};
use proto::export::Export;
use proto::id::{NodeId, TaskId};
use proto::node::NodeConditions;
use proto::revision::{Time, Wall};
use proto::spec::BlobKind;
use proto_model::spec::samples::{export, export_status, registration};

use super::sample::{digest, every_command, sealed};

/// The commands, and a State with an export.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let change = |change| Command::ChangeExport { name: "loki".to_owned(), change: Box::new(change) };
    let (settings, origin) =
        (Export { receiver: digest(9), multiline: false, ..export() }, "https://loki.example.com".to_owned());
    let conditions = NodeConditions {
        exports: [("loki".to_owned(), export_status())].into(),
        registrations: [(TaskId(1), vec![registration()])].into(),
        ..NodeConditions::default()
    };
    let commands = vec![
        ("put-export-11", change(ExportChange::Put { settings, origin, replace: true })),
        ("export-progress-11", change(ExportChange::Progress(EventProgress { through: 1, status: export_status() }))),
        ("remove-export-11", change(ExportChange::Remove)),
        ("report-registrations-11", Command::ReportConditions { node: NodeId(1), conditions }),
    ];
    let secret = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let (set_up, mut state) = ([every_command().remove(0).1, Command::RaiseVersion { to: 11 }, secret], State::empty());
    for command in set_up.into_iter().chain(commands.iter().take(2).map(|(_, command)| command.clone())) {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert_eq!(state.export("loki").map(|export| &export.events.status), Some(&export_status()));
    (commands, state)
}

pub(super) fn multiline_export() -> Command {
    let change = ExportChange::Put { settings: export(), origin: "http://loki".to_owned(), replace: false };
    let command = Command::ChangeExport { name: "loki".to_owned(), change: Box::new(change) };
    assert_eq!(command.version(), 12);
    command
}
