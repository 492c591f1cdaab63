//! `ctl logs JOB` and `ctl logs RUN`: from the run's container while that exists, and then from what its node has kept.

use std::time::Duration;

use proto::{command, v1};
use tokio::time::{Instant, sleep};

use super::{Printer, previous};
use crate::args::LogsArgs;
use crate::client::Client;
use crate::client::logs::Logs;
use crate::exit::{Exit, Failure};
use crate::name::full;
use crate::name::runs::{self, Run};
use crate::session::Session;
use crate::wait::Watch;

/// While a container is being removed, its output may be in neither place.
const KEPT_WITHIN: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(300);

pub(super) fn key(target: &v1::LogTarget) -> v1::ServiceKey {
    v1::ServiceKey { project: target.project.clone(), service: target.service.clone() }
}

/// Replaces each job by its newest run that had a container. With `follows`, one that is yet to get one counts too.
/// A run with another command counts only if the job has no other.
pub(super) fn name_runs(targets: &mut [v1::LogTarget], snapshot: &v1::Snapshot, follows: bool) -> Result<(), Failure> {
    for target in targets {
        let Some(job) = runs::job(snapshot, &key(target)) else { continue };
        let has_regular =
            runs::of(job).any(|run| !run.record.other_command && (run.had_container() || follows && run.is_active()));
        let counted = || runs::of(job).filter(|run| !(has_regular && run.record.other_command));
        let (name, awaited) = (full(&key(target)), || counted().filter(|run| follows && run.is_active()));
        let newest = awaited().rfind(Run::had_container).or_else(|| awaited().next());
        let newest = newest.or_else(|| counted().rfind(Run::had_container));
        let none = || Failure::refused(format!("job {name} has no run with output")).hint(command!("ctl why {}", name));
        target.service = newest.ok_or_else(none)?.record.name.clone();
    }
    Ok(())
}

pub(super) async fn show(
    session: &mut Session,
    client: &Client,
    args: &LogsArgs,
    target: &v1::LogTarget,
    printer: &mut Printer,
) -> Result<Exit, Failure> {
    let (key, name) = (key(target), full(&key(target)));
    if args.follow {
        until(client, &key, |now| runs::find(now, &key).is_none_or(|run| run.had_container() || !run.is_active()))
            .await?;
    }
    let deadline = Instant::now() + KEPT_WITHIN;
    loop {
        let snapshot = client.snapshot(&key.project, 0).await?;
        let run = runs::find(&snapshot, &key).ok_or_else(|| crate::name::not_found("run", &name))?;
        let is_there = task(&snapshot, &key).is_some();
        if !(run.had_container() || is_there && run.is_active()) {
            let told = format!("run {name} has no output; its state is {}", run.status());
            if !run.is_active() {
                return Err(Failure::refused(told));
            }
            session.terminal.say(&told);
            return Ok(Exit::Done);
        }
        if is_there {
            // A run is over when its container is removed, so following ends by itself.
            let query = super::query(args, args.follow && run.is_active());
            let gone = until(client, &key, |now| query.follow && task(now, &key).is_none());
            let mut logs = Logs::new(client.clone(), vec![target.clone()], query);
            let read = super::stream(session, &mut logs, printer, gone).await;
            let now = client.snapshot(&key.project, 0).await.unwrap_or_default();
            let is_removed = !task(&now, &key).is_some_and(v1::Task::is_wanted);
            if read.has_lines || read.interrupted.is_some() || !is_removed || Instant::now() >= deadline {
                return read.conclude(session);
            }
        }
        let request = v1::GetPreviousLogsRequest { targets: vec![target.clone()], ..Default::default() };
        let kept = client.call(request).await?;
        if !kept.logs.is_empty() || !is_there {
            return show_kept(session, args, &name, kept, printer);
        }
        sleep(LOOK_EVERY).await;
    }
}

/// A run had one container: once that is found, it does not matter that other nodes are silent.
fn show_kept(
    session: &mut Session,
    args: &LogsArgs,
    name: &str,
    kept: v1::GetPreviousLogsResponse,
    printer: &mut Printer,
) -> Result<Exit, Failure> {
    if !kept.logs.is_empty() {
        previous::print(session, args, &kept.logs, printer)?;
    } else if kept.problems.is_empty() {
        session.terminal.say(&format!("run {name} wrote nothing, or its node no longer has the logs"));
    } else {
        return Err(Failure::refused(format!("the output of run {name} cannot be read")).lines(kept.problems));
    }
    Ok(Exit::Done)
}

fn task<'a>(snapshot: &'a v1::Snapshot, key: &v1::ServiceKey) -> Option<&'a v1::Task> {
    snapshot.tasks.iter().find(|task| task.service.as_ref() == Some(key))
}

async fn until(client: &Client, key: &v1::ServiceKey, holds: impl Fn(&v1::Snapshot) -> bool) -> Result<(), Failure> {
    let mut watch = Watch::new(client, &key.project, 0);
    while !holds(&watch.next().await?) {}
    Ok(())
}
