//! Runs jobs while this server leads: gives `engine/jobs` the time, and proposes its steps.

use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::engine::{Command, jobs};
use crate::leading;
use crate::raft::{Clock, RaftHandle};

/// Between two looks, however often State changes.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// With many jobs, the pause grows to so many times a look.
const PAUSE_PER_WORK: u32 = 10;

pub async fn run(raft: RaftHandle, clock: Arc<dyn Clock>, stop: CancellationToken) {
    leading::in_each_term(&raft, stop, || lead(&raft, &*clock)).await;
}

async fn lead(raft: &RaftHandle, clock: &dyn Clock) {
    let mut states = raft.state();
    loop {
        let (state, wall, began) = (states.borrow_and_update().clone(), clock.wall(), Instant::now());
        let steps = jobs::steps(&state, raft.now().unwrap_or(state.clock()), wall);
        let next = jobs::next_look_ms(&state, wall).map(|ms| began + Duration::from_millis(ms));
        let pause = (began.elapsed() * PAUSE_PER_WORK).clamp(PAUSE_MIN, PAUSE_MAX);
        drop(state);
        if !steps.is_empty()
            && let Err(status) = leading::commit(raft, Command::StepJobs { steps }).await
        {
            tracing::debug!(cause = status.message(), "cannot save the progress of jobs in the cluster state");
        }
        sleep(pause).await;
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep_until(next.unwrap_or(began)), if next.is_some() => {}
        }
    }
}
