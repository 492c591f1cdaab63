//! The gRPC service `Recovery`: backups, and adoption after a restore.

use proto::v1;
use proto::v1::recovery_server::Recovery;
use tonic::{Request, Response, Status};

use super::changes::changed;
use super::{Answer, Api, Flow};
use crate::access::{admit, admit_change};
use crate::engine::model::RecoveryStep;
use crate::engine::{Command, State, adoption, lineage};
use crate::explain::dry_run;
use crate::restore::backup_file;

const PART_BYTES: usize = 256 << 10;

#[tonic::async_trait]
impl Recovery for Api {
    type BackupStream = Flow<v1::BackupPart>;

    async fn backup(&self, request: Request<v1::BackupRequest>) -> Answer<Self::BackupStream> {
        let (call, _) = admit_change(request)?;
        // Once this is applied, so is everything that was acknowledged before.
        self.change(&call, None, Command::NoteAccess { note: call.note("", "cluster".to_owned(), String::new()) })
            .await?;
        let state = self.present();
        let parts = tokio::task::spawn_blocking(move || parts(&state)).await;
        let parts = parts.map_err(|e| Status::internal(e.to_string()))??;
        Ok(Response::new(Box::pin(tokio_stream::iter(parts.into_iter().map(Ok)))))
    }

    async fn get_adoption(&self, request: Request<v1::GetAdoptionRequest>) -> Answer<v1::Adoption> {
        admit(request)?;
        let state = self.fresh_state().await?;
        let services = dry_run::adoption(&state).into_iter().map(|adopted| v1::AdoptedService {
            service: Some((&adopted.service).into()),
            nodes: adopted.nodes,
            difference: adopted.difference,
        });
        Ok(Response::new(v1::Adoption {
            paused: state.is_paused(),
            waiting: adoption::waiting(&state).map(|node| state.node_name(node)).collect(),
            missing: adoption::missing(&state),
            services: services.collect(),
            witnesses: lineage::witnesses(&state),
        }))
    }

    async fn adopt(&self, request: Request<v1::AdoptRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let command = Command::Recover { step: RecoveryStep::Adopt { force: request.force } };
        changed(&self.change(&call, request.request, command).await?).map(Response::new)
    }
}

fn parts(state: &State) -> Result<Vec<v1::BackupPart>, Status> {
    let file = backup_file::of_running_cluster(state)?;
    let mut summary = Some(v1::BackupSummary {
        cluster: state.cluster().map(|id| id.to_string()).unwrap_or_default(),
        revision: state.revision().0,
        sha256: proto::digest::sha256_hex(&file),
        sealing_key: state.key_in_use().unwrap_or_default().to_owned(),
    });
    Ok(file
        .chunks(PART_BYTES)
        .map(|content| v1::BackupPart { summary: summary.take(), content: content.to_vec() })
        .collect())
}
