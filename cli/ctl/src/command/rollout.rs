//! `ctl rollout`: status, history, pause, resume, promote, abort and undo of a service's updates.
//!
//! The servers perform rollouts and automatic rollbacks themselves.

use std::collections::BTreeMap;

use proto::compat::causes;
use proto::states::{RolloutStatus, ServiceChange, ServiceState, SlotState};
use proto::{command, v1};

use crate::args::{Format, InProject, RolloutArgs, RolloutCommand, RolloutShowArgs, RolloutSteerArgs, RolloutUndoArgs};
use crate::client::Client;
use crate::command::delete::agree;
use crate::command::volume::copy_progress::warn;
use crate::exit::{Exit, Failure};
use crate::manifest_loader;
use crate::name::{self, full};
use crate::output::json::{self, List};
use crate::output::style::{BOLD, DIM, paint};
use crate::output::table::{Cell, Table, one_line};
use crate::output::views;
use crate::session::Session;
use crate::time::age_since;
use crate::wait::readiness::WaitGoal;
use crate::wait::{self, Awaited, WaitOutcome, report};

pub async fn run(session: &mut Session, args: &RolloutArgs) -> Result<Exit, Failure> {
    match &args.command {
        RolloutCommand::Status(args) => status(session, args).await,
        RolloutCommand::History(args) => history(session, args).await,
        RolloutCommand::Undo(args) => undo(session, args).await,
        RolloutCommand::Restart(args) => {
            Box::pin(super::lifecycle::run(session, args, v1::LifecycleAction::Restart)).await
        }
        RolloutCommand::Pause(args) => steer(session, args, v1::RolloutAction::Pause, "paused").await,
        RolloutCommand::Resume(args) => steer(session, args, v1::RolloutAction::Resume, "resumed").await,
        RolloutCommand::Promote(args) if args.full => {
            steer(session, &args.steer, v1::RolloutAction::PromoteFull, "is promoted").await
        }
        RolloutCommand::Promote(args) => {
            steer(session, &args.steer, v1::RolloutAction::Promote, "has advanced to the next step of its update").await
        }
        RolloutCommand::Abort(args) => {
            steer(session, args, v1::RolloutAction::Abort, "had its update aborted: the old version gets all requests")
                .await
        }
    }
}

/// Connects, and resolves the `typed` name to a service.
async fn find(
    session: &mut Session,
    scope: &InProject,
    typed: &str,
) -> Result<(Client, v1::Snapshot, v1::Service), Failure> {
    name::parse(typed)?;
    let scope = manifest_loader::scope(session, scope);
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    let found = name::find(typed, &scope, &snapshot)?;
    if found.slot.is_some() {
        return Err(Failure::usage(format!("`{found}` is a single replica; rollouts apply to a whole service")));
    }
    let service = snapshot.services.iter().find(|s| s.key.as_ref() == Some(&found.key)).cloned();
    let service = service.ok_or_else(|| Failure::refused(format!("service `{found}` does not exist")))?;
    Ok((client, snapshot, service))
}

async fn status(session: &mut Session, args: &RolloutShowArgs) -> Result<Exit, Failure> {
    let (_, snapshot, service) = find(session, &args.scope, &args.service).await?;
    let name = full(&service.key.clone().unwrap_or_default());
    let page = || status_text(&snapshot, &service, session.terminal.width);
    let text = args.output.format.render(&status_list(&snapshot, &service), [&name], page);
    session.terminal.print(&text)?;
    if matches!(args.output.format, Format::Table | Format::Wide) {
        let ctl = session.ctl();
        let more = match service.rollout.as_ref().map_or(Some(RolloutStatus::Done), |r| r.state()) {
            Some(RolloutStatus::Done | RolloutStatus::RolledBack) => command!("{} rollout history {}", ctl, name),
            _ => command!("{} why {}", ctl, name),
        };
        session.terminal.say(&format!("\n{} {more}", paint(DIM, "more:")));
    }
    Ok(Exit::Done)
}

fn status_list(snapshot: &v1::Snapshot, service: &v1::Service) -> List<json::Rollout> {
    let items = service.rollout.iter().map(|r| json::Rollout::new(service, r)).collect();
    List { kind: "RolloutList", revision: snapshot.revision, items }
}

