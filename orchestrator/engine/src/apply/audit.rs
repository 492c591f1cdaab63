//! Builds a command's audit record, in the same `apply` as the change itself.
//!
//! Records contain only names, numbers and reasons, never the contents of specs or secrets.

use proto_model::id::{ProjectName, ServiceKey};
use proto_model::limits::AUDIT_TEXT_MAX;
use proto_model::route::{CLOUDFLARE_TOKEN, HIDDEN, SECRET_SETTINGS};
use proto_model::spec::BlobKind;
use std::collections::{BTreeMap, BTreeSet};

use crate::command::{Command, Enrolling, Steer, VolumeAction};
use crate::model::gateway::GatewayChange;
use crate::model::{Asker, AuditNote, AuditOutcome, AuditRecord, Grant, Grantee, RecoveryStep};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(super) const DELETION_CALL: &str = "DeleteProject";

/// The fields of an audit record that come from the command.
struct What {
    call: String,
    project: String,
    object: String,
    detail: String,
}

/// Appends an audit record for a command and its outcome.
pub(super) fn record(state: &mut State, by: &Asker, command: &Command, outcome: &Outcome) {
    let Some(what) = what(command) else { return };
    let (object, told, became) = match (command, outcome) {
        (Command::NoteAccess { note }, Outcome::Done { .. }) => {
            (what.object, what.detail, if note.refused { AuditOutcome::Refused } else { AuditOutcome::Given })
        }
        (_, Outcome::Rejected(rejection)) => (what.object, joined(what.detail, why(rejection)), AuditOutcome::Refused),
        (_, Outcome::Done { changed, .. }) => (what.object, what.detail, done(*changed)),
        (_, Outcome::Project { release, changed, .. }) => {
            (what.object, joined(what.detail, format!("release {release}")), done(*changed))
        }
        (_, Outcome::Enrolled { subject, .. }) => (subject.to_string(), what.detail, AuditOutcome::Done),
        (_, Outcome::NodeRemoved { tasks, volumes, .. }) => {
            let with = match volumes.as_slice() {
                [] => format!("with {tasks} tasks"),
                lost => format!("with {tasks} tasks and volumes {}", lost.join(", ")),
            };
            (what.object, with, AuditOutcome::Done)
        }
        (_, Outcome::Plan { .. }) => return,
    };
    let record = AuditRecord {
        number: state.audit.made() + 1,
        revision: state.revision,
        at: state.wall,
        by: Asker { who: short(&by.who), from: short(&by.from), project: None },
        call: short(&what.call),
        project: short(&what.project),
        object: short(&object),
        detail: short(&told),
        outcome: became,
    };
    let eviction = state.eviction();
    state.audit.push(record, eviction);
}

/// `NoteAccess` changes nothing itself; `record` writes its audit record.
pub(super) fn note(state: &State, _note: &AuditNote) -> Outcome {
    super::done(state, false)
}

fn done(changed: bool) -> AuditOutcome {
    if changed { AuditOutcome::Done } else { AuditOutcome::Unchanged }
}

fn why(rejection: &Rejection) -> String {
    match rejection {
        Rejection::Inadmissible(problems) if problems.len() > 1 => {
            format!("{rejection}, and {} more", problems.len() - 1)
        }
        _ => rejection.to_string(),
    }
}

