//! The leader's loop: starts the work that is due, asks nodes for their standby copies, and has them delete the mirrors
//! that nothing needs.

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use proto::compat::causes::PROMOTION_FAILED;
use proto::id::NodeId;
use proto::node::FEATURE_COPIES;
use proto::v1;
use proto::v1::mirror_action::Step;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::claims::{Claim, Claims};
use super::progress::Progress;
use super::{Copier, NO_MIRROR};
use crate::engine::State;
use crate::engine::copies::{self, Group, Work, restore_test, reverted, standby};
use crate::engine::model::copies::{CopyChange, CopyKind};
use crate::leading;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// In a large cluster, looking takes at most this share of the time.
const PAUSE_PER_WORK: u32 = 20;
/// Copies of one kind that one project has under way on one node. No project waits for another's slow hook.
const AT_ONCE: usize = 4;
/// Agents need a moment to find a new leader, and a copy that is asked for before then would count as failed.
const SESSIONS_AWAITED: Duration = Duration::from_secs(3);
/// How often nodes are asked whether they still have their standby copies, and for the marks of their volumes.
const LOOK_UP_EVERY: Duration = Duration::from_secs(15);
/// Nodes reconnect one by one after the servers went back, and an admin may be about to adopt them.
const COMPARE_EVERY_WHILE_PAUSED: Duration = Duration::from_secs(3);
const SWEEP_AGAIN_AFTER: Duration = Duration::from_secs(60);

impl Copier {
    pub async fn run(self, stop: CancellationToken) {
        leading::in_each_term(&self.raft, stop, || async { _ = tokio::join!(self.lead(), Box::pin(self.lead_sync())) })
            .await;
    }

    async fn lead(&self) {
        sleep(SESSIONS_AWAITED).await;
        self.expect_leftovers(&self.state());
        let (mut states, mut running) = (self.raft.state(), FuturesUnordered::new());
        let (mut next_look_up, mut next_comparison) = (Instant::now(), Instant::now());
        loop {
            let (state, began) = (states.borrow_and_update().clone(), Instant::now());
            running.extend(
                copies::due(&state, self.now(), self.clock.wall()).into_iter().filter_map(|work| self.begin(work)),
            );
            running.extend(self.sweeps(&state));
            if began >= next_look_up && !state.is_on_hold() {
                running.extend(self.look_ups(&state));
                running.extend(self.comparisons(&state));
                next_look_up = began + LOOK_UP_EVERY;
            } else if began >= next_comparison && state.has_gone_back() {
                self.expect_leftovers(&state);
                running.extend(self.comparisons(&state));
                running.extend(self.searches(&state));
                (next_look_up, next_comparison) = (began, began + COMPARE_EVERY_WHILE_PAUSED);
            }
            let is_idle = !copies::is_in_use(&state) && self.claims.mirrors().is_empty();
            drop(state);
            let pause = sleep(LOOK_EVERY.max(began.elapsed() * PAUSE_PER_WORK));
            let wait = async {
                pause.await;
                tokio::select! {
                    _ = states.changed(), if is_idle => {}
                    () = self.claims.written.notified(), if is_idle => {}
                    else => {}
                }
            };
            let work = async {
                while running.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = wait => {}
                () = work => {}
            }
        }
    }

    /// An earlier leader may have died in the middle of a move or a restore, or have made copies in a lost history.
    fn expect_leftovers(&self, state: &State) {
        let may_have_any = copies::is_in_use(state) || state.recovery().is_some_and(|it| it.has_witnesses());
        for node in state.nodes().filter(|node| may_have_any && node.info.features.contains(FEATURE_COPIES)) {
            self.claims.note(node.info.id, ["unknown".to_owned()]);
        }
    }

