//! The one document that `apply`, `plan` and `rollout` print with `-o json` or `-o yaml`, also when they fail.

use proto::v1;
use serde_json::{Value, json};

use super::WaitOutcome;
use super::readiness::{Trouble, WaitGoal};
use crate::args::results::AskedResult;
use crate::args::{
    BackupArgs, BackupCommand, Command, DataFormat, Format, RolloutCommand, SourceArgs, SourceCommand, Waiting,
};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::Terminal;
use crate::output::json::Task;
use crate::session::Session;
use crate::wait;
use crate::wait::Awaited;

/// The document of a change that the cluster has accepted.
pub fn accepted(project: &str, answer: &v1::ApplyProjectResponse) -> Value {
    let items = answer.services.iter().map(|s| json!({"name": format!("{project}/{}", s.service), "state": s.change}));
    json!({
        "kind": "Apply", "name": project, "state": "accepted", "reason": "", "release": answer.release,
        "changed": answer.changed, "items": items.collect::<Value>(), "notices": answer.notices,
    })
}

/// Waits for an accepted change, and prints how it ended.
pub async fn after_waiting(
    session: &mut Session,
    client: &Client,
    goal: WaitGoal,
    answer: &v1::ApplyProjectResponse,
    waiting: Waiting,
    format: DataFormat,
) -> Result<Exit, Failure> {
    let mut document = accepted(&goal.project, answer);
    let mut is_done = false;
    let (mut result, project) = (Ok(Exit::Done), goal.project.clone());
    if !waiting.no_wait {
        result = wait::until(&mut session.terminal, client, goal, waiting.timeout).await.and_then(|ended| {
            is_done = matches!(&ended, WaitOutcome::Done(snapshot) if !awaits_promotion(snapshot));
            add_outcome(&mut document, &ended);
            wait::conclude(session, ended, waiting.timeout, Awaited::Project(&project))
        });
    }
    if answer.changed && is_done {
        let warnings = Box::pin(wait::errors::warn(&mut session.terminal, client, &project, answer.release)).await;
        if !warnings.is_empty() {
            document["warnings"] = warnings.into();
        }
    }
    if let Err(failure) = &result {
        document["reason"] = json!(failure.message);
        document["hints"] = json!(failure.hints);
    }
    session.terminal.print(&format.render(&document))?;
    result
}

fn awaits_promotion(snapshot: &v1::Snapshot) -> bool {
    snapshot.services.iter().flat_map(|s| &s.rollout).any(|rollout| rollout.awaits_promotion)
}

fn add_outcome(document: &mut Value, ended: &WaitOutcome) {
    let trouble = |t: &Trouble| json!({"name": t.subject, "reason": t.reason, "log": t.log});
    let (state, failures) = match ended {
        WaitOutcome::Done(snapshot) => {
            document["tasks"] = snapshot.tasks.iter().map(|task| json!(Task::from(task))).collect();
            (if awaits_promotion(snapshot) { "awaits-promotion" } else { "done" }, Vec::new())
        }
        WaitOutcome::RolledBack(rollback) => {
            document["restored_release"] = rollback.to.into();
            ("rolled-back", vec![trouble(&rollback.trouble)])
        }
        WaitOutcome::Failed(troubles) => ("failed", troubles.iter().map(trouble).collect()),
        WaitOutcome::TimedOut(lines) => {
            document["pending"] =
                lines.iter().map(|l| json!({"name": l.name, "state": l.state, "reason": l.reason})).collect();
            ("accepted", Vec::new())
        }
        WaitOutcome::Superseded(_) => ("superseded", Vec::new()),
        WaitOutcome::Interrupted => ("accepted", Vec::new()),
    };
    document["state"] = state.into();
    document["failures"] = failures.into();
}

/// Prints a failure as a document, if one was asked for and none was printed.
pub fn failure(terminal: &mut Terminal, command: &Command, failure: &Failure) {
    if let Some(format) = format_of(command).filter(|_| !terminal.has_printed) {
        error(terminal, format, failure);
    }
}

/// The document of a command that has none of its own. `output` is what it would have printed.
pub fn result(terminal: &mut Terminal, asked: &AskedResult, output: &str, ended: &Result<Exit, Failure>) {
    let state = match ended.as_ref().map_or_else(|failure| failure.exit, |exit| *exit) {
        // With output, something has been changed.
        _ if let (Err(failure), "") = (ended, output) => return error(terminal, asked.format, failure),
        Exit::Done => asked.success,
        Exit::Refused | Exit::RolledBack => "failed",
        _ => "unknown",
    };
    let (results, reason) = (Vec::from_iter(output.lines()), ended.as_ref().err().map_or("", |it| &it.message));
    let document = json!({"kind": "Result", "name": asked.name, "state": state, "reason": reason, "results": results});
    // The exit code tells of the outcome in any case.
    let _ = terminal.print(&asked.format.render(&document));
}

fn error(terminal: &mut Terminal, format: DataFormat, failure: &Failure) {
    let state = match failure.exit {
        Exit::Unreachable => "unreachable",
        Exit::TimedOut => "unknown",
        _ => "refused",
    };
    let problems = failure
        .problems
        .iter()
        .map(|p| json!({"file": p.path, "line": p.line, "column": p.col, "message": p.message, "hint": p.hint}));
    let document = json!({
        "kind": "Error", "state": state, "reason": failure.message, "problems": problems.collect::<Value>(),
        "detail": failure.detail, "hints": failure.hints,
    });
    // Stderr and the exit code tell of the failure in any case.
    let _ = terminal.print(&format.render(&document));
}

fn format_of(command: &Command) -> Option<DataFormat> {
    let data = |format| match format {
        Format::Json => Some(DataFormat::Json),
        Format::Yaml => Some(DataFormat::Yaml),
        _ => None,
    };
    match command {
        Command::Apply(args) => args.output.format,
        Command::Restart(args) | Command::Start(args) => args.output.format,
        Command::Stop(args) => args.lifecycle.output.format,
        Command::Source(SourceArgs { command: SourceCommand::Sync { output, .. }, .. })
        | Command::Backup(BackupArgs { command: BackupCommand::Run { output, .. }, .. }) => output.format,
        Command::Plan(args) => data(args.output.format),
        Command::Rollout(args) => match &args.command {
            RolloutCommand::Status(args) | RolloutCommand::History(args) => data(args.output.format),
            RolloutCommand::Promote(args) => args.steer.output.format,
            RolloutCommand::Abort(args) | RolloutCommand::Pause(args) | RolloutCommand::Resume(args) => {
                args.output.format
            }
            RolloutCommand::Undo(args) => args.output.format,
            RolloutCommand::Restart(args) => args.output.format,
        },
        _ => None,
    }
}
