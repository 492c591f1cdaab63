//! Makes a mirror the content of volumes: stops their tasks, installs it, and records where they are now.

use proto::compat::causes::is_partly_installed;
use proto::id::NodeId;
use proto::revision::Uid;
use proto::v1::mirror_action::Step;
use proto::v1::{self, CaptureMode};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::progress::Progress;
use super::{Copier, volume_labels};
use crate::engine::copies::promotion::Promotion;
use crate::engine::copies::{Group, sync};
use crate::engine::model::Volume;
use crate::engine::model::copies::{CopyChange, CopyKind, Mirror, SwitchCause};
use crate::engine::model::sync::{SyncPhase, SyncStep};
use crate::engine::{CONTENTS, State};

/// A node needs a moment to find a new leader.
const SESSION_AWAITED: Duration = Duration::from_secs(3);
const PROLONG_EVERY: Duration = Duration::from_secs(2);
/// How long an operator waits for an agent that has died in an install. Later it finishes that by itself.
const INSTALL_REPEATED_FOR: Duration = Duration::from_secs(120);
/// A task is not placed on a volume that its node has not reported.
const REPORT_AWAITED: Duration = Duration::from_secs(5);

/// The volumes to fill, by where the node has their new content.
pub(super) enum Content {
    InMirror(Vec<v1::TargetVolume>),
    /// Empty if the content is in place already, as that of an abandoned copy is.
    SetAside(Vec<v1::TargetVolume>),
}

impl Copier {
    /// `get_images` runs first, so that the last copy does not grow meanwhile.
    pub(crate) async fn move_volumes(
        &self,
        group: &Group,
        to: NodeId,
        progress: &Progress,
        get_images: impl Future<Output = Result<(), Status>>,
    ) -> Result<(), Status> {
        let (standby, own) = (group.mirror_name(CopyKind::Standby.as_str()), group.mirror_name("move"));
        let busy = || {
            Status::failed_precondition(format!(
                "{} is already being moved; wait for the move to finish",
                group.title()
            ))
        };
        let _own = self.claims.try_claim(&own).ok_or_else(busy)?;
        progress.cancellable(get_images).await?;
        if let Some(found) = sync::lossless(&self.state(), group).filter(|found| found.mirror.node == to) {
            let _claim = self.claims.try_claim(&found.mirror.name).ok_or_else(busy)?;
            progress.say(format!("switching {} over to its follower", group.title()));
            return Box::pin(self.hand_over(&found, progress)).await;
        }
        progress.say(format!("copying {} to {} while its services run", group.title(), self.state().node_name(to)));
        let has_standby =
            group.first().standby.mirror().is_some_and(|mirror| mirror.node == to && mirror.name == standby);
        let ahead = async {
            if has_standby {
                // A standby copy must stay consistent. If this pass fails, the last one only has more to do.
                let claim = self.claims.claim(&standby).await;
                let _ = self.renew_standby(group, to).await;
                return Ok((&standby, Some(claim)));
            }
            let (_, result) = self.transfer(group, to, &own, CaptureMode::Rough).await?;
            if result.relayed {
                progress.say(
                    "the nodes cannot connect to each other, so the data passes through the leader \
                        instead, which may be slower"
                        .to_owned(),
                );
            }
            Ok((&own, None))
        };
        let (name, _standby) = progress.cancellable(ahead).await?;
        let state = self.state();
        let now = group.in_state(&state);
        let now = now.ok_or_else(|| {
            Status::failed_precondition(
                "the move was cancelled, because one of the volumes to move was removed in the meantime",
            )
        })?;
        now.check_move(&state, to).map_err(Status::failed_precondition)?;
        let last = Box::pin(async { Ok(self.transfer(group, to, name, CaptureMode::Idle).await?.0) });
        self.switch(group, same_names(&state, group), SwitchCause::Move, progress, last).await
    }

    pub(crate) async fn promote(
        &self,
        Promotion { group, mirror }: &Promotion,
        progress: &Progress,
    ) -> Result<(), Status> {
        let _claim = self.claims.claim(&mirror.name).await;
        let state = self.state();
        let is_lost = |volume: &&std::sync::Arc<Volume>| volume.is_live() && state.is_volume_lost(volume);
        if !state.volumes_of_set(&group.set()).is_some_and(|volumes| volumes.iter().any(is_lost)) {
            return Err(Status::failed_precondition(format!(
                "the standby copy of {} was not promoted: the original is available again, or was moved or removed",
                group.title()
            )));
        }
        if let Some(found) = sync::lossless(&state, group) {
            return Box::pin(self.hand_over(&found, progress)).await;
        }
        self.switch(group, same_names(&state, group), SwitchCause::Promotion, progress, async { Ok(mirror.clone()) })
            .await
    }

    /// Makes the follower's copy the volume, without losing a commit. The caller has claimed the mirror.
    pub(super) async fn hand_over(&self, found: &Promotion, progress: &Progress) -> Result<(), Status> {
        let Promotion { group, mirror } = found;
        self.await_sessions(&[mirror.node]).await;
        let promoted = Box::pin(async {
            let now = group.in_state(&self.state());
            let now = now.filter(|now| now.first().standby.mirror() == Some(mirror));
            let now = now.ok_or_else(|| Status::failed_precondition("the follower was given up meanwhile"))?;
            if now.first().sync_phase() != SyncPhase::Promoting {
                self.commit(sync::change(&now, SyncStep::Promote)).await?;
            }
            Ok(mirror.clone())
        });
        self.switch(group, same_names(&self.state(), group), SwitchCause::Move, progress, promoted).await
    }

