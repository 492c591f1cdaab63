//! Watches the wall clocks while this server leads, and proposes what `engine/clock_watch` finds.

use proto::id::NodeId;
use proto::revision::{Time, Wall};
use proto::sync::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

use crate::engine::clock_watch::ClockWatch;
use crate::leading;
use crate::raft::{Clock, RaftHandle};

const LOOK_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub struct ClockControl {
    raft: RaftHandle,
    clock: Arc<dyn Clock>,
    watch: Arc<Mutex<ClockWatch>>,
}

impl ClockControl {
    pub fn new(raft: RaftHandle, clock: Arc<dyn Clock>) -> ClockControl {
        ClockControl { raft, clock, watch: Arc::default() }
    }

    /// For each heartbeat. An older agent does not tell its time.
    pub fn hear(&self, node: NodeId, at_unix_ms: u64) {
        if let Some(now) = self.raft.now().filter(|_| at_unix_ms != 0) {
            self.watch.lock().hear(node, Wall(at_unix_ms), now, self.clock.wall());
        }
    }

    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || self.lead()).await;
    }

    async fn lead(&self) {
        *self.watch.lock() = ClockWatch::default();
        loop {
            let state = self.raft.state().borrow().clone();
            let now = self.raft.now().unwrap_or(state.clock());
            let due = self.watch.lock().look(&state, now, uptime().unwrap_or(now), self.clock.wall());
            drop(state);
            if let Some(command) = due {
                match leading::commit(&self.raft, command).await {
                    Ok(()) => self.watch.lock().confirm(),
                    Err(status) => tracing::debug!(cause = status.message(), "cannot record the state of the clocks"),
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

/// Unlike the monotonic clock, it includes the time that the host was suspended.
fn uptime() -> Option<Time> {
    let text = std::fs::read_to_string("/proc/uptime").ok()?;
    Some(Time(text.split('.').next()?.parse::<u64>().ok()?.saturating_mul(1_000)))
}
