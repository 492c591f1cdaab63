//! Streams container logs from Docker to the server, with backpressure from the reader.
//!
//! Buffers at most one message. At the end of the log the stream is marked complete. It is cut off when the server
//! closes it or the session ends; the server can then request it again.

use futures_util::future::ready;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use proto::id::TaskId;
use proto::log_lines::Line;
use proto::revision::Wall;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::link::Link;
use crate::runtime::{ContainerRuntime, LogChunk, LogQuery, RuntimeError};

/// A batch of log lines is sent once it reaches this size.
const MESSAGE_BYTES: usize = 64 * 1024;
/// How long the first line of a message waits for more.
const TOGETHER_WITHIN: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub struct LogStreams {
    runtime: Arc<dyn ContainerRuntime>,
    link: Link,
    open: BTreeMap<u64, CancellationToken>,
}

impl LogStreams {
    pub fn new(runtime: Arc<dyn ContainerRuntime>, link: Link) -> LogStreams {
        LogStreams { runtime, link, open: BTreeMap::new() }
    }

    pub fn runtime(&self) -> Arc<dyn ContainerRuntime> {
        self.runtime.clone()
    }

    /// Starts streaming a task's log. `containers` has each task's container id and display name.
    pub fn open(&mut self, request: v1::OpenLog, containers: &BTreeMap<TaskId, (String, String)>) {
        self.open.retain(|_, stop| !stop.is_cancelled());
        let stop = CancellationToken::new();
        self.open.insert(request.stream, stop.clone());
        let found = containers.get(&TaskId(request.task)).cloned();
        let (runtime, mut client) = (Arc::clone(&self.runtime), self.link.one_stream());
        tokio::spawn(async move {
            let parts = parts(runtime, request, found).await.take_until(stop.clone().cancelled_owned());
            if let Err(status) = client.push_log(parts).await {
                tracing::debug!(%status, "a log stream ended early");
            }
            stop.cancel();
        });
    }

    /// Cancels a stream whose reader has disconnected.
    pub fn close(&mut self, stream: u64) {
        if let Some(stop) = self.open.remove(&stream) {
            stop.cancel();
        }
    }

    /// Cancels all streams when the session ends.
    pub fn close_all(&mut self) {
        std::mem::take(&mut self.open).into_values().for_each(|stop| stop.cancel());
    }
}

async fn parts(
    runtime: Arc<dyn ContainerRuntime>,
    request: v1::OpenLog,
    found: Option<(String, String)>,
) -> impl Stream<Item = v1::PushLogRequest> + Send + 'static {
    let number = request.stream;
    let push = move || v1::PushLogRequest { stream: number, ..v1::PushLogRequest::default() };
    let problem = move |problem: String| v1::PushLogRequest { problem, ..push() };
    // Sent at once, so that the server can tell an open stream without output from one that never began.
    let first = stream::iter([v1::PushLogRequest { opened_at_unix_ms: Clock::real().wall().0, ..push() }]);
    let Some((container, source)) = found else {
        let why = format!("no logs to show, because task {} has no container on its node", TaskId(request.task));
        return first.chain(stream::iter([problem(why)])).boxed();
    };
    let wanted = request.query.unwrap_or_default();
    match runtime.logs(&container, &query(wanted)).await {
        Err(error) => first.chain(stream::iter([problem(error.to_string())])).boxed(),
        Ok(chunks) => {
            let chunks = if wanted.batched { together(chunks) } else { one_by_one(chunks, source) };
            let last = move || ready(v1::PushLogRequest { complete: true, ..push() });
            let pushed = chunks.map(move |chunk| match chunk {
                Ok(chunk) => v1::PushLogRequest { chunk: Some(chunk), ..push() },
                Err(error) => problem(error.to_string()),
            });
            first.chain(pushed).chain(stream::once(last())).boxed()
        }
    }
}

