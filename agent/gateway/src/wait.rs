//! Counts the requests that a task keeps waiting for its response's head, so that the leader can find a site that hangs.
//!
//! The time in which a service wakes, or in which the client still sends its body, is no part of the wait.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use proto_route::traffic::ClientSet;
use tokio::time::Instant;

use crate::paths::{FoldedPath, PathCounters};
use crate::request_body::Upload;

/// A client that leaves sooner has changed its mind. It is a little less than the usual timeout of 3 s.
const ABANDONED_AFTER: Duration = Duration::from_millis(2_500);
/// A request has stalled after this even if its client stays, since the gateway itself waits for minutes.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// If it is dropped before `end`, the client has left.
#[derive(Debug, Default)]
pub struct Wait<'a> {
    /// `None` if the request is not counted by path.
    place: Option<(&'a PathCounters, &'a FoldedPath)>,
    client: ClientSet,
    upload: Option<Arc<Upload>>,
    /// When a task was first chosen or the upload last moved, and the upload's bytes then.
    since: Option<(Instant, u64)>,
    has_stalled: bool,
}

impl<'a> Wait<'a> {
    pub fn new(
        place: Option<(&'a PathCounters, &'a FoldedPath)>,
        client: ClientSet,
        upload: Option<Arc<Upload>>,
    ) -> Wait<'a> {
        Wait { place, client, upload, since: None, has_stalled: false }
    }

    /// A task has been chosen.
    pub fn begin(&mut self) {
        self.since.get_or_insert_with(|| (Instant::now(), 0));
    }

    /// To be called about once a second.
    pub fn tick(&mut self) {
        self.count(STALLED_AFTER);
    }

    /// The request gets a response, from the task or from the gateway.
    pub fn end(&mut self) {
        self.since = None;
    }

    fn count(&mut self, stalled_after: Duration) {
        let (Some((paths, path)), Some((since, bytes))) = (self.place, &mut self.since) else { return };
        if let Some(upload) = &self.upload {
            let sent = upload.bytes.load(Relaxed);
            if std::mem::replace(bytes, sent) != sent || upload.waits_for_client.load(Relaxed) {
                *since = Instant::now();
            }
        }
        let waited = since.elapsed();
        if waited >= ABANDONED_AFTER {
            let stalls = waited >= stalled_after && !std::mem::replace(&mut self.has_stalled, true);
            paths.count_waiting(path, self.client, stalls);
        }
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.count(ABANDONED_AFTER);
    }
}