/// Describes a command for the audit log; `None` for internal commands, which are not audited.
fn what(command: &Command) -> Option<What> {
    let about = |call: &str, project: &str, object: String, detail: String| {
        Some(What { call: call.to_owned(), project: project.to_owned(), object, detail })
    };
    let project = |call, name: &ProjectName, detail| about(call, name.as_str(), format!("project/{name}"), detail);
    let service =
        |call, key: &ServiceKey, detail| about(call, key.project.as_str(), format!("service/{}", key.service), detail);
    match command {
        Command::PutBlob { digest, kind, .. } => {
            let kind = if *kind == BlobKind::Secret { "secret" } else { "config" };
            about("PutBlob", "", format!("{kind}/{}", digest.0), String::new())
        }
        Command::PutProject { spec, prune, .. } => {
            let detail = if *prune { "prune" } else { "" };
            project("ApplyProject", &spec.name, detail.to_owned())
        }
        Command::PutRelease { spec, omitted, source, .. } => {
            project("ApplyProject", &spec.name, super::project::describe(spec, *omitted, source.as_ref()))
        }
        Command::DeleteProject { project: name, volumes, .. } => {
            project(DELETION_CALL, name, if *volumes { "with volumes".to_owned() } else { String::new() })
        }
        Command::DeleteService { service: key } => service("DeleteService", key, String::new()),
        Command::ScaleService { service: key, replicas } => service("ScaleService", key, format!("to {replicas}")),
        Command::ChangeLifecycle { project: name, services, action, message } => {
            let message = message.as_ref().map(|text| format!(" with the message {text:?}")).unwrap_or_default();
            project("ChangeLifecycle", name, action.describe(services) + &message)
        }
        Command::Run { service: key, name, options } => {
            let program = options.entrypoint.iter().flatten().chain(&options.command).next();
            service("Run", key, format!("{} as {name}", program.map_or("its command", String::as_str)))
        }
        Command::SteerRollout { service: key, how } => service("SteerRollout", key, steered(*how)),
        Command::UndoProject { project: name, to } => project("UndoProject", name, steered(Steer::Undo { to: *to })),
        Command::ChangeAlerts { change } => {
            let (call, project, object, detail) = super::alerts::describe(change)?;
            about(call, project, object, detail)
        }
        Command::ChangeImages { change } => {
            let (call, project, object, detail) = super::image_updates::describe(change)?;
            about(call, project, object, detail)
        }
        Command::ConfigureNetwork { change } => {
            about("ConfigureCluster", "", "cluster".to_owned(), super::calls::describe(change))
        }
        Command::ChangeSetAside { change } => {
            let (call, project, object, detail) = super::volume::deleted::describe(change)?;
            about(call, project, object, detail)
        }
        Command::ChangeExport { name, change } => {
            let (call, project, detail) = super::exports::describe(change)?;
            about(call, project, format!("export/{name}"), detail)
        }
        Command::ChangeSource { project, change } => {
            let (call, detail) = super::source::describe(change)?;
            about(call, project.as_str(), "source".to_owned(), detail)
        }
        Command::ChangePreview { parent, change } => {
            let (call, object, detail) = super::preview::describe(change)?;
            about(call, parent.as_str(), object, detail)
        }
        Command::ChangeConsole { change } => {
            let (call, object, detail) = super::console::describe(change);
            about(call, "", object, detail)
        }
        Command::ChangeCopies { change } => {
            let (call, name, detail) = super::backup_targets::describe(change)?;
            about(call, "", format!("backup-target/{name}"), detail)
        }
        Command::PutToken { token } => {
            let detail = match &token.grant {
                Grant::Agent => "agent".to_owned(),
                Grant::Node(node) => format!("agent of node {node}"),
                Grant::Program { name, role: None, .. } => format!("program {name}"),
                Grant::Program { name, .. } => format!("program {name}, {}", token.grant.roles()),
                Grant::ConsoleLink(user) | Grant::ConsoleSession { user, .. } => user.to_string(),
                Grant::Server => "server".to_owned(),
                Grant::Operator { name, .. } => format!("operator {name}, {}", token.grant.roles()),
            };
            about("CreateToken", "", format!("token/{:016x}", token.id), format!("{detail}, {} uses", token.uses))
        }
        Command::RevokeToken { id } => about("RevokeToken", "", format!("token/{id:016x}"), String::new()),
        Command::Enrol { who, .. } => {
            let object = match who {
                Enrolling::Agent(node) => format!("agent/{node}"),
                Enrolling::Operator => "operator".to_owned(),
                Enrolling::Server(id) => format!("server/{id}"),
            };
            about("Enrol", "", object, String::new())
        }
        Command::RevokeIdentity { subject } => about("RevokeIdentity", "", subject.to_string(), String::new()),
        Command::NoteAccess { note } => about(&note.call, &note.project, note.object.clone(), note.detail.clone()),
        Command::PromoteServer { id } => about("PromoteServer", "", format!("server/{id}"), String::new()),
        Command::RemoveServer { id } => about("RemoveServer", "", format!("server/{id}"), String::new()),
        Command::BeginKeyRotation { to } => about("RotateSealingKey", "", format!("sealing-key/{to}"), String::new()),
        Command::LabelNode { node, set, remove, .. } => {
            about("LabelNode", "", format!("node/{node}"), labelled(set, remove))
        }
        Command::RemoveNode { node } => about("RemoveNode", "", format!("node/{node}"), String::new()),
        Command::DrainNode { node, draining } => {
            about("DrainNode", "", format!("node/{node}"), if *draining { "drain" } else { "activate" }.to_owned())
        }
        Command::Rebalance { moves } => about("Rebalance", "", "cluster".to_owned(), format!("{} tasks", moves.len())),
        Command::ConfirmLost { node } => about("ConfirmLost", "", format!("node/{node}"), String::new()),
        Command::ChangeGateway { change: GatewayChange::Configure(changes) } => {
            let given = changes.iter().take(16).map(|(name, value)| {
                // Whoever knows the digest of a secret could mount it.
                let shown = if SECRET_SETTINGS.contains(&name.as_str()) && value != "off" { HIDDEN } else { value };
                let width = if name == CLOUDFLARE_TOKEN { name.len() } else { 20 };
                format!("{name:.width$}={:.80}", shown.lines().next().unwrap_or_default())
            });
            about("ConfigureGateway", "", "gateway".to_owned(), Vec::from_iter(given).join(", "))
        }
        Command::ChangeGateway { change: GatewayChange::PutMiddlewares { middlewares, .. } } => {
            about("PutMiddlewares", "", "gateway".to_owned(), first_names(middlewares.keys()))
        }
        Command::ChangeGateway { change: GatewayChange::RemoveMiddlewares(names) } => {
            about("RemoveMiddlewares", "", "gateway".to_owned(), first_names(names.iter()))
        }
        Command::ConfigureCluster { lost_after_ms, auto_rebalance } => {
            let given = [
                lost_after_ms.map(|ms| format!("lost-after {}", crate::words::span(ms))),
                auto_rebalance.map(|on| format!("auto-rebalance {on}")),
            ];
            about(
                "ConfigureCluster",
                "",
                "cluster".to_owned(),
                given.into_iter().flatten().collect::<Vec<_>>().join(", "),
            )
        }
        Command::ChangeVolume { volume, action } => {
            let action = match action {
                VolumeAction::Abandon => "abandon",
                VolumeAction::Remove => "remove",
                VolumeAction::Lock => "lock",
                VolumeAction::Unlock => "unlock",
                VolumeAction::Use => "use",
                VolumeAction::UseEmpty => "use, empty",
                VolumeAction::ForceRemove => "remove, forced",
                VolumeAction::MoveTo(node) | VolumeAction::MoveUnchangedTo(node) => &format!("move to node {node}"),
            };
            about(
                "ChangeVolume",
                volume.project.as_str(),
                format!("volume/{}", volume.name),
                format!("on node {}: {action}", volume.node),
            )
        }
        Command::GrantVolume { project, name, grantee, granted } => {
            let detail = match (grantee, granted) {
                (Grantee::Project(other), true) => format!("share with {other}"),
                (Grantee::Project(other), false) => format!("no longer share with {other}"),
                (Grantee::Writer(container), true) => format!("allow the writer {container}"),
                (Grantee::Writer(container), false) => format!("no longer allow the writer {container}"),
            };
            about("ChangeVolume", project.as_str(), format!("volume/{name}"), detail)
        }
        Command::ChangeSettings { project, change } => {
            let (call, object, detail) = super::project_settings::describe(change);
            about(call, project.as_ref().map_or("", ProjectName::as_str), object, detail)
        }
        Command::Recover { step } => {
            let call = match step {
                RecoveryStep::Restore { .. } => "Restore",
                RecoveryStep::Rehearse => "Rehearse",
                RecoveryStep::Adopt { .. } => "Adopt",
                RecoveryStep::ReportTask { .. }
                | RecoveryStep::ReportNode(_)
                | RecoveryStep::BeginLeadership { .. }
                | RecoveryStep::EndWait
                | RecoveryStep::SkipIds
                | RecoveryStep::ReportRevision { .. } => return None,
            };
            about(call, "", "cluster".to_owned(), String::new())
        }
        Command::RenewLeases { .. }
        | Command::NoteMismatch { .. }
        | Command::NoteServerClone { .. }
        | Command::NoteServerRevert { .. }
        | Command::NoteLeader { .. }
        | Command::NoteClocks { .. }
        | Command::NoteTokenUse { .. }
        | Command::ChangeGateway { .. }
        | Command::UseNewKey { .. }
        | Command::Reseal { .. }
        | Command::FinishKeyRotation { .. }
        | Command::Bootstrap { .. }
        | Command::PutServer { .. }
        | Command::RaiseVersion { .. }
        | Command::RegisterNode { .. }
        | Command::NoteClaim { .. }
        | Command::ReportStatuses { .. }
        | Command::ReportConditions { .. }
        | Command::NoteNodeRevert { .. }
        | Command::NoteNodeMark { .. }
        | Command::ReportInventory { .. }
        | Command::SettleImage { .. }
        | Command::ChangeArtifact { .. }
        | Command::StepJobs { .. }
        | Command::StepLoad { .. }
        | Command::ApplyPlan { .. }
        | Command::FoundAuthority { .. } => None,
    }
}