fn query(wire: v1::LogQuery) -> LogQuery {
    LogQuery { follow: wire.follow, tail: wire.tail, since: wire.since_unix_ms.map(Wall) }
}

type Chunks<C> = BoxStream<'static, Result<C, RuntimeError>>;

/// One message per line, for older servers that do not support batches.
fn one_by_one(chunks: Chunks<LogChunk>, source: String) -> Chunks<v1::LogChunk> {
    let on_wire = move |chunk: LogChunk| v1::LogChunk {
        source: source.clone(),
        stderr: chunk.stderr,
        at_unix_ms: chunk.at().map(|at| at.0),
        data: chunk.bytes,
        ..v1::LogChunk::default()
    };
    chunks.map(move |chunk| chunk.map(&on_wire)).boxed()
}

/// Batches lines that arrive close together; a message per line costs far more.
fn together(chunks: Chunks<LogChunk>) -> Chunks<v1::LogChunk> {
    let begun = (chunks.fuse(), None, 0);
    stream::unfold(begun, |(mut chunks, mut left, mut last_at)| async move {
        let first = match left.take() {
            Some(error) => Err(error),
            None => chunks.next().await?,
        };
        let until = Instant::now() + TOGETHER_WITHIN;
        let (mut lines, mut note) = (v1::LogLines::default(), None);
        let mut next = Some(first);
        while let Some(chunk) = next {
            match chunk {
                Ok(LogChunk { damage: Some(damage), .. }) => {
                    note = Some(v1::LogLines { problem: describe(damage), ..Default::default() });
                    break;
                }
                Ok(chunk) => {
                    // A line without a timestamp inherits that of the previous line.
                    last_at = chunk.at_unix_ns.unwrap_or(last_at);
                    lines.push(Line { at_unix_ns: last_at, stderr: chunk.stderr, bytes: &chunk.bytes });
                }
                Err(error) if lines.lengths.is_empty() => return Some((Err(error), (chunks, None, last_at))),
                Err(error) => {
                    left = Some(error);
                    break;
                }
            }
            next = match lines.data.len() < MESSAGE_BYTES {
                true => timeout_at(until, chunks.next()).await.ok().flatten(),
                false => None,
            };
        }
        let lines = [lines].into_iter().chain(note).collect();
        Some((Ok(v1::LogChunk { lines, ..v1::LogChunk::default() }), (chunks, left, last_at)))
    })
    .boxed()
}

fn describe(damage: agent_export::Damage) -> String {
    let from = damage.after_ns.map(|at| format!(" from {}", agent_archive::moment(at)));
    let until = damage.before_ns.map(|at| format!(" until {}", agent_archive::moment(at.saturating_add(999_999_999))));
    format!("lines are missing{}{}: Docker's log file is damaged", from.unwrap_or_default(), until.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunk(at_unix_ns: Option<u64>, bytes: &[u8]) -> LogChunk {
        LogChunk { stderr: false, at_unix_ns, bytes: bytes.to_vec(), damage: None }
    }

    #[tokio::test]
    async fn what_is_there_goes_together_and_an_error_comes_behind_it() {
        let long = vec![b'x'; MESSAGE_BYTES];
        let error = || RuntimeError::Deadline { call: "read", after_ms: 1 };
        let all = [
            Ok(chunk(Some(5), b"a\n")),
            Ok(chunk(None, b"b\n")),
            Ok(chunk(Some(6), &long)),
            Ok(chunk(Some(7), b"c")),
            Err(error()),
        ];
        let messages: Vec<_> = together(stream::iter(all).boxed()).collect().await;
        let lines = |at: usize| {
            let message = messages[at].as_ref().expect("lines");
            message.lines[0].at_unix_ns.clone()
        };
        assert_eq!((lines(0), lines(1)), (vec![5, 5, 6], vec![7]));
        assert_eq!((messages.len(), messages[2].as_ref().expect_err("the error")), (3, &error()));
    }
}
