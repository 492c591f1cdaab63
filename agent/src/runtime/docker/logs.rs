//! Reads container logs from Docker, and goes on in its files if Docker does not send all lines.

use super::super::translate::{seen, timestamp};
use super::super::{ContainerState, LogChunk, LogQuery, RuntimeError};
use super::containers::has_process;
use super::failure::{Object, is_own_error_frame};
use super::log_files::{Expected, FileReader};
use super::{DockerRuntime, deadline};
use agent_export::{LogFiles, Origin, Source, unix_ns};
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::query_parameters::LogsOptions;
use bytes::BytesMut;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use proto::log_lines::{Line, LogPosition, Resumption};
use proto::revision::Wall;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

const LOGS: &str = "read a container's output";
/// A follower waits this long for each line that is known to exist.
const PAST_LINE_WITHIN: Duration = Duration::from_secs(2);
/// How often files are looked at while they are followed.
const FILES_EVERY: Duration = Duration::from_millis(500);

type Chunks = BoxStream<'static, Result<LogChunk, RuntimeError>>;
type Output = BoxStream<'static, Result<LogOutput, Error>>;

impl DockerRuntime {
    pub(super) async fn locate_log(&self, id: &str) -> Result<Option<Source>, RuntimeError> {
        let inspected = match self.look_at(id, self.deadlines().look).await {
            Err(RuntimeError::NotFound { .. }) => return Ok(None),
            other => other?,
        };
        let (log, labels) = (inspected.host_config.log_config, inspected.config.labels.unwrap_or_default());
        let ours = seen::identify(&inspected.id, &inspected.name, &labels, ContainerState::Created);
        let Some(ours) = ours.ok().filter(|_| log.driver != "none") else { return Ok(None) };
        let unknown = || RuntimeError::Precondition {
            cause: "cannot find Docker's data directory; check that `docker info` works on the node".to_owned(),
        };
        let dir = self.container_dir(&ours.id).await.ok_or_else(unknown)?;
        let files = LogFiles::locate(&dir, &log.driver, &log.config.unwrap_or_default());
        let run_of = labels.get(proto::label::RUN_OF).and_then(|name| name.parse().ok());
        Ok(Some(Source {
            origin: Origin { container: ours.id, service: ours.service, slot: ours.slot, run_of },
            task: ours.task,
            files,
        }))
    }

    /// Docker runs several programs to say where its directory is, so it is asked only if the last answer does not fit.
    async fn container_dir(&self, id: &str) -> Option<PathBuf> {
        let remembered = || self.shared.containers_dir.lock();
        let known = remembered().as_ref().map(|all| all.join(id));
        if let Some(known) = known.filter(|dir| dir.is_dir()) {
            return Some(known);
        }
        let all = self.engine_dir().await?.join("containers");
        Some(remembered().insert(all).join(id))
    }

    pub(super) async fn log_stream(&self, id: &str, query: &LogQuery) -> Result<Chunks, RuntimeError> {
        let limit = self.deadlines().look;
        // Inspect first, so that a missing container is an error instead of an empty stream.
        self.look_at(id, limit).await?;
        let docker = self.call(LOGS, Object::Container(id), limit, |docker| async move { Ok(docker) }).await?;
        let files = self.locate_log(id).await.ok().flatten().and_then(|source| source.files.ok());
        let expected = expected(&docker, id, files.as_ref(), query, limit).await?;
        let mut reader = Reader {
            expected,
            sent: LogPosition::default(),
            sent_ns: None,
            files: None,
            chunks: output(&docker, id, query),
            runtime: self.clone(),
            docker,
            id: id.to_owned(),
            query: query.clone(),
            last: LogPosition::default(),
            again: None,
        };
        if expected == Expected::HiddenLines {
            reader.turn_to_files().await;
        }
        let since = query.since;
        let read = stream::unfold(Some(reader), |reader| async move { reader?.read().await });
        // Docker rounds `since` down to whole seconds, so filter again here.
        let early = move |read: &Result<LogChunk, _>| match (read, since) {
            (Ok(chunk), Some(since)) => chunk.at().is_some_and(|at| at < since),
            _ => false,
        };
        Ok(read.filter(move |read| std::future::ready(!early(read))).boxed())
    }

