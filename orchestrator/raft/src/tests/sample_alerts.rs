//! Commands about alerts and what they need, known since version 11, under the names of their fixtures.

use std::sync::Arc;

use orchestrator_engine::Command;
use orchestrator_engine::model::{Alert, AlertChange, AlertChannel, AlertStep};
use proto::id::{NodeId, ProjectName, TaskId};
use proto::node::{ClosedPort, NodeConditions};
use proto::states::{AlertKind, ChannelType, Severity};

use super::sample::digest;

/// None is refused after those of `sample_shipping`.
pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (project, alerts): (ProjectName, _) =
        ("site".parse().expect("a name"), |change| Command::ChangeAlerts { change });
    let channel = Box::new(AlertChannel {
        channel_type: ChannelType::Slack,
        project: Some(project.clone()),
        url: digest(9),
        host: "hooks.slack.com".to_owned(),
        queue: Default::default(),
        delivered_at: None,
        last_error: String::new(),
    });
    let alert = Alert {
        kind: AlertKind::NodeDown,
        severity: Severity::Critical,
        subject: "alpha".to_owned(),
        project: None,
        summary: "host alpha is down".to_owned(),
        cause: "no sign of life".to_owned(),
        next: "its tasks wait".to_owned(),
        command: "ctl why node alpha".to_owned(),
        affected: [(project.clone(), vec!["site/web has no ready task".to_owned()])].into(),
    };
    let steps = [AlertStep::Begin, AlertStep::End, AlertStep::Fire(Arc::new(alert)), AlertStep::Fade];
    let conditions = NodeConditions {
        engine_problem: "no answer".to_owned(),
        dataplane_failed: true,
        disk_warning: "little is free".to_owned(),
        closed_ports: vec![ClosedPort { task: TaskId(1), port: 80, listening: vec!["8080".to_owned()] }],
        ..NodeConditions::default()
    };
    let name = || "team".to_owned();
    vec![
        ("put-channel-11", alerts(AlertChange::PutChannel { name: name(), channel, replace: true })),
        ("track-alerts-11", alerts(AlertChange::Track(steps.map(|step| ("host/alpha".to_owned(), step)).into()))),
        ("delivered-11", alerts(AlertChange::Delivered { name: name(), through: 0, error: "refused".to_owned() })),
        ("silence-11", alerts(AlertChange::Silence { subject: "site".to_owned(), for_ms: 60_000 })),
        ("report-closed-ports-11", Command::ReportConditions { node: NodeId(1), conditions }),
        ("undo-project-11", Command::UndoProject { project, to: Some(1) }),
    ]
}
