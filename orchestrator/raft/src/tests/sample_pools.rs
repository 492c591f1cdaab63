//! The commands and fields of version 12, under the names of their fixtures.

use std::sync::Arc;

use orchestrator_engine::model::{AlertChange, AlertStep, ArtifactChange, SettingsChange};
use orchestrator_engine::{Command, Stamped, State, apply};
use proto::id::{NodeId, TaskId};
use proto::node::NodeConditions;
use proto::pool::Pool;
use proto::revision::{Time, Wall};
use proto::spec::BlobKind;

use super::sample::{digest, every_command, sealed};

/// The commands, and a State with a share, a measured image, a project's event, and a queue that has overflowed.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let limit = |project: Option<&str>, pool, bytes| Command::ChangeSettings {
        project: project.map(|name| name.parse().expect("a name")),
        change: SettingsChange::Limit { pool, bytes },
    };
    let (_, mut measured) = super::sample_shipping::commands().remove(0);
    if let Command::ChangeArtifact { change: ArtifactChange::AddHolder { manifest, sizes, .. }, .. } = &mut measured {
        *sizes = vec![1 << 20; manifest.layers().len()];
    }
    let conditions = NodeConditions { unlisted_tasks: vec![TaskId(1)], ..NodeConditions::default() };
    let commands = vec![
        ("raise-version-12", Command::RaiseVersion { to: 12 }),
        ("limit-files-12", limit(Some("site"), Pool::Files, Some(1 << 30))),
        ("limit-mounted-secrets-12", limit(None, Pool::MountedSecrets, Some(1 << 32))),
        ("limit-images-12", limit(None, Pool::Images, Some(1 << 42))),
        ("limit-registrations-12", limit(Some("site"), Pool::Registrations, None)),
        ("add-holder-12", measured),
        ("report-unlisted-12", Command::ReportConditions { node: NodeId(1), conditions }),
    ];
    let mut alerts = super::sample_alerts::commands().into_iter().map(|(_, command)| command);
    let (channel, track) = (alerts.next().expect("a channel"), alerts.next().expect("steps"));
    let Command::ChangeAlerts { change: AlertChange::Track(steps) } = track else { panic!("it has others") };
    let (key, AlertStep::Fire(mut alert)) = steps[2].clone() else { panic!("it has others") };
    Arc::make_mut(&mut alert).project = "site".parse().ok();
    // 101 alerts and their all-clears are two more than a queue holds.
    let steps = [AlertStep::Fire(alert), AlertStep::End].map(|step| (key.clone(), step));
    let flood = Command::ChangeAlerts { change: AlertChange::Track(steps.into_iter().cycle().take(202).collect()) };

    let url = Command::PutBlob { digest: digest(9), kind: BlobKind::Secret, content: sealed() };
    let said = commands.iter().map(|(_, command)| command.clone());
    let mut state = State::empty();
    for command in [every_command().remove(0).1].into_iter().chain(said).chain([url, channel, flood]) {
        apply(&mut state, &Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command });
    }
    assert!(state.alerts().dropped.get("team") == Some(&2) && state.events().any(|event| event.project.is_some()));
    assert!(state.artifacts().any(|(_, artifact)| !artifact.sizes.is_empty()));
    (commands, state)
}