    /// `None` if it is under way, or has to wait for its turn.
    fn begin(&self, work: Work) -> Option<BoxFuture<'_, ()>> {
        let claims = match &work {
            Work::Standby(group, _) => self.turn(group, CopyKind::Standby)?,
            Work::Backup(group, _) => self.turn(group, CopyKind::Backup)?,
            Work::TestRestore(group, _) => vec![self.claims.try_claim(&restore_test::turn_of(group.project()))?],
            Work::Promote(promotion) => vec![self.claims.try_claim(&promotion.group.mirror_name("promote"))?],
            Work::DropStandby(group) => vec![self.claims.try_claim(&group.mirror_name("drop"))?],
            Work::Wal(group, what) => vec![self.claims.try_claim(&super::wal::turn_of(group, *what))?],
            Work::SaveState(target) => vec![self.claims.try_claim(&format!("state-{target}"))?],
        };
        Some(Box::pin(async move {
            if let Err(status) = Box::pin(self.perform(work)).await {
                tracing::info!(cause = status.message(), "a backup or standby operation failed");
            }
            drop(claims);
        }))
    }

    fn turn(&self, group: &Group, kind: CopyKind) -> Option<Vec<Claim>> {
        let permit = |number| {
            self.claims.try_claim(&format!("permit-{}-{}-{}-{number}", kind.as_str(), group.node(), group.project()))
        };
        Some(vec![self.claims.try_claim(&group.mirror_name(kind.as_str()))?, (0..AT_ONCE).find_map(permit)?])
    }

    async fn perform(&self, work: Work) -> Result<(), Status> {
        match work {
            Work::Standby(group, to) => self.renew_standby(&group, to).await.map(drop),
            Work::Backup(group, policy) => self.back_up(&group, &policy, &Progress::default()).await.map(drop),
            Work::TestRestore(group, target) => {
                self.test_restore(&group, &target, &Progress::default()).await.map(drop)
            }
            Work::Wal(group, what) => self.work_on_wal(&group, what).await,
            Work::SaveState(target) => self.save_state(&target, &Progress::default()).await.map(drop),
            Work::DropStandby(group) => self.commit(CopyChange::DropStandby { set: group.set() }).await,
            Work::Promote(found) => {
                let Err(status) = self.promote(&found, &Progress::default()).await else { return Ok(()) };
                let failure = Status::aborted(format!("{PROMOTION_FAILED}: {}", status.message()));
                self.record(&found.group, CopyKind::Standby, Err(failure)).await.map(drop)
            }
        }
    }

    fn look_ups(&self, state: &Arc<State>) -> Vec<BoxFuture<'_, ()>> {
        let mut look_ups: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (node, mirrors) in standby::questions(state) {
            let Some(claim) = self.claims.try_claim(&format!("look-up-{node}")) else { continue };
            let asked = Arc::clone(state);
            look_ups.push(Box::pin(async move {
                match self.ask(node, NO_MIRROR, Step::LookUp(v1::LookUpStep { mirrors, volumes: Vec::new() })).await {
                    Ok(answer) => {
                        for change in standby::after_answer(&asked, node, &answer.complete) {
                            // The next answer brings it again.
                            let _ = self.commit(change).await;
                        }
                    }
                    Err(status) => {
                        tracing::debug!(cause = status.message(), "cannot ask a node for its standby copies")
                    }
                }
                drop(claim);
            }));
        }
        look_ups
    }

    fn comparisons(&self, state: &Arc<State>) -> Vec<BoxFuture<'_, ()>> {
        let mut comparisons: Vec<BoxFuture<'_, ()>> = Vec::new();
        for volumes in reverted::questions(state) {
            let Some(claim) = self.claims.try_claim(&format!("compare-{}", volumes[0].key.node)) else { continue };
            let asked = Arc::clone(state);
            comparisons.push(Box::pin(async move {
                if let Err(status) = self.compare(&asked, &volumes, None).await {
                    tracing::debug!(cause = status.message(), "cannot ask a node whether its volumes were reverted");
                }
                drop(claim);
            }));
        }
        comparisons
    }

    fn searches(&self, state: &State) -> Vec<BoxFuture<'_, ()>> {
        let mut searches: Vec<BoxFuture<'_, ()>> = Vec::new();
        for node in state.nodes().map(|node| node.info.id) {
            let Some(claim) = self.claims.try_claim(&format!("search-{node}")) else { continue };
            searches.push(Box::pin(async move {
                if let Err(status) = self.compare_forgotten(node).await {
                    tracing::debug!(cause = status.message(), "cannot ask a node for its standby copies");
                }
                drop(claim);
            }));
        }
        searches
    }

    fn sweeps(&self, state: &State) -> Vec<BoxFuture<'_, ()>> {
        let (mut kept, claimed) = (copies::mirrors_kept(state), self.claims.claimed());
        kept.iter().for_each(|(node, names)| self.claims.note(*node, names.iter().cloned()));
        let mut sweeps: Vec<BoxFuture<'_, ()>> = Vec::new();
        for (node, names) in self.claims.mirrors() {
            let has_surplus = names.difference(kept.entry(node).or_default()).any(|name| !claimed.contains(name));
            if state.node(node).is_none() {
                self.claims.swept(node, &BTreeSet::new());
            } else if has_surplus
                && state.is_node_up(node)
                && !state.is_on_hold()
                && let Some(claim) = self.claims.try_claim(&format!("sweeper-{node}"))
            {
                sweeps.push(Box::pin(async move {
                    if let Err(status) = self.sweep(node).await {
                        tracing::info!(cause = status.message(), "cannot delete unused volume copies");
                        sleep(SWEEP_AGAIN_AFTER).await;
                    }
                    drop(claim);
                }));
            }
        }
        sweeps
    }

    /// A mirror is claimed until State has it, so the claims must be read first.
    async fn sweep(&self, node: NodeId) -> Result<(), Status> {
        // A copy that State stops recording meanwhile has not been looked at.
        let recorded = copies::mirrors_kept(&self.state()).remove(&node).unwrap_or_default();
        Box::pin(self.keep_forgotten(node)).await?;
        let _writers_wait = self.claims.claim(&Claims::sweep_of(node)).await;
        let mut keep = self.claims.claimed();
        self.raft.read_barrier().await.map_err(|error| Status::aborted(error.to_string()))?;
        let state = self.state();
        if state.is_on_hold() || !state.is_node_up(node) {
            return Ok(());
        }
        keep.extend(recorded.into_iter().chain(copies::mirrors_kept(&state).remove(&node).unwrap_or_default()));
        let step = v1::SweepStep { keep: keep.iter().cloned().collect() };
        self.ask(node, NO_MIRROR, Step::Sweep(step)).await?;
        self.claims.swept(node, &keep);
        Ok(())
    }
}
