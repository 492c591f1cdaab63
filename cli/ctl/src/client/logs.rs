//! Reads container logs across reconnects and leader changes, without duplicates or gaps.
//!
//! Never prints. Called by `logs` and `dev`.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::log_lines::LogPosition;
use proto::v1;
use tokio::time::{Instant, sleep};

use super::{CallError, Client, Incoming};

const READING: &str = proto::calls::control::Logs.what;
const AGAIN_PAUSE: Duration = Duration::from_millis(300);
/// After this much silence, the existing log lines are assumed to have all arrived.
const QUIET: Duration = Duration::from_secs(1);
const SERVER_TOO_OLD: &str = "the server is too old to search the logs of removed containers; add --previous to see \
    their last lines, or run `ctl cluster upgrade`";

/// A resumable log stream.
#[derive(Debug)]
pub struct Logs {
    client: Client,
    request: v1::LogsRequest,
    stream: Option<Incoming<v1::LogChunk>>,
    tasks: BTreeMap<u64, LogCursor>,
    /// The newest line timestamp seen so far.
    latest_unix_ns: u64,
    lost: Option<Outage>,
    /// The server is an older version that sends no end-of-log marker.
    is_earlier: bool,
    /// What the nodes have for a search, once the server has responded.
    pub summary: Option<v1::LogSearchSummary>,
}

/// How far one container's output was read.
#[derive(Debug, Default)]
struct LogCursor {
    position: LogPosition,
    /// When the agent opened the log, by the node's clock.
    opened_at_unix_ms: u64,
}

/// A period in which no server is reachable.
#[derive(Debug)]
struct Outage {
    since: Instant,
    is_told: bool,
}

// === impl Logs ===

impl Logs {
    pub fn new(client: Client, targets: Vec<v1::LogTarget>, query: v1::LogQuery) -> Logs {
        let query = Some(query);
        // Older servers ignore `targets` and accept only a single service.
        let (service, slot) = match targets.as_slice() {
            [one] if !one.service.is_empty() => {
                (Some(v1::ServiceKey { project: one.project.clone(), service: one.service.clone() }), one.slot)
            }
            _ => (None, None),
        };
        let request = v1::LogsRequest { service, slot, query, targets, positions: Vec::new(), search: None };
        Logs {
            client,
            request,
            stream: None,
            tasks: BTreeMap::new(),
            latest_unix_ns: 0,
            lost: None,
            is_earlier: false,
            summary: None,
        }
    }

    /// Has the nodes search their logs, including those of removed containers. Some lines may arrive unfiltered.
    pub fn searching(mut self, search: v1::LogSearch) -> Logs {
        self.request.search = Some(search);
        self
    }

    /// The next lines, or `None` at the end. Cancel-safe.
    ///
    /// # Errors
    /// The server rejects the request or, unless following, stays unreachable.
    pub async fn next(&mut self) -> Result<Option<Vec<v1::LogLines>>, CallError> {
        loop {
            let Some(stream) = &mut self.stream else {
                self.request.positions = self.tasks.iter().map(|(task, p)| p.position.on_wire(*task)).collect();
                match self.client.logs(self.request.clone()).await {
                    Ok(stream) => self.stream = Some(stream),
                    Err(problem) => {
                        if let Some(note) = self.lose(problem)? {
                            return Ok(Some(vec![note]));
                        }
                        sleep(AGAIN_PAUSE).await;
                    }
                }
                continue;
            };
            let waits_since = Instant::now();
            let problem = match stream.message().await {
                Ok(Some(chunk)) if chunk.complete => return Ok(None),
                Ok(Some(chunk)) => {
                    self.lost = None;
                    self.is_earlier |= !chunk.data.is_empty();
                    self.summary = chunk.search.or(self.summary);
                    let mut lines = chunk.into_lines();
                    if self.summary.is_none() && self.request.search.take().is_some() {
                        lines.push(v1::LogLines { problem: SERVER_TOO_OLD.to_owned(), ..v1::LogLines::default() });
                    }
                    lines.iter().for_each(|lines| self.note(lines));
                    return Ok(Some(lines));
                }
                Ok(None) if self.is_earlier && !self.follows() => return Ok(None),
                Ok(None) => self.client.stream_ended(),
                Err(status) => self.client.stream_error(READING, &status),
            };
            self.stream = None;
            // A search can be quiet for long, while earlier lines are yet to come.
            let counts_from_end = self.request.query.is_some_and(|query| query.tail.is_some());
            if self.follows() && (self.request.search.is_none() || counts_from_end) {
                self.settle(waits_since.elapsed() >= QUIET);
            }
            if let Some(note) = self.lose(problem)? {
                return Ok(Some(vec![note]));
            }
            sleep(AGAIN_PAUSE).await;
        }
    }

    pub fn follows(&self) -> bool {
        self.request.query.is_some_and(|query| query.follow)
    }

    fn note(&mut self, lines: &v1::LogLines) {
        if lines.task == 0 && lines.lengths.is_empty() {
            return;
        }
        let progress = self.tasks.entry(lines.task).or_default();
        progress.opened_at_unix_ms = progress.opened_at_unix_ms.max(lines.opened_at_unix_ms);
        for line in lines.lines() {
            progress.position.read(line);
            self.latest_unix_ns = self.latest_unix_ns.max(line.at_unix_ns);
        }
    }

    /// After a disconnect, makes containers without output so far resume from when their log was opened, provided that
    /// the backlog had arrived. Otherwise `--tail 0` would lose lines written during the outage.
    fn settle(&mut self, was_quiet: bool) {
        let latest_unix_ms = self.latest_unix_ns / 1_000_000;
        for progress in self.tasks.values_mut().filter(|p| was_quiet || latest_unix_ms > p.opened_at_unix_ms) {
            progress.position.begin(progress.opened_at_unix_ms);
        }
    }

    /// Decides whether to retry after an error. When following, retries forever and returns one notice of the outage.
    fn lose(&mut self, problem: CallError) -> Result<Option<v1::LogLines>, CallError> {
        let (follows, patience) = (self.follows(), self.client.read_deadline);
        let lost = self.lost.get_or_insert_with(|| Outage { since: Instant::now(), is_told: false });
        let is_long = lost.since.elapsed() >= patience;
        if !problem.may_pass() || (is_long && !follows) {
            return Err(problem);
        }
        if !is_long || std::mem::replace(&mut lost.is_told, true) {
            return Ok(None);
        }
        Ok(Some(v1::LogLines { problem: format!("{problem}; waiting to reconnect"), ..v1::LogLines::default() }))
    }
}
