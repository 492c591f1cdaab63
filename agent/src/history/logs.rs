//! Saves the end of a container's output before the container is removed, and finds it again.

use futures_util::TryStreamExt;
use prost::Message;
use proto::assignment::Assignment;
use proto::log_lines::Line;
use proto::v1;
use std::collections::VecDeque;
use std::time::Duration;

use super::NodeHistory;
use super::store::RecordKind;
use crate::runtime::{ContainerRuntime, LogQuery, RuntimeError};

const LINES_MAX: usize = 1_000;
const BYTES_MAX: usize = 64 * 1024;
/// A successor may be waiting for the removal.
const READ_WITHIN: Duration = Duration::from_secs(2);

impl NodeHistory {
    pub async fn save_log(&self, runtime: &dyn ContainerRuntime, container: &str, task: &Assignment) {
        if self.store.is_none() {
            return;
        }
        let read = tokio::time::timeout(READ_WITHIN, tail(runtime, container)).await;
        let kept = match read {
            Ok(Ok(tail)) => tail,
            Ok(Err(RuntimeError::NotFound { .. })) => return,
            _ => v1::PreviousLog { lines: Some(v1::LogLines::default()), cut: true, ..Default::default() },
        };
        let service = Some((&task.service).into());
        let log = v1::PreviousLog { service, slot: task.slot.0, task: task.task.0, ..kept };
        // All runs of a job share its space.
        let name = task.service.service.to_string();
        let group = format!("{}/{}", task.service.project, name.rsplit_once("-run-").map_or(&*name, |(job, _)| job));
        // The removal does not wait for the disk.
        drop(self.with_store(move |store| {
            store.put_in_group(RecordKind::Logs, proto::peer::now_ms(), log.task, &group, log.encode_to_vec())
        }));
    }

    pub async fn previous_logs(&self, request: v1::GetPreviousLogsRequest) -> v1::GetPreviousLogsResponse {
        let found = self.with_store(move |store| {
            let (mut answer, since) = (v1::GetPreviousLogsResponse::default(), request.since_unix_ms.unwrap_or(0));
            for record in store.since(RecordKind::Logs, since)? {
                answer.offer(&request, v1::PreviousLog::decode(&record?.1[..])?);
            }
            answer.problems.extend(store.loss_since(since));
            Ok(answer)
        });
        found
            .await
            .unwrap_or_else(|problem| v1::GetPreviousLogsResponse { problems: vec![problem], ..Default::default() })
    }
}

/// The last lines, and whether there were more or some are missing.
async fn tail(runtime: &dyn ContainerRuntime, container: &str) -> Result<v1::PreviousLog, RuntimeError> {
    let mut chunks =
        runtime.logs(container, &LogQuery { tail: Some(LINES_MAX as u64 + 1), ..LogQuery::default() }).await?;
    let (mut last, mut bytes, mut cut, mut damaged) = (VecDeque::new(), 0, false, false);
    while let Some(chunk) = chunks.try_next().await? {
        if chunk.damage.is_some() {
            damaged = true;
            continue;
        }
        bytes += chunk.bytes.len();
        last.push_back(chunk);
        while bytes > BYTES_MAX || last.len() > LINES_MAX {
            bytes -= last.pop_front().map_or(0, |chunk| chunk.bytes.len());
            cut = true;
        }
    }
    let (mut lines, mut at_unix_ns) = (v1::LogLines::default(), 0);
    for chunk in last {
        at_unix_ns = chunk.at_unix_ns.unwrap_or(at_unix_ns);
        lines.push(Line { at_unix_ns, stderr: chunk.stderr, bytes: &chunk.bytes });
    }
    Ok(v1::PreviousLog { lines: Some(lines), cut, damaged, ..Default::default() })
}
