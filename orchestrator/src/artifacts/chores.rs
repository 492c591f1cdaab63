//! The leader's background work on artifacts: imports pinned images, restores lost copies, forgets what nothing uses.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::Artifacts;
use crate::engine::artifacts::{Chore, UNUSED_KEPT_MS, chores};
use crate::engine::model::{ArtifactChange, ArtifactKey};

/// Minimum interval between scans of State.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Each one saves or copies an image, on nodes that also serve users.
const AT_ONCE: usize = 2;
/// The delay after a failure doubles from the first to the last.
const RETRY: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(1_800)];

/// When to do a chore. Only this leader knows it, so a new leader waits the whole time again before it forgets anything.
#[derive(Debug)]
struct Schedule {
    chore: Chore,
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
        follow(&mut schedules, if leads { chores(&state) } else { BTreeMap::new() });
        drop(state);
        let is_due = |schedule: &Schedule| schedule.at.is_some_and(|at| at <= Instant::now());
        for (key, schedule) in
            schedules.iter_mut().filter(|(_, s)| is_due(s)).take(AT_ONCE.saturating_sub(running.len()))
        {
            schedule.at = None;
            let (key, chore) = (key.clone(), schedule.chore.clone());
            running.push(Box::pin(async move { (perform(artifacts, &key, chore).await, key) }));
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
                    tracing::info!(project = %key.project, id = key.id, cause = status.message(), "an artifact lacks copies");
                }
                schedule.at = Some(Instant::now() + schedule.retry);
                schedule.retry = (schedule.retry * 2).min(RETRY[1]);
            }
        }
    }
}

fn follow(schedules: &mut BTreeMap<ArtifactKey, Schedule>, chores: BTreeMap<ArtifactKey, Chore>) {
    schedules.retain(|key, schedule| schedule.at.is_none() || chores.get(key) == Some(&schedule.chore));
    for (key, chore) in chores {
        let delay = Duration::from_millis(if matches!(chore, Chore::Forget(_)) { UNUSED_KEPT_MS } else { 0 });
        schedules.entry(key).or_insert(Schedule { chore, at: Some(Instant::now() + delay), retry: RETRY[0] });
    }
}

async fn perform(artifacts: &Artifacts, key: &ArtifactKey, chore: Chore) -> Result<(), Status> {
    match chore {
        Chore::Import(name) => artifacts.find(key, &name).await.map(drop),
        Chore::Copy => artifacts.replicate(key).await,
        Chore::Forget(modified) => {
            artifacts.record(&key.project, ArtifactChange::Forget { id: key.id.clone(), modified }).await
        }
    }
}
