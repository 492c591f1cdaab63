//! Searches this node's logs for a server. The next batch is read only when the last one has been sent.

use std::io;

use agent_archive::{Coverage, Query, Run, Target};
use proto::log_lines::Line;
use proto::streams::Output;
use proto::v1;
use proto_pattern::Pattern;

use super::{Outputs, StreamError, problem};
use crate::history::{LogArchive, SearchPermit};

/// Docker has written a line to its file when the line is this old.
const WRITTEN_WITHIN_MS: u64 = 2000;

pub(super) async fn serve(
    archive: LogArchive,
    action: v1::SearchLogsAction,
    outputs: &Outputs,
) -> Result<(), StreamError> {
    let (wanted, search, now_ms) =
        (action.query.unwrap_or_default(), action.search.unwrap_or_default(), proto::peer::now_ms());
    let since_ms = wanted.since_unix_ms.unwrap_or(0);
    let follow_from_unix_ms = now_ms.saturating_sub(WRITTEN_WITHIN_MS).max(since_ms);
    let mut query = Query {
        targets: action.targets.into_iter().filter_map(target).collect(),
        since_ns: nanoseconds(since_ms),
        until_ns: search.until_unix_ms.map(|ms| nanoseconds(ms.saturating_add(1)) - 1),
        pattern: None,
        tail: wanted.tail,
        followed_from_ns: wanted.follow.then_some(nanoseconds(follow_from_unix_ms)),
        now_ns: nanoseconds(now_ms),
    };
    let permit = archive.admit(query.targets.iter().map(|target| target.project.clone()).collect());
    let permit = permit.ok_or_else(|| problem("too many searches are running; try again when one has ended"))?;
    let open = move || {
        if !search.pattern.is_empty() {
            let too_complex = || io::Error::other("the pattern is too complex");
            query.pattern = Some(Pattern::new(&search.pattern).ok_or_else(too_complex)?);
        }
        archive.search(query)
    };
    let (search, coverage) = blocking(&permit, open).await??.unzip();
    let Coverage { tasks, removed, is_known, note } = coverage.unwrap_or_default();
    let coverage =
        v1::LogCoverage { tasks, removed, known: is_known, note: note.unwrap_or_default(), follow_from_unix_ms };
    outputs.send(Output::LogCoverage(coverage)).await?;
    let Some(mut search) = search.map(Box::new) else { return Ok(()) };
    loop {
        let batch;
        (batch, search) = blocking(&permit, move || (search.next_batch(), search)).await?;
        let Some(runs) = batch else { break };
        send(outputs, runs.into_iter().map(on_wire).collect()).await?;
    }
    let gaps = Vec::from_iter(search.gaps().into_iter().map(|problem| v1::LogLines { problem, ..Default::default() }));
    send(outputs, gaps).await
}

/// The work counts as a search until it ends, even if the client has gone.
async fn blocking<T: Send + 'static>(
    permit: &SearchPermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let permit = permit.clone();
    Ok(tokio::task::spawn_blocking(move || (work(), permit)).await?.0)
}

async fn send(outputs: &Outputs, lines: Vec<v1::LogLines>) -> Result<(), StreamError> {
    if lines.is_empty() {
        return Ok(());
    }
    outputs.send(Output::Logs(v1::LogChunk { lines, ..Default::default() })).await
}

fn nanoseconds(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000)
}

fn target(wire: v1::SearchedTarget) -> Option<Target> {
    let v1::LogTarget { project, service, slot } = wire.target?;
    let (with_runs, first_task, created_ns) = (wire.with_runs, wire.first_task, nanoseconds(wire.created_unix_ms));
    Some(Target { project: project.parse().ok()?, service, slot, with_runs, first_task, created_ns })
}

fn on_wire(Run { source, task, lines }: Run) -> v1::LogLines {
    let mut wire = v1::LogLines { source, task, ..Default::default() };
    for line in lines {
        wire.push(Line { at_unix_ns: line.at_unix_ns, stderr: line.stderr, bytes: &line.bytes });
    }
    wire
}
