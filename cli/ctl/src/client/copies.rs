//! The calls of the gRPC service `Copies`. Those that stream progress have no deadline, and are not repeated here.

use prost::bytes::Bytes;
use proto::calls::{Row, copies};
use proto::v1;
use tonic::{Code, Request, Status};

use super::transport::server_gone;
use super::{CallError, Client, wire};

/// A call that streams its progress.
#[derive(Debug, Clone, PartialEq)]
pub enum CopyCall {
    Move(v1::MoveVolumesRequest),
    Promote(v1::PromoteVolumeRequest),
    Recover(v1::RecoverVolumeRequest),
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
        self.encoded().0.what
    }

    fn encoded(&self) -> (Row, Bytes) {
        match self {
            CopyCall::Move(request) => (copies::MoveVolumes, wire::encode(request)),
            CopyCall::Promote(request) => (copies::PromoteVolume, wire::encode(request)),
            CopyCall::Recover(request) => (copies::RecoverVolume, wire::encode(request)),
            CopyCall::PutTarget(request) => (copies::PutBackupTarget, wire::encode(request)),
            CopyCall::Backup(request) => (copies::RunBackup, wire::encode(request)),
            CopyCall::Test(request) => (copies::TestBackups, wire::encode(request)),
            CopyCall::Restore(request) => (copies::RestoreBackup, wire::encode(request)),
            CopyCall::Verify(request) => (copies::VerifyBackups, wire::encode(request)),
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
        let (row, message) = call.encoded();
        let mut stream = wire::server_streaming(self.transport.channel(), row, Request::new(message)).await?;
        while let Some(progress) = wire::next::<v1::CopyProgress>(&mut stream).await? {
            each(&progress);
            if progress.done {
                return Ok(progress.message);
            }
        }
        Err(Status::unavailable("the server ended its response without reporting a result"))
    }

    /// `None` if the server is too old for backups, standby copies and jobs.
    pub async fn backup_targets(&self) -> Result<Option<Vec<v1::BackupTarget>>, CallError> {
        Ok(self.call_if_supported(v1::GetBackupTargetsRequest {}).await?.map(|listed| listed.targets))
    }
}
