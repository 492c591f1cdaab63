//! The node's side of standby copies, moves and backups: the steps of `mirror.proto`.
//!
//! The leader decides everything, and asks for each step on a stream. The crate `agent_mirror` copies the blocks.
//! Called by `streams`.

mod capture;
mod direct;
pub mod features;
mod follower;
mod freezer;
mod hooks;
mod install;
mod marked_directory;
mod pass_limits;
pub mod restic;
mod restore_test;
mod step;
mod storage;
pub mod swap;
#[cfg(test)]
mod tests;
mod transport;
mod unfinished;
mod volume_marks;
mod wal;
mod writers;

use proto::id::NodeId;
use proto::v1::mirror_action::Step;
use proto::v1::{CaptureStep, MirrorAction, MirrorResult};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::runtime::ContainerRuntime;
pub use follower::FollowerCopy;
pub use freezer::thaw_leftovers;
use pass_limits::PassLimits;
pub(crate) use step::AGENT_TOO_OLD;
pub use step::{CopyError, LeaderStream, StepContext};
use step::{Result, blocking, problem};
use storage::{Mirror, Purpose, Storage, Turns};
pub use unfinished::UnfinishedInstalls;

const RESUME_AGAIN_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Default)]
pub struct Copies {
    turns: Turns,
    limits: PassLimits,
    install_failed: Arc<Notify>,
}

/// Has a directory for each volume, and is deleted when it is dropped.
#[derive(Debug)]
pub struct TemporaryCopy {
    pub dir: PathBuf,
    _mirror: Mirror,
}

impl Copies {
    /// Must be awaited to its end; `context.cancel` ends it early.
    pub async fn perform(
        self,
        context: StepContext,
        action: MirrorAction,
        leader: LeaderStream,
    ) -> Result<MirrorResult> {
        let MirrorAction { mirror: name, owner, step } = action;
        let (node, cancel) = (context.identity.node, &context.cancel);
        let storage = self.storage(&*context.runtime, node).await?;
        let marks = UnfinishedInstalls::of(&context.data_dir);
        let purpose = if matches!(step, Some(Step::Receive(_))) { Purpose::Receive } else { Purpose::Other };
        let claim = || async {
            let mirror = storage.open(&name, purpose, cancel).await?;
            mirror.claim(&owner).await.map(|()| mirror)
        };
        match step.ok_or_else(|| problem(AGENT_TOO_OLD))? {
            Step::Capture(step) => {
                let marks = volume_marks::step_up(&context.runtime, names_in(&step), step.generation).await?;
                Ok(MirrorResult { marks, ..capture::capture(&context, &self.limits, &claim().await?, &step).await? })
            }
            Step::Send(step) => {
                // First, so that no copy is ever ahead of its volumes' marks.
                let wanted = step.capture.clone().unwrap_or_default();
                let marks = volume_marks::raise(&context.runtime, names_in(&wanted), wanted.generation).await?;
                let sent = capture::send(&context, &self.limits, &claim().await?, step, leader).await?;
                Ok(MirrorResult { marks, ..sent })
            }
            Step::Receive(step) => {
                capture::receive(&context, &self.limits, &claim().await?, &step.project, leader).await
            }
            Step::Install(step) => {
                let mirror = storage.open(&name, Purpose::Install, cancel).await?;
                if step.from_volumes {
                    mirror.claim(&owner).await?;
                }
                Box::pin(follower::promote(&*context.runtime, &mirror)).await?;
                let installed = install::install(&context.runtime, &marks, node, &mirror, &step).await;
                let previous = installed.inspect_err(|_| self.install_failed.notify_one())?;
                // A snapshot from before this has other data. The data is in place, so a failure only hides that.
                let names = step.volumes.iter().map(|volume| volume.docker_name.clone()).collect();
                let _ = volume_marks::raise(&context.runtime, names, step.generation).await;
                Ok(MirrorResult { previous, ..MirrorResult::default() })
            }
            Step::Sweep(mut step) => {
                step.keep.extend(marks.list()?.into_iter().map(|mark| mark.mirror));
                blocking(move || storage.sweep(Some(&owner), &step.keep)).await.map(|()| MirrorResult::default())
            }
            Step::Test(step) => {
                Box::pin(restore_test::run(&context, &storage.open(&name, purpose, cancel).await?, &step)).await
            }
            // The leader cannot name the copies that it has forgotten.
            Step::LookUp(step) if step.mirrors.is_empty() && step.volumes.is_empty() => {
                let generations = blocking(move || storage.standby_contents(&owner)).await?;
                Ok(MirrorResult { generations, ..MirrorResult::default() })
            }
            Step::LookUp(step) => {
                let (marks, replaced) = volume_marks::read(&context.runtime, step.volumes).await?;
                let look = move || Ok((storage.generations(step.mirrors.keys()), storage.look_up(step.mirrors)));
                let (generations, complete) = blocking(look).await?;
                Ok(MirrorResult { complete, marks, generations, replaced, ..MirrorResult::default() })
            }
            Step::Restic(step) if wal::needs_database(&step) => {
                Box::pin(wal::perform(&context, &self.limits, &storage, &name, &owner, step, leader)).await
            }
            Step::Restic(step) => {
                Box::pin(restic::perform(&storage, &name, &owner, step, restic::Limits::ON_NODE, leader, cancel)).await
            }
        }
    }

