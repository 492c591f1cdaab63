//! Scripted fakes of the service `Copies` and of kept logs, for the tests of `command`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use proto::v1::{self, copies_server, history_server};
use tonic::transport::server::Router;
use tonic::{Request, Response, Status};

use crate::client::copies::CopyCall;

type Answer<T> = tonic::Result<Response<T>>;
type Progress = tokio_stream::Iter<std::vec::IntoIter<tonic::Result<v1::CopyProgress>>>;

#[derive(Debug, Default)]
pub struct CopyScript {
    pub calls: Vec<CopyCall>,
    /// The messages of the next streams. Later ones succeed at once.
    pub streams: VecDeque<Vec<tonic::Result<v1::CopyProgress>>>,
    pub listed: v1::ListBackupsResponse,
    pub kept_logs: v1::GetPreviousLogsResponse,
}

#[derive(Debug, Clone, Default)]
pub struct FakeCopies(Arc<Mutex<CopyScript>>);

impl FakeCopies {
    pub fn add_to(&self, router: Router) -> Router {
        router
            .add_service(copies_server::CopiesServer::new(self.clone()))
            .add_service(history_server::HistoryServer::new(self.clone()))
    }

    pub fn script(&self) -> MutexGuard<'_, CopyScript> {
        self.0.lock().expect("no test panics while it holds it")
    }

    fn answer(&self, call: CopyCall) -> Answer<Progress> {
        let done = v1::CopyProgress { message: "it is done".into(), done: true, ..Default::default() };
        self.script().calls.push(call);
        Ok(Response::new(tokio_stream::iter(self.script().streams.pop_front().unwrap_or(vec![Ok(done)]))))
    }
}

#[tonic::async_trait]
impl copies_server::Copies for FakeCopies {
    type MoveVolumesStream = Progress;
    type PromoteVolumeStream = Progress;
    type RecoverVolumeStream = Progress;
    type PutBackupTargetStream = Progress;
    type RunBackupStream = Progress;
    type TestBackupsStream = Progress;
    type RestoreBackupStream = Progress;
    type VerifyBackupsStream = Progress;

    async fn move_volumes(&self, request: Request<v1::MoveVolumesRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Move(request.into_inner()))
    }

    async fn promote_volume(&self, request: Request<v1::PromoteVolumeRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Promote(request.into_inner()))
    }

    async fn recover_volume(&self, request: Request<v1::RecoverVolumeRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Recover(request.into_inner()))
    }

    async fn put_backup_target(&self, request: Request<v1::PutBackupTargetRequest>) -> Answer<Progress> {
        self.answer(CopyCall::PutTarget(request.into_inner()))
    }

    async fn run_backup(&self, request: Request<v1::RunBackupRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Backup(request.into_inner()))
    }

    async fn test_backups(&self, request: Request<v1::TestBackupsRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Test(request.into_inner()))
    }

    async fn restore_backup(&self, request: Request<v1::RestoreBackupRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Restore(request.into_inner()))
    }

    async fn verify_backups(&self, request: Request<v1::VerifyBackupsRequest>) -> Answer<Progress> {
        self.answer(CopyCall::Verify(request.into_inner()))
    }

    async fn list_backups(&self, _: Request<v1::ListBackupsRequest>) -> Answer<v1::ListBackupsResponse> {
        Ok(Response::new(self.script().listed.clone()))
    }

    async fn get_backup_targets(
        &self,
        _: Request<v1::GetBackupTargetsRequest>,
    ) -> Answer<v1::GetBackupTargetsResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn adopt_backups(&self, _: Request<v1::AdoptBackupsRequest>) -> Answer<v1::ChangeResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn remove_backup_target(&self, _: Request<v1::RemoveBackupTargetRequest>) -> Answer<v1::ChangeResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }
}

#[tonic::async_trait]
impl history_server::History for FakeCopies {
    async fn get_previous_logs(
        &self,
        request: Request<v1::GetPreviousLogsRequest>,
    ) -> Answer<v1::GetPreviousLogsResponse> {
        let (mut kept, targets) = (self.script().kept_logs.clone(), request.into_inner().targets);
        kept.logs
            .retain(|log| log.service.as_ref().is_some_and(|key| targets.iter().any(|t| t.service == key.service)));
        Ok(Response::new(kept))
    }

    async fn get_usage(&self, _: Request<v1::GetUsageRequest>) -> Answer<v1::GetUsageResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn list_volumes(&self, _: Request<v1::ListVolumesRequest>) -> Answer<v1::ListVolumesResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn get_calls(&self, _: Request<v1::GetCallsRequest>) -> Answer<v1::GetCallsResponse> {
        Err(Status::unimplemented(""))
    }

    async fn preview_undo(&self, _: Request<v1::PreviewUndoRequest>) -> Answer<v1::PreviewUndoResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }

    async fn check_hosts(&self, _: Request<v1::CheckHostsRequest>) -> Answer<v1::CheckHostsResponse> {
        Err(Status::unimplemented("tested with real servers"))
    }
}
