//! The leader's loop for standby copies that a follower keeps in sync. The engine's `copies::sync` decides.
//!
//! Commits wait for some of these steps, so the loop wakes with each change of State, and shares no turn with other copies.

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use proto::compat::causes::PROMOTION_FAILED;
use proto::id::{BlobDigest, NodeId};
use proto::spec::BlobKind;
use proto::v1::CaptureMode;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use zeroize::Zeroizing;

use super::Copier;
use super::progress::Progress;
use crate::engine::Command;
use crate::engine::copies::Group;
use crate::engine::copies::sync::{self, SyncWork};
use crate::engine::model::copies::{CopyKind, CopyPlace};
use crate::engine::model::sync::SyncStep;
use crate::leading;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// In a large cluster, looking takes at most this share of the time.
const PAUSE_PER_WORK: u32 = 20;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(200);
const MARKS_AWAITED: Duration = Duration::from_secs(1);
const PASSWORD_BYTES: usize = 32;

impl Copier {
    pub(super) async fn lead_sync(&self) {
        let (mut states, mut running) = (self.raft.state(), FuturesUnordered::new());
        loop {
            let (state, began) = (states.borrow_and_update().clone(), Instant::now());
            let is_in_use = sync::is_in_use(&state);
            running.extend(sync::due(&state, self.now()).into_iter().filter_map(|work| self.begin_sync(work)));
            drop(state);
            let pause = began.elapsed() * PAUSE_PER_WORK;
            let wait = async {
                sleep(if is_in_use { pause } else { pause.max(LOOK_EVERY) }).await;
                tokio::select! {
                    Ok(()) = states.changed() => {}
                    () = sleep(LOOK_EVERY), if is_in_use => {}
                    else => std::future::pending().await,
                }
            };
            tokio::pin!(wait);
            tokio::select! {
                () = &mut wait => {}
                // The volume's next step may have become due while this one was claimed.
                Some(()) = running.next() => {}
            }
        }
    }

    /// `None` if it is under way. Steps are not held up by a copy or an install, which they may make pointless.
    fn begin_sync(&self, work: SyncWork) -> Option<BoxFuture<'_, ()>> {
        let name = match &work {
            SyncWork::Begin(group) | SyncWork::Step(group, _) => group.mirror_name("step"),
            SyncWork::Copy(group, _) => sync::mirror_name(group),
            SyncWork::Switchover(found) | SyncWork::Install(found) => found.mirror.name.clone(),
        };
        let claim = self.claims.try_claim(&name)?;
        Some(Box::pin(async move {
            if let Err(status) = Box::pin(self.perform_sync(work)).await {
                tracing::info!(cause = status.message(), "a step for a synchronous standby copy failed");
                sleep(PAUSE_AFTER_FAILURE).await;
            }
            drop(claim);
        }))
    }

    async fn perform_sync(&self, work: SyncWork) -> Result<(), Status> {
        match work {
            SyncWork::Begin(group) => {
                let password = self.store_password().await?;
                self.commit(sync::change(&group, SyncStep::Begin { password })).await
            }
            SyncWork::Step(group, step) => {
                if matches!(step, SyncStep::Release { .. }) {
                    // A follower also fails to connect to a primary whose disk has gone back.
                    let (state, unasked) = (self.state(), Default::default());
                    let compared = Box::pin(self.compare_marks(&state, group.volumes(), None, &unasked));
                    // Commits wait meanwhile, and the marks are compared again before a copy overwrites anything.
                    let _ = timeout(MARKS_AWAITED, compared).await;
                }
                self.commit(sync::change(&group, step)).await
            }
            SyncWork::Copy(group, to) => self.seed_follower(&group, to).await,
            SyncWork::Switchover(found) | SyncWork::Install(found) => {
                let Err(status) = self.hand_over(&found, &Progress::default()).await else { return Ok(()) };
                let failure = Status::aborted(format!("{PROMOTION_FAILED}: {}", status.message()));
                self.record(&found.group, CopyKind::Standby, Err(failure)).await.map(drop)
            }
        }
    }

    async fn store_password(&self) -> Result<BlobDigest, Status> {
        let internal = |error: &dyn std::fmt::Display| Status::internal(format!("cannot make a password: {error}"));
        let mut random = Zeroizing::new([0; PASSWORD_BYTES]);
        getrandom::fill(&mut *random).map_err(|error| internal(&error))?;
        let password = Zeroizing::new(proto::digest::sha256_hex(&*random));
        let (state, kind) = (self.state(), BlobKind::Secret);
        let digest = self.sealer.digest(&state, kind, password.as_bytes()).map_err(|error| internal(&error))?;
        let content = self.sealer.seal(state.key_in_use(), kind, &digest, password.as_bytes());
        let content = content.map_err(|error| internal(&error))?;
        leading::commit(&self.raft, Command::PutBlob { digest: digest.clone(), kind, content }).await.map(|()| digest)
    }

    /// The caller has claimed the mirror. The pass ends with its follower.
    async fn seed_follower(&self, group: &Group, to: NodeId) -> Result<(), Status> {
        let (name, volume) = (sync::mirror_name(group), group.first());
        self.await_sessions(&[group.node(), to]).await;
        let is_dismissed = self.until(|state| state.volume(&volume.key).is_none_or(|now| now.sync != volume.sync));
        let sent = tokio::select! {
            sent = Box::pin(self.transfer(group, to, &name, CaptureMode::Paused)) => sent,
            () = is_dismissed => return Ok(()),
        };
        let copied = sent.map(|(mirror, result)| (self.good_copy(CopyPlace::Mirror(mirror), &result), Vec::new()));
        self.record(group, CopyKind::Standby, copied).await.map(drop)
    }
}
