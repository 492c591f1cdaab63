//! The gRPC service `Copies`: checks a request, audits it, and streams the progress of `crate::copies`.

mod backups;
mod detached;
mod images;
mod moves;
mod plans;
mod recover;
mod runs;
mod targets;

use proto::v1;
use proto::v1::copies_server::Copies;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status};

use super::changes::changed;
use super::schedule_views::copy_status;
use super::{Answer, Api, Flow};
use crate::access::{CallContext, admit, admit_change};
use crate::copies::Progress;
use crate::engine::model::copies::CopyChange;
use crate::engine::{Command, SCHEDULES, State};
use crate::explain;

const NODE_AWAITED: std::time::Duration = std::time::Duration::from_secs(4);

type Progressing = Flow<v1::CopyProgress>;

#[tonic::async_trait]
impl Copies for Api {
    type MoveVolumesStream = Progressing;
    type PromoteVolumeStream = Progressing;
    type RecoverVolumeStream = Progressing;
    type PutBackupTargetStream = Progressing;
    type RunBackupStream = Progressing;
    type TestBackupsStream = Progressing;
    type RestoreBackupStream = Progressing;
    type VerifyBackupsStream = Progressing;

    async fn move_volumes(&self, request: Request<v1::MoveVolumesRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        moves::relocate(self, &call, request).await
    }

    async fn promote_volume(&self, request: Request<v1::PromoteVolumeRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        Ok(detached::if_asked(request.detach, moves::promote(self, &call, request).await?))
    }

    async fn recover_volume(&self, request: Request<v1::RecoverVolumeRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        recover::run(self, &call, request).await
    }

    async fn put_backup_target(&self, request: Request<v1::PutBackupTargetRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        targets::put(self, call, request).await
    }

    async fn run_backup(&self, request: Request<v1::RunBackupRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        Ok(detached::if_asked(request.detach, runs::back_up(self, &call, request).await?))
    }

    async fn test_backups(&self, request: Request<v1::TestBackupsRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        runs::test(self, &call, request).await
    }

    async fn restore_backup(&self, request: Request<v1::RestoreBackupRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        backups::restore(self, &call, request).await
    }

    async fn verify_backups(&self, request: Request<v1::VerifyBackupsRequest>) -> Answer<Progressing> {
        let (call, request) = admit_change(request)?;
        backups::verify(self, &call, request).await
    }

    async fn list_backups(&self, request: Request<v1::ListBackupsRequest>) -> Answer<v1::ListBackupsResponse> {
        let (call, request) = admit_change(request)?;
        backups::list(self, &call, request).await.map(Response::new)
    }

    async fn remove_backup_target(
        &self,
        request: Request<v1::RemoveBackupTargetRequest>,
    ) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = Box::new(CopyChange::RemoveTarget { name: format!("{:.80}", request.name) });
        changed(&self.change(&call, request.request, Command::ChangeCopies { change }).await?).map(Response::new)
    }

    async fn adopt_backups(&self, request: Request<v1::AdoptBackupsRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = Box::new(CopyChange::AdoptSnapshots);
        changed(&self.change(&call, request.request, Command::ChangeCopies { change }).await?).map(Response::new)
    }

    async fn get_backup_targets(
        &self,
        request: Request<v1::GetBackupTargetsRequest>,
    ) -> Answer<v1::GetBackupTargetsResponse> {
        admit(request)?;
        self.read_barrier().await?;
        Ok(Response::new(v1::GetBackupTargetsResponse { targets: self.backup_targets(&self.present()) }))
    }
}

impl Api {
    pub(super) fn backup_targets(&self, state: &State) -> Vec<v1::BackupTarget> {
        let views = state.backup_targets().map(|(name, target)| v1::BackupTarget {
            name: name.clone(),
            location: target.location.clone(),
            projects: target.projects.iter().map(ToString::to_string).collect(),
            state_schedule: target.state_schedule.as_ref().map(Into::into),
            state_backup: explain::copies::of_state(name, target, self.clock.wall()).map(copy_status),
        });
        views.collect()
    }

    async fn state_for_copies(&self) -> Result<Arc<State>, Status> {
        self.read_barrier().await?;
        // The first node of a new or restored cluster joins a moment after the command that has set it up.
        let has_node =
            |state: &Arc<State>| state.nodes().any(|node| node.is_up() && !node.info.engine_version.is_empty());
        let _ = tokio::time::timeout(
            NODE_AWAITED,
            self.raft.state().wait_for(|state| state.is_paused() || has_node(state)),
        )
        .await;
        match self.present() {
            state if state.version() < SCHEDULES => Err(Status::unimplemented(
                "some servers are too old for this feature; upgrade those servers with `ctl cluster upgrade`",
            )),
            state if state.is_paused() => Err(Status::failed_precondition(
                "the cluster is paused after a restore; run `ctl cluster adopt` to resume",
            )),
            state => Ok(state),
        }
    }

    async fn audit_copy(
        &self,
        call: &CallContext,
        project: &str,
        object: String,
        detail: String,
    ) -> Result<(), Status> {
        let note = call.note(project, format!("{object:.200}"), format!("{detail:.200}"));
        self.change(call, None, Command::NoteAccess { note }).await.map(drop)
    }

    /// Runs `work` in a task of its own, so that it can unlock volumes after the operator has left.
    fn with_progress<F>(&self, work: impl FnOnce(Api, Progress) -> F) -> Answer<Progressing>
    where
        F: Future<Output = Result<String, Status>> + Send + 'static,
    {
        let (sender, receiver) = mpsc::unbounded_channel();
        let (mut leadership, stop) = (self.raft.leadership(), self.stop.clone());
        let term = leadership.borrow().clone();
        let work = Box::pin(work(self.clone(), Progress(Some(sender.clone()))));
        tokio::spawn(async move {
            let deposed = async { leadership.wait_for(|now| *now != term || now.leading().is_none()).await.is_ok() };
            let ended = tokio::select! {
                ended = work => ended,
                _ = stop.run_until_cancelled(deposed) => Err(Status::unavailable("the cluster's leader changed \
                    during the operation, which may not have finished")),
            };
            let _ = sender.send(ended.map(|message| v1::CopyProgress { message, done: true, ..Default::default() }));
        });
        Ok(Response::new(Box::pin(UnboundedReceiverStream::new(receiver))))
    }
}
