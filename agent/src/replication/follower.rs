//! Keeps a running follower connected to its primary's address, and notices if it can never catch up.

use agent_postgres::settings::{Circumstances, connection, settings};
use agent_postgres::{FollowerReading, FollowerWatch, Lsn, sql};
use proto::assignment::Assignment;
use proto::id::NodeId;
use proto::replication::{SyncDuty, SyncReport, SyncStage};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::duty_of;
use super::server::{AGAIN_AFTER, Server};
use super::settings_dir::{blocking, free_bytes};
use crate::copies::FollowerCopy;

const STARTING_LOOK_EVERY: Duration = Duration::from_millis(500);

pub async fn keep(
    mut server: Server,
    node: NodeId,
    mut tasks: watch::Receiver<Assignment>,
    report: impl Fn(SyncReport),
) {
    let (began, mut watch, mut copy, mut replayed) = (Instant::now(), FollowerWatch::default(), None, None);
    loop {
        let (_, duty) = duty_of(&tasks.borrow_and_update());
        if copy.is_none() {
            copy = Box::pin(FollowerCopy::find(&*server.runtime, node, &duty)).await.ok().map(Arc::new);
        }
        let free_bytes = copy.as_ref().map_or(0, |copy| free_bytes(&copy.dir));
        let wanted = settings(&duty, Circumstances { free_bytes, ..Circumstances::default() });
        let unwritten = server.configure(wanted.clone()).await.err();
        let reading: Option<FollowerReading> = server.read(sql::READ_FOLLOWER, true).await;
        let (stage, problem) = match &reading {
            Some(reading) => {
                if reading.settings != wanted.digest {
                    server.reload().await;
                }
                let has_moved = replayed.replace(reading.replayed) != Some(reading.replayed);
                let primary = match reading.is_current || has_moved {
                    true => None,
                    // A new address must not wait for the old one's timeout.
                    false => {
                        tokio::select! { end = primary_position(&server, &duty) => end, Ok(()) = tasks.changed() => continue }
                    }
                };
                watch.observe(reading, primary, began.elapsed().as_millis() as u64)
            }
            None if is_missing(copy.clone(), duty.clone()).await => {
                (SyncStage::Broken, "the standby copy is no longer on its node".to_owned())
            }
            None => (SyncStage::Pending, server.problem()),
        };
        report(SyncReport { round: duty.round, stage, problem: unwritten.unwrap_or(problem), ..SyncReport::default() });
        tokio::select! {
            Ok(()) = tasks.changed() => {}
            () = sleep(if reading.is_some() { AGAIN_AFTER } else { STARTING_LOOK_EVERY }) => {}
        }
    }
}

async fn is_missing(copy: Option<Arc<FollowerCopy>>, duty: SyncDuty) -> bool {
    blocking(move || Ok(copy.is_some_and(|copy| copy.is_missing(&duty)))).await.unwrap_or(false)
}

/// Asks as the follower would. The connection has another name, so that the primary does not take it for the follower.
fn primary_position(server: &Server, duty: &SyncDuty) -> impl Future<Output = Option<Lsn>> + use<> {
    let target = |address| format!("{} application_name=wherry replication=true", connection(duty, address));
    let asked =
        duty.primary.map(|address| server.run(&["psql", "-XAtw", "-c", "IDENTIFY_SYSTEM", "-d", &target(address)]));
    async { asked?.await?.split('|').nth(2)?.parse().ok() }
}