    pub(super) async fn await_sessions(&self, nodes: &[NodeId]) {
        let connected = async {
            while !nodes.iter().all(|node| self.switchboard.has_session(*node)) {
                sleep(SESSION_AWAITED / 100).await;
            }
        };
        // Without a session, the next step fails and says so.
        let _ = tokio::time::timeout(SESSION_AWAITED, connected).await;
    }

    /// `last_step` runs once the tasks have stopped, and returns the mirror. After a failure they start again.
    pub(super) async fn switch(
        &self,
        group: &Group,
        content: Content,
        cause: SwitchCause,
        progress: &Progress,
        last_step: impl Future<Output = Result<Mirror, Status>>,
    ) -> Result<(), Status> {
        self.commit(CopyChange::Lock { set: group.set(), prolong: false }).await?;
        progress.say("stopping the tasks that use the volume; they will be restarted afterwards".to_owned());
        let stopped = async {
            self.until(|state| group.volumes().iter().all(|volume| state.is_volume_at_rest(volume))).await;
            last_step.await
        };
        let installed = Box::pin(async {
            let mirror = progress.cancellable(stopped).await?;
            if group.first().standby.mirror().is_some_and(|standby| standby.is_at(&mirror)) {
                self.commit(CopyChange::UseUpStandby { set: group.set() }).await?;
            }
            if matches!(cause, SwitchCause::Restore | SwitchCause::Import) && mirror.node == group.node() {
                self.announce_replacement(group, cause == SwitchCause::Restore).await?;
            }
            self.install(&mirror, content, progress).await.map(|previous| (mirror, previous))
        });
        let installed = tokio::select! {
            // Somebody else may have the lock by now.
            lost = self.prolong(group) => return Err(lost),
            installed = installed => installed,
        };
        let switched = match installed {
            Ok((to, previous)) => self.commit(CopyChange::Switch { set: group.set(), to, cause, previous }).await,
            Err(status) => Err(status),
        };
        if switched.is_err() {
            // If this fails too, the lock ends by itself.
            let _ = self.commit(CopyChange::Unlock { set: group.set() }).await;
        }
        switched
    }

    /// Must precede every write that replaces the content of volumes where they are.
    pub(crate) async fn announce_replacement(&self, group: &Group, is_from_backups: bool) -> Result<(), Status> {
        if self.state().version() < CONTENTS {
            return Ok(());
        }
        self.commit(CopyChange::Replace { set: group.set(), is_from_backups }).await
    }

    /// Takes back `announce_replacement` of one volume. If that fails, the volume only gets new copies.
    pub(crate) async fn withdraw_replacement(&self, earlier: &Volume, announced: Uid) {
        if announced != earlier.content {
            let _ = self.commit(CopyChange::KeepContent { set: Group::of_one(earlier).set(), announced }).await;
        }
    }

    async fn prolong(&self, group: &Group) -> Status {
        loop {
            sleep(PROLONG_EVERY).await;
            if let Err(status) = self.commit(CopyChange::Lock { set: group.set(), prolong: true }).await {
                return status;
            }
        }
    }

    /// Returns the volumes that keep previous content.
    pub(super) async fn install(
        &self,
        mirror: &Mirror,
        content: Content,
        progress: &Progress,
    ) -> Result<Vec<String>, Status> {
        let (volumes, from_volumes) = match content {
            Content::SetAside(volumes) if volumes.is_empty() => return Ok(Vec::new()),
            Content::SetAside(volumes) => (volumes, true),
            Content::InMirror(volumes) => (volumes, false),
        };
        let (step, began) =
            (v1::InstallStep { volumes, generation: mirror.generation.0, from_volumes }, Instant::now());
        // Only volumes that are in use where they are replaced can be left half replaced.
        let is_in_use = |target: &v1::TargetVolume| {
            self.state().records_of(&target.docker_name).any(|v| v.key.node == mirror.node && v.is_live())
        };
        let is_unfinished = |status: &Status| status.code() == Code::Aborted || is_partly_installed(status.message());
        let result = loop {
            match self.ask(mirror.node, &mirror.name, Step::Install(step.clone())).await {
                Err(status) if is_unfinished(&status) && step.volumes.iter().any(is_in_use) => {
                    if began.elapsed() > INSTALL_REPEATED_FOR {
                        return Err(outcome_unknown(&status, from_volumes));
                    }
                    sleep(PROLONG_EVERY).await;
                }
                Err(status) if is_unfinished(&status) => return Err(outcome_unknown(&status, from_volumes)),
                other => break other?,
            }
        };
        progress.kept(result.previous.clone());
        let is_reported =
            |state: &State| step.volumes.iter().all(|v| state.found(mirror.node, &v.docker_name).is_some());
        let _ = tokio::time::timeout(REPORT_AWAITED, self.until(is_reported)).await;
        Ok(result.previous)
    }
}

fn outcome_unknown(cause: &Status, is_recovery: bool) -> Status {
    let next = match is_recovery {
        true => "When the node is back, `ctl volume list` shows whether the data is still set aside",
        false => "Run the command again to make sure that they get the new data",
    };
    Status::aborted(format!(
        "{}; the result is unknown. The services will start with either all of the new data or all of the old \
         data, never a mix. {next}",
        cause.message()
    ))
}

fn same_names(state: &State, group: &Group) -> Content {
    let target = |volume: &Volume| v1::TargetVolume {
        from: volume.docker_name.clone(),
        docker_name: volume.docker_name.clone(),
        labels: volume_labels(state, group.project(), &volume.key.name),
    };
    Content::InMirror(group.volumes().iter().map(target).collect())
}
