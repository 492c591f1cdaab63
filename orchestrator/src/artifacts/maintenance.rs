//! The leader's background work on artifacts: imports pinned images, restores lost copies, forgets what nothing uses.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::Artifacts;
use crate::engine::model::{ArtifactChange, ArtifactKey};
use crate::engine::shipping::artifacts::{Maintenance, UNUSED_KEPT_MS, pending_maintenance};

/// Minimum interval between scans of State.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Each one saves or copies an image, on nodes that also serve users.
const AT_ONCE: usize = 2;
/// The delay after a failure doubles from the first to the last.
const RETRY: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(1_800)];

/// When to act on an artifact. Only this leader knows it, so a new leader waits the whole time again before it forgets anything.
#[derive(Debug)]
struct Schedule {
    action: Maintenance,
    /// `None` while it is being done.
    at: Option<Instant>,
    retry: Duration,
}

pub async fn run(artifacts: Artifacts, stop: CancellationToken) {
    stop.run_until_cancelled(keep_doing(&artifacts)).await;
}

async fn keep_doing(artifacts: &Artifacts) {
    let mut states = artifacts.raft.state();
    let (mut schedules, mut running) = (BTreeMap::<ArtifactKey, Schedule>::new(), FuturesUnordered::new());
    loop {
        let (state, leads) =
            (states.borrow_and_update().clone(), artifacts.raft.leadership().borrow().leading().is_some());
        follow(&mut schedules, if leads { pending_maintenance(&state) } else { BTreeMap::new() });
        drop(state);
        let is_due = |schedule: &Schedule| schedule.at.is_some_and(|at| at <= Instant::now());
        for (key, schedule) in
            schedules.iter_mut().filter(|(_, s)| is_due(s)).take(AT_ONCE.saturating_sub(running.len()))
        {
            schedule.at = None;
            let (key, action) = (key.clone(), schedule.action.clone());
            running.push(Box::pin(async move { (perform(artifacts, &key, action).await, key) }));
        }
        let next = schedules.values().filter_map(|schedule| schedule.at).min().filter(|_| running.len() < AT_ONCE);
        let changed = async {
            tokio::time::sleep(LOOK_EVERY).await;
            states.changed().await
        };
        tokio::select! {
            changed = changed => if changed.is_err() { return },
            () = tokio::time::sleep_until(next.unwrap_or_else(Instant::now)), if next.is_some() => {}
            Some((result, key)) = running.next() => if let Some(schedule) = schedules.get_mut(&key) {
                if let Err(status) = result {
                    tracing::info!(
                        project = %key.project, id = key.id, cause = status.message(),
                        "cannot copy a project's image or files to more nodes; will try again. If the nodes that had \
                         a copy are gone for good, run `ctl apply` to send it again"
                    );
                }
                schedule.at = Some(Instant::now() + schedule.retry);
                schedule.retry = (schedule.retry * 2).min(RETRY[1]);
            }
        }
    }
}

fn follow(schedules: &mut BTreeMap<ArtifactKey, Schedule>, pending: BTreeMap<ArtifactKey, Maintenance>) {
    schedules.retain(|key, schedule| schedule.at.is_none() || pending.get(key) == Some(&schedule.action));
    for (key, action) in pending {
        let delay = Duration::from_millis(if matches!(action, Maintenance::Forget(_)) { UNUSED_KEPT_MS } else { 0 });
        schedules.entry(key).or_insert(Schedule { action, at: Some(Instant::now() + delay), retry: RETRY[0] });
    }
}

async fn perform(artifacts: &Artifacts, key: &ArtifactKey, action: Maintenance) -> Result<(), Status> {
    match action {
        Maintenance::Import(name) => artifacts.find(key, &name).await.map(drop),
        Maintenance::Copy => artifacts.replicate(key).await,
        Maintenance::Measure => artifacts.measure(key).await,
        Maintenance::Forget(modified) => {
            artifacts.record(&key.project, ArtifactChange::Forget { id: key.id.clone(), modified }).await
        }
    }
}
