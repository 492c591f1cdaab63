//! The calls of the gRPC service `Copies`. Those that stream progress have no deadline, and are not repeated here.

use std::time::Duration;

use proto::v1;
use proto::v1::copies_client::CopiesClient;
use tonic::{Code, Response, Status};

use super::transport::{Channel, server_gone};
use super::{CallError, Client};

/// Longer than the server waits for a repository, so that its message arrives.
const LIST_DEADLINE: Duration = Duration::from_secs(90);

/// A call that streams its progress.
#[derive(Debug, Clone, PartialEq)]
pub enum CopyCall {
    Move(v1::MoveVolumesRequest),
    Promote(v1::PromoteVolumeRequest),
    PutTarget(v1::PutBackupTargetRequest),
    Backup(v1::RunBackupRequest),
    Test(v1::TestBackupsRequest),
    Restore(v1::RestoreBackupRequest),
    Verify(v1::VerifyBackupsRequest),
}

#[derive(Debug)]
pub enum CopyEnd {
    /// With the result, in a sentence.
    Done(String),
    /// A server or an agent is too old, and nothing was done. With what the server said, if anything.
    Unsupported(String),
}

impl CopyCall {
    pub fn what(&self) -> &'static str {
        match self {
            CopyCall::Move(_) => "the move",
            CopyCall::Promote(_) => "the promotion",
            CopyCall::PutTarget(_) => "adding the target",
            CopyCall::Backup(_) => "the backup",
            CopyCall::Test(_) => "the restore test",
            CopyCall::Restore(_) => "the restore",
            CopyCall::Verify(_) => "the verification",
        }
    }
}

impl Client {
    /// Passes every message to `each`. Dropping the future cancels the work.
    pub async fn copy(&self, call: CopyCall, each: impl FnMut(&v1::CopyProgress)) -> Result<CopyEnd, CallError> {
        let (what, (_, servers)) = (call.what(), self.transport.turn());
        if servers > 1 {
            // This call cannot be repeated, so a read first fails over to a server that reaches the leader.
            self.version().await?;
        }
        match Box::pin(self.until_done(call, each)).await.map_err(server_gone) {
            Ok(result) => Ok(CopyEnd::Done(result)),
            Err(status) if status.code() == Code::Unimplemented => {
                Ok(CopyEnd::Unsupported(status.message().to_owned()))
            }
            Err(status) => Err(self.call_error(what, self.change_deadline, true, &status)),
        }
    }

    async fn until_done(&self, call: CopyCall, mut each: impl FnMut(&v1::CopyProgress)) -> Result<String, Status> {
        let mut copies = self.copies();
        let answer = match call {
            CopyCall::Move(request) => copies.move_volumes(request).await,
            CopyCall::Promote(request) => copies.promote_volume(request).await,
            CopyCall::PutTarget(request) => copies.put_backup_target(request).await,
            CopyCall::Backup(request) => copies.run_backup(request).await,
            CopyCall::Test(request) => copies.test_backups(request).await,
            CopyCall::Restore(request) => copies.restore_backup(request).await,
            CopyCall::Verify(request) => copies.verify_backups(request).await,
        };
        let mut stream = answer?.into_inner();
        while let Some(progress) = stream.message().await? {
            each(&progress);
            if progress.done {
                return Ok(progress.message);
            }
        }
        Err(Status::unavailable("the server ended its response without reporting a result"))
    }

    /// `None` if the server is too old for backups, standby copies and jobs.
    pub async fn backup_targets(&self) -> Result<Option<Vec<v1::BackupTarget>>, CallError> {
        let this = self.clone();
        let call = async move |_, request| match this.copies().get_backup_targets(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(|listed| Some(listed.targets))),
        };
        self.read("listing the backup targets", v1::GetBackupTargetsRequest {}, call).await
    }

    pub async fn remove_backup_target(&self, name: &str) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::RemoveBackupTargetRequest { request: self.next_id(), name: name.to_owned() };
        let this = self.clone();
        self.change("removing the target", request, async move |_, r| this.copies().remove_backup_target(r).await).await
    }

    pub async fn adopt_backups(&self) -> Result<v1::ChangeResponse, CallError> {
        let (request, this) = (v1::AdoptBackupsRequest { request: self.next_id() }, self.clone());
        self.change("adopting the backups", request, async move |_, r| this.copies().adopt_backups(r).await).await
    }

    pub async fn backups(&self, request: v1::ListBackupsRequest) -> Result<v1::ListBackupsResponse, CallError> {
        let this = self.clone();
        let call = async move |_, request| this.copies().list_backups(request).await;
        self.unary("listing the backups", request, LIST_DEADLINE, false, call).await
    }

    fn copies(&self) -> CopiesClient<Channel> {
        CopiesClient::new(self.transport.channel()).max_decoding_message_size(proto::limits::SERVER_MESSAGE_MAX_BYTES)
    }
}
