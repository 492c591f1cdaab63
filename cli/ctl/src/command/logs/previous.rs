//! `ctl logs --previous`: what nodes have kept of the output of removed containers.

use proto::id::TaskId;
use proto::v1;

use super::Printer;
use crate::args::LogsArgs;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::moment::unix_ms;
use crate::name::{self, Scope, full};
use crate::session::Session;

const SEARCH_HINT: &str = "to search all the logs that the nodes keep, including those of removed containers, use \
                           --since without --previous";

pub(super) async fn run(
    session: &mut Session,
    client: &Client,
    args: &LogsArgs,
    targets: Vec<v1::LogTarget>,
    printer: Printer,
) -> Result<Exit, Failure> {
    let (since_unix_ms, until_unix_ms) = (unix_ms(&args.since), unix_ms(&args.until));
    let request = v1::GetPreviousLogsRequest { targets, since_unix_ms, until_unix_ms, deleted: args.deleted };
    let answer = client.call(request).await?;
    print(session, args, &answer.logs, &mut printer.for_several(answer.logs.len() > 1))?;
    if !answer.problems.is_empty() {
        return Err(Failure::refused("some output may be missing").lines(answer.problems));
    }
    if answer.cut {
        return Err(Failure::refused("there is too much output, so the logs of older containers were omitted")
            .hint("specify fewer services or a shorter time range"));
    }
    if answer.logs.is_empty() {
        let hint = match since_unix_ms {
            Some(_) => SEARCH_HINT,
            None => "to see the output from before a crash or restart, run `ctl logs` without --previous",
        };
        return Err(Failure::refused("--previous found no logs of containers that were replaced or removed").hint(hint));
    }
    if args.tail.is_none() && answer.logs.iter().any(|log| log.cut) {
        session.terminal.notes([SEARCH_HINT]);
    }
    Ok(Exit::Done)
}

pub(super) fn print(
    session: &mut Session,
    args: &LogsArgs,
    logs: &[v1::PreviousLog],
    printer: &mut Printer,
) -> Result<(), Failure> {
    let (mut merged, mut notes) = (Vec::new(), Vec::new());
    for log in logs.iter().rev() {
        let source = format!("{}.{}", full(&log.service.clone().unwrap_or_default()), log.slot);
        let all: Vec<_> = log.lines.iter().flat_map(v1::LogLines::lines).collect();
        let skipped = args.tail.map_or(0, |tail| all.len().saturating_sub(tail as usize));
        if log.cut && skipped == 0 {
            notes.push(format!("only the last {} lines of {source} (task {}) were kept", all.len(), TaskId(log.task)));
        }
        if log.damaged {
            notes.push(format!("lines of {source} (task {}) are missing: its log file was damaged", TaskId(log.task)));
        }
        for line in
            all[skipped..].iter().filter(|line| line.at_unix_ns / 1_000_000 >= unix_ms(&args.since).unwrap_or(0))
        {
            let mut one = v1::LogLines { source: source.clone(), task: log.task, ..v1::LogLines::default() };
            one.push(*line);
            merged.push(one);
        }
    }
    merged.sort_by_key(|one| one.at_unix_ns[0]);
    printer.print(&mut session.terminal, &merged)?;
    printer.finish(&mut session.terminal)?;
    session.terminal.notes(notes);
    Ok(())
}

/// For services and slots that no longer exist.
pub(super) fn as_typed(names: &[String], scope: &Scope) -> Option<Vec<v1::LogTarget>> {
    if names.is_empty() {
        return Some(vec![v1::LogTarget { project: scope.project()?.to_owned(), ..v1::LogTarget::default() }]);
    }
    let target = |text: &String| {
        let typed = name::parse(text).ok()?;
        let project = typed.project.as_ref().map(|project| project.as_str()).or(scope.project())?.to_owned();
        Some(v1::LogTarget { project, service: typed.service.to_string(), slot: typed.slot.map(|slot| slot.0) })
    };
    names.iter().map(target).collect()
}