/// `set disk, zone; remove rack`: keys only, as values may be private.
fn labelled(set: &BTreeMap<String, String>, remove: &BTreeSet<String>) -> String {
    let set: Vec<&str> = set.keys().map(String::as_str).collect();
    let remove: Vec<&str> = remove.iter().map(String::as_str).collect();
    let parts = [("set", set), ("remove", remove)].into_iter().filter(|(_, keys)| !keys.is_empty());
    parts.map(|(what, keys)| format!("{what} {}", keys.join(", "))).collect::<Vec<_>>().join("; ")
}

fn steered(how: Steer) -> String {
    match how {
        Steer::Pause => "pause".to_owned(),
        Steer::Resume => "resume".to_owned(),
        Steer::Promote { full: false } => "promote".to_owned(),
        Steer::Promote { full: true } => "promote fully".to_owned(),
        Steer::Abort => "abort".to_owned(),
        Steer::Undo { to: None } => "undo".to_owned(),
        Steer::Undo { to: Some(release) } => format!("undo to release {release}"),
    }
}

fn joined(detail: String, more: String) -> String {
    if detail.is_empty() { more } else { format!("{detail}: {more}") }
}

/// Truncates text and replaces control characters, so that user input cannot forge audit lines.
fn short(text: &str) -> String {
    // Fast path for short printable ASCII; this runs thousands of times a second.
    if text.len() <= AUDIT_TEXT_MAX && text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text.to_owned();
    }
    let whole = text.chars().count() <= AUDIT_TEXT_MAX;
    let kept = text.chars().map(|c| if c.is_control() { ' ' } else { c });
    if whole { kept.collect() } else { kept.take(AUDIT_TEXT_MAX - 1).chain(['\u{2026}']).collect() }
}

fn first_names<'a>(names: impl Iterator<Item = &'a String>) -> String {
    Vec::from_iter(names.take(16).map(|name| format!("{name:.100}"))).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_one_short_line() {
        assert_eq!(short("a\nb\u{1b}[2J"), "a b [2J");
        let long = short(&"\u{e4}".repeat(10_000));
        assert_eq!(long.chars().count(), AUDIT_TEXT_MAX);
        assert!(long.ends_with('\u{2026}'));
        assert_eq!(short(&"x".repeat(AUDIT_TEXT_MAX)), "x".repeat(AUDIT_TEXT_MAX));
    }
}