    /// Ends at the end of the files or, if they are followed, when the container has exited.
    fn file_stream(&self, id: String, reader: FileReader, follow: bool) -> Chunks {
        let (runtime, opened_ns) = (self.clone(), unix_ns(SystemTime::now()));
        let batches = stream::try_unfold(Some((reader, follow)), move |state| {
            let (runtime, id) = (runtime.clone(), id.clone());
            async move {
                let Some((mut reader, mut may_grow)) = state else { return Ok(None) };
                let read = tokio::task::spawn_blocking(move || reader.read(may_grow).map(|read| (read, reader))).await;
                let ((chunks, more), reader) =
                    read.unwrap_or_else(|panic| Err(panic.into())).map_err(|error| RuntimeError::Precondition {
                        cause: format!("the rest of Docker's log file cannot be read: {error}"),
                    })?;
                let is_late = !follow && chunks.last().is_some_and(|chunk| chunk.at_unix_ns > Some(opened_ns));
                let goes_on = more && !is_late || may_grow;
                if may_grow && !more && chunks.is_empty() {
                    tokio::time::sleep(FILES_EVERY).await;
                    may_grow = runtime.look_at(&id, runtime.deadlines().look).await.is_ok_and(|it| has_process(&it));
                }
                Ok::<_, RuntimeError>(Some((stream::iter(chunks).map(Ok), goes_on.then_some((reader, may_grow)))))
            }
        });
        batches.try_flatten().boxed()
    }
}

/// Asks for the log's last line, by which it can be told whether Docker sends all of them.
async fn expected(
    docker: &bollard::Docker,
    id: &str,
    files: Option<&LogFiles>,
    query: &LogQuery,
    limit: Duration,
) -> Result<Expected, RuntimeError> {
    if query.tail == Some(0) {
        return Ok(Expected::Nothing);
    }
    let written_ns = files.and_then(LogFiles::written_at).map(unix_ns);
    let last = LogQuery { tail: Some(1), ..LogQuery::default() };
    let (mut chunks, mut last_ns) = (output(docker, id, &last), None);
    // An error recurs in the request for the lines, and is reported there.
    while let Some(Ok(output)) = next(&mut chunks, Some(limit)).await.map_err(|limit| deadline(LOGS, limit))? {
        last_ns = chunk(&output).at_unix_ns.or(last_ns);
    }
    Ok(Expected::new(last_ns, written_ns, query))
}

struct Reader {
    runtime: DockerRuntime,
    docker: bollard::Docker,
    chunks: Output,
    id: String,
    query: LogQuery,
    /// Position of the last line read.
    last: LogPosition,
    /// Set while the log is reread after a follow stream ended: Docker may drop an exiting process's final lines.
    again: Option<Resumption>,
    expected: Expected,
    /// Like `last`, but it counts whole lines instead of their pieces, as the reader of the files does.
    sent: LogPosition,
    /// The time of the last of those lines.
    sent_ns: Option<u64>,
    /// Set once the rest is read from Docker's files.
    files: Option<Chunks>,
}

type Read = Option<(Result<LogChunk, RuntimeError>, Option<Reader>)>;

impl Reader {
    async fn read(mut self) -> Read {
        loop {
            if let Some(files) = &mut self.files {
                return files.next().await.map(|read| (read, Some(self)));
            }
            let following = self.query.follow && self.again.is_none();
            // No timeout for new lines; existing lines must arrive promptly.
            let silence = match following {
                true => self.expected.is_pending().then_some(PAST_LINE_WITHIN),
                false => Some(self.runtime.deadlines().look),
            };
            let read = next(&mut self.chunks, silence).await;
            let read = read.map(|read| read.map(|output| output.map(|output| chunk(&output))));
            let is_incomplete = match &read {
                Err(_) => following,
                Ok(None) => self.expected.is_pending(),
                Ok(Some(Ok(chunk))) => chunk
                    .at_unix_ns
                    .is_some_and(|at_ns| self.expected.is_broken_by(at_ns, self.sent_ns.is_none(), &self.query)),
                Ok(Some(Err(error))) => is_own_error_frame(error),
            };
            if is_incomplete && self.turn_to_files().await {
                continue;
            }
            match read {
                Err(_) if following => {}
                Err(limit) => return Some((Err(deadline(LOGS, limit)), None)),
                Ok(None) if following => self.catch_up(),
                Ok(None) => return None,
                // The container was removed, so nothing is left to read.
                Ok(Some(Err(_))) if self.again.is_some() => return None,
                Ok(Some(Err(error))) => {
                    return Some((Err(self.runtime.failed(LOGS, Object::Container(&self.id), error)), None));
                }
                Ok(Some(Ok(chunk))) => {
                    if let Some(at_unix_ns) = chunk.at_unix_ns {
                        let line = Line { at_unix_ns, stderr: chunk.stderr, bytes: &chunk.bytes };
                        if self.again.as_mut().is_some_and(|again| !again.is_new(line)) {
                            continue;
                        }
                        self.last.read(line);
                        if chunk.bytes.ends_with(b"\n") {
                            self.sent.read(line);
                            self.sent_ns = Some(at_unix_ns);
                        }
                    }
                    return Some((Ok(chunk), Some(self)));
                }
            }
        }
    }