fn status_text(snapshot: &v1::Snapshot, service: &v1::Service, width: Option<usize>) -> String {
    let key = service.key.clone().unwrap_or_default();
    let head = paint(BOLD, &full(&key));
    let Some(rollout) = &service.rollout else {
        return format!("{head} has no rollout: it is unchanged since it was first applied\n");
    };
    let done = rollout.slots.iter().filter(|s| s.state() == Some(SlotState::Done)).count();
    let word = paint(crate::output::style::of_state(&rollout.state), &rollout.state);
    let mut text = format!(
        "{head} release {} {word}: {done} of {} replicas done, started {} ago\n",
        rollout.release,
        rollout.slots.len(),
        age_since(snapshot.at_unix_ms, rollout.began_at_unix_ms)
    );
    if !rollout.cause.is_empty() {
        text.push_str(&format!("{}  {}\n", paint(DIM, "cause"), one_line(&rollout.cause)));
    }
    for line in rollout.canary_results.iter().chain(rollout.canary.as_ref().map(|canary| &canary.summary)) {
        text.push_str(&format!("{}  {}\n", paint(DIM, "steps"), one_line(line)));
    }
    let order = match rollout.stop_first.as_str() {
        "" if rollout.canary.is_some() => {
            "all old containers run until the last step of the update has passed".to_owned()
        }
        "" => "each old container serves until its replacement has proved stable".to_owned(),
        why => format!("each old container stops before its replacement starts: {why}"),
    };
    text.push_str(&format!("{}  {order}\n\n", paint(DIM, "order")));
    text.push_str(&slots(snapshot, &key, rollout).render(width));
    for line in &rollout.log {
        text.push_str(&format!("  | {}\n", one_line(line)));
    }
    text
}

/// One row per slot: the old container and the new one.
fn slots(snapshot: &v1::Snapshot, key: &v1::ServiceKey, rollout: &v1::Rollout) -> Table {
    let mut table = Table::new(&["SLOT", "STATE", "OLD", "NEW", "CAUSE"]);
    for slot in &rollout.slots {
        let tasks: Vec<&v1::Task> =
            snapshot.tasks.iter().filter(|t| t.service.as_ref() == Some(key) && t.slot == slot.slot).collect();
        let told = |old: bool| {
            let task = tasks.iter().rev().find(|t| t.outdated == old && (old || t.is_wanted()));
            task.map_or(Cell::from(""), |t| Cell::styled(t.state.as_str(), crate::output::style::of_state(&t.state)))
        };
        let name = format!("{}.{}", key.service, slot.slot);
        table.row(vec![name.into(), Cell::state(&slot.state), told(true), told(false), slot.cause.as_str().into()]);
    }
    table
}

async fn history(session: &mut Session, args: &RolloutShowArgs) -> Result<Exit, Failure> {
    let (client, snapshot, service) = find(session, &args.scope, &args.service).await?;
    let answer = client.call(v1::GetHistoryRequest { service: Some(service.key.clone().unwrap_or_default()) }).await?;
    let list = List {
        kind: "ReleaseList",
        revision: snapshot.revision,
        items: answer.releases.iter().map(json::Release::from).collect(),
    };
    let width = args.output.format.width(session.terminal.width);
    let table = || releases(&answer).render(width) + &reapplied(&answer, &service);
    let text = args.output.format.render(&list, answer.releases.iter().map(|r| r.number), table);
    session.terminal.print(&text)?;
    Ok(Exit::Done)
}

/// A commit that has left the service as it was has no row.
fn reapplied(answer: &v1::GetHistoryResponse, service: &v1::Service) -> String {
    let last = answer.releases.last().and_then(|release| release.source.as_ref());
    let later = service.source.as_ref().filter(|source| Some(*source) != last);
    later
        .map(|source| format!("\nlast applied, without changes, from {}\n", one_line(&source.summary)))
        .unwrap_or_default()
}

fn releases(answer: &v1::GetHistoryResponse) -> Table {
    let mut table = Table::new(&["RELEASE", "AGE", "WHAT", "IMAGE", "REPLICAS", "OUTCOME", "SOURCE", "CAUSE"]);
    for release in &answer.releases {
        table.row(vec![
            release.number.to_string().into(),
            age_since(answer.at_unix_ms, release.at_unix_ms).into(),
            release.what.as_str().into(),
            Cell::image(&release.image),
            if release.global { "global".into() } else { release.replicas.to_string().into() },
            Cell::state(outcome(release)),
            views::source(release.source.as_ref()).into(),
            release.cause.as_str().into(),
        ]);
    }
    table
}

/// The API reports `rolled-back` both for a failed release and for the release that has successfully reverted it.
fn outcome(release: &v1::Release) -> &str {
    // Servers before 0.3.0 do not set the field.
    let is_rollback = release.rollback_of != 0 || causes::is_rollback(&release.what);
    if is_rollback && release.outcome == RolloutStatus::RolledBack.as_str() {
        RolloutStatus::Done.as_str()
    } else {
        &release.outcome
    }
}