    /// Like `perform`, for a capture that is needed only once.
    pub async fn capture_temporarily(self, context: StepContext, step: CaptureStep) -> Result<TemporaryCopy> {
        let mirror = self.storage(&*context.runtime, context.identity.node).await?.temporary().await?;
        for warning in capture::capture(&context, &self.limits, &mirror, &step).await?.warnings {
            tracing::warn!("{warning}");
        }
        Ok(TemporaryCopy { dir: mirror.whole_copy(step.generation).await?.dir, _mirror: mirror })
    }

    /// Removes the temporary mirrors of earlier agents. If that fails, the leader's next sweep does it.
    pub async fn remove_leftovers(self, runtime: Arc<dyn ContainerRuntime>, node: NodeId) -> Result<()> {
        let storage = self.storage(&*runtime, node).await?;
        blocking(move || storage.sweep(None, &[])).await
    }

    /// Finishes the installs that an earlier agent or a failure of Docker has interrupted. It needs no leader.
    pub async fn resume_installs(self, runtime: Arc<dyn ContainerRuntime>, node: NodeId, marks: UnfinishedInstalls) {
        loop {
            match Box::pin(self.resume_each(&runtime, node, &marks)).await {
                Ok(()) if marks.list().is_ok_and(|left| left.is_empty()) => self.install_failed.notified().await,
                // Their volumes may be removed at any time, also by Docker's commands.
                Ok(()) => tokio::time::sleep(RESUME_AGAIN_AFTER).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot finish an interrupted replacement of volumes; \
                        retrying, and tasks that use those volumes cannot start until then");
                    tokio::time::sleep(RESUME_AGAIN_AFTER).await;
                }
            }
        }
    }

    async fn resume_each(
        &self,
        runtime: &Arc<dyn ContainerRuntime>,
        node: NodeId,
        marks: &UnfinishedInstalls,
    ) -> Result<()> {
        let mut result = Ok(());
        for mark in marks.list()? {
            let storage = self.storage(&**runtime, node).await?;
            let mirror = storage.open(&mark.mirror, Purpose::Other, &CancellationToken::new()).await?;
            result = result.and(install::resume(runtime, marks, node, &mirror, &mark).await);
        }
        result
    }

    async fn storage(&self, runtime: &dyn ContainerRuntime, node: NodeId) -> Result<Storage> {
        let dir = runtime.data_dir().await.filter(|dir| dir.is_absolute() && dir.is_dir());
        let dir =
            dir.ok_or_else(|| problem("cannot find Docker's data directory; check that Docker runs on the node"))?;
        Ok(Storage::new(&dir, node, self.turns.clone()))
    }
}

/// Raises a volume's mark by one.
pub async fn raise_mark(runtime: &Arc<dyn ContainerRuntime>, volume: String) -> Result<()> {
    volume_marks::tick(runtime, vec![volume]).await.map(drop)
}

fn names_in(step: &CaptureStep) -> Vec<String> {
    step.volumes.iter().map(|check| check.name.clone()).collect()
}