    /// Returns false if the log has no files, as with journald, or the container is gone.
    async fn turn_to_files(&mut self) -> bool {
        self.expected = Expected::Nothing;
        let Ok(Some(Source { files: Ok(files), .. })) = self.runtime.locate_log(&self.id).await else { return false };
        let reader = FileReader::new(files, &self.query, self.sent.resumption(), self.sent_ns);
        self.chunks = stream::empty().boxed();
        self.files = Some(self.runtime.file_stream(self.id.clone(), reader, self.query.follow));
        true
    }

    fn catch_up(&mut self) {
        self.again = Some(self.last.resumption());
        let mut query = LogQuery { follow: false, ..self.query.clone() };
        if let Some(since) = self.last.since_unix_ms() {
            query = LogQuery { since: Some(Wall(since)), ..LogQuery::default() };
        }
        self.chunks = output(&self.docker, &self.id, &query);
    }
}

async fn next<S: futures_util::Stream + Unpin>(
    chunks: &mut S,
    silence: Option<Duration>,
) -> Result<Option<S::Item>, Duration> {
    match silence {
        Some(limit) => tokio::time::timeout(limit, chunks.next()).await.map_err(|_| limit),
        None => Ok(chunks.next().await),
    }
}

fn output(docker: &bollard::Docker, id: &str, query: &LogQuery) -> Output {
    in_lines(docker.logs(id, Some(options(query))).boxed())
}

/// A terminal's output has no frames, and arrives in arbitrary pieces. Only a whole line begins with its time.
fn in_lines(pieces: Output) -> Output {
    let lines = stream::unfold((pieces.fuse(), BytesMut::new()), |(mut pieces, mut held)| async move {
        let mut searched = 0;
        let length = loop {
            if let Some(at) = held[searched..].iter().position(|byte| *byte == b'\n') {
                break searched + at + 1;
            }
            searched = held.len();
            match pieces.next().await {
                Some(Ok(LogOutput::Console { message })) => held.extend_from_slice(&message),
                None if !held.is_empty() => break held.len(),
                framed_or_failed => return Some((framed_or_failed?, (pieces, held))),
            }
        };
        Some((Ok(LogOutput::Console { message: held.split_to(length).freeze() }), (pieces, held)))
    });
    lines.boxed()
}

fn options(query: &LogQuery) -> LogsOptions {
    LogsOptions {
        follow: query.follow,
        stdout: true,
        stderr: true,
        timestamps: true,
        since: query.since.map_or(0, |at| i32::try_from(at.0 / 1000).unwrap_or(i32::MAX)),
        tail: query.tail.map_or_else(|| "all".to_owned(), |lines| lines.to_string()),
        ..LogsOptions::default()
    }
}

/// Splits off the timestamp that Docker puts in front of each log frame.
fn chunk(output: &LogOutput) -> LogChunk {
    let stderr = matches!(output, LogOutput::StdErr { .. });
    let bytes: &[u8] = output.as_ref();
    let cut = bytes.iter().take(64).position(|b| *b == b' ');
    let stamp = cut.and_then(|cut| std::str::from_utf8(&bytes[..cut]).ok()).unwrap_or_default();
    let at_unix_ns = timestamp::nanoseconds(stamp);
    let words = if at_unix_ns.is_some() { &bytes[stamp.len() + 1..] } else { bytes };
    LogChunk { stderr, at_unix_ns, bytes: words.to_vec(), damage: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_taken_off_the_lines() {
        for (text, at, rest) in [
            ("2024-05-01T10:11:12.123456789Z hello world\n", Some(1_714_558_272_123_456_789), "hello world\n"),
            ("2024-05-01T10:11:12Z \n", Some(1_714_558_272_000_000_000), "\n"),
            ("no time here\n", None, "no time here\n"),
            ("", None, ""),
        ] {
            let output = LogOutput::StdErr { message: text.as_bytes().to_vec().into() };
            let expect = LogChunk { stderr: true, at_unix_ns: at, bytes: rest.as_bytes().to_vec(), damage: None };
            assert_eq!(chunk(&output), expect, "{text}");
        }
    }

    #[tokio::test]
    async fn a_terminals_output_is_cut_at_its_line_feeds() {
        let pieces =
            ["1 a\r\n2 b", "", "c\r\n3 d\r\n", "4 e"].map(|piece| Ok(LogOutput::Console { message: piece.into() }));
        let lines: Vec<String> =
            in_lines(stream::iter(pieces).boxed()).map(|line| line.unwrap().to_string()).collect().await;
        assert_eq!(lines, ["1 a\r\n", "2 bc\r\n", "3 d\r\n", "4 e"]);
    }

    #[test]
    fn questions() {
        let all = options(&LogQuery::default());
        assert_eq!((all.tail.as_str(), all.since, all.follow), ("all", 0, false));
        let some = options(&LogQuery { follow: true, tail: Some(5), since: Some(Wall(1_500)) });
        assert_eq!((some.tail.as_str(), some.since, some.follow), ("5", 1, true));
    }
}