/// Returns the release to ask for: the one that the question was about, if there was a question.
async fn confirm_other_data(
    session: &mut Session,
    client: &Client,
    args: &RolloutUndoArgs,
    project: &str,
    service: &str,
) -> Result<Option<u64>, Failure> {
    let preview = client.preview_undo(project, service).await?;
    let to = args.to_release.unwrap_or(preview.default_release);
    let Some(effect) = preview.effects.iter().find(|effect| effect.release == to) else { return Ok(args.to_release) };
    effect.other_data.iter().for_each(|sentence| warn(session, &one_line(sentence)));
    agree(session, args.yes, &format!("Roll back to release {to}, with its data?")).map(|()| Some(to))
}

async fn undo(session: &mut Session, args: &RolloutUndoArgs) -> Result<Exit, Failure> {
    let (client, project, only, answer) = match &args.service {
        Some(typed) => {
            let (client, _, service) = find(session, &args.scope, typed).await?;
            let key = service.key.unwrap_or_default();
            let to = confirm_other_data(session, &client, args, &key.project, &key.service).await?;
            let answer = client.steer(key.clone(), v1::RolloutAction::Undo, to).await?;
            (client, key.project, Some(key.service), answer)
        }
        None => {
            let (client, project) = (session.client().await?, args.scope.project.clone().unwrap_or_default());
            let to = confirm_other_data(session, &client, args, &project, "").await?;
            let request = v1::UndoProjectRequest { request: None, project: project.clone(), to_release: to };
            let answer = client.call(request).await?;
            (client, project, None, answer)
        }
    };
    session.terminal.server_notes(&answer.notices);
    let is_undone = |one: &&v1::ServiceChange| {
        only.as_ref().map_or(one.change() != Some(ServiceChange::Unchanged), |name| *name == one.service)
    };
    let undone = Vec::from_iter(answer.services.iter().filter(is_undone));
    if args.output.format.is_none() {
        for v1::ServiceChange { service, change } in &undone {
            let name = paint(BOLD, &format!("{project}/{service}"));
            session.terminal.line(&format!("{name} {change} by release {}", answer.release))?;
        }
        if undone.is_empty() {
            session.terminal.line(&format!("{} unchanged by release {}", paint(BOLD, &project), answer.release))?;
        }
        if args.waiting.no_wait {
            return Ok(Exit::Done);
        }
    }
    let now = client.snapshot(&project, 0).await?;
    let started =
        now.services.iter().filter(|s| !matches!(s.state(), Some(ServiceState::Stopped | ServiceState::Stopping)));
    let replicas = started.filter_map(|service| Some((service.key.clone()?.service, service.replicas)));
    let (removed, restored): (Vec<_>, Vec<_>) =
        undone.into_iter().partition(|one| one.change() == Some(ServiceChange::Removed));
    let services: BTreeMap<_, _> =
        replicas.filter(|(name, _)| restored.iter().any(|one| one.service == *name)).collect();
    let goal = WaitGoal {
        project: project.clone(),
        revision: answer.revision,
        release: Some(answer.release),
        services: services.clone(),
        removed: removed.iter().map(|one| one.service.clone()).collect(),
        ..WaitGoal::default()
    };
    if let Some(format) = args.output.format {
        return Box::pin(report::after_waiting(session, &client, goal, &answer, args.waiting, format)).await;
    }
    let ended = wait::until(&mut session.terminal, &client, goal, args.waiting.timeout).await?;
    if let WaitOutcome::Done(snapshot) = &ended {
        let mut own = (**snapshot).clone();
        own.tasks.retain(|task| task.service.as_ref().is_some_and(|key| services.contains_key(&key.service)));
        let width = session.terminal.width;
        session.terminal.print(&format!("\n{}", views::tasks(&own, false).render(width)))?;
        let failing = own.services.iter().filter(|s| s.only_requests_fail && s.degraded_by.is_empty());
        let failing = failing.filter_map(|s| s.key.as_ref());
        session.terminal.notes(failing.filter(|key| services.contains_key(&key.service)).map(|key| {
            format!(
                "{} is ready, but is shown as degraded with its earlier errors until enough requests have succeeded; \
                 that usually takes about a minute",
                full(key)
            )
        }));
    }
    let service = only.map(|service| format!("{project}/{service}"));
    let what = service.as_deref().map_or(Awaited::Project(&project), Awaited::Service);
    wait::conclude(session, ended, args.waiting.timeout, what)
}

async fn steer(
    session: &mut Session,
    args: &RolloutSteerArgs,
    action: v1::RolloutAction,
    word: &str,
) -> Result<Exit, Failure> {
    let (client, _, service) = find(session, &args.scope, &args.service).await?;
    let key = service.key.clone().unwrap_or_default();
    let answer = client.steer(key.clone(), action, None).await?;
    if let Some(format) = args.output.format {
        session.terminal.print(&format.render(&report::accepted(&key.project, &answer)))?;
        return Ok(Exit::Done);
    }
    let note = if answer.changed { "" } else { " already" };
    session.terminal.line(&format!("{} {word}{note}", full(&key)))?;
    Ok(Exit::Done)
}
