//! Downloads a backup of the cluster's state.

use proto::calls::recovery;
use proto::v1;
use tonic::Request;

use super::{CallError, Client, wire};

impl Client {
    /// A whole backup, checked against its hash.
    pub async fn backup(&self) -> Result<(v1::BackupSummary, Vec<u8>), CallError> {
        let what = recovery::Backup.what;
        let request = Request::new(wire::encode(&v1::BackupRequest {}));
        let mut parts = self.with_retries(&recovery::Backup, request, wire::server_streaming).await?;
        let (mut summary, mut content) = (None, Vec::new());
        loop {
            let next = tokio::time::timeout(self.read_deadline, wire::next::<v1::BackupPart>(&mut parts)).await;
            let next = next.map_err(|_| CallError::Deadline { what, after_s: self.read_deadline.as_secs() })?;
            let Some(part) = next.map_err(|status| self.stream_error(what, &status))? else { break };
            summary = summary.or(part.summary);
            content.extend(part.content);
        }
        match summary {
            Some(summary) if summary.sha256 == proto::digest::sha256_hex(&content) => Ok((summary, content)),
            _ => Err(CallError::Failed { what, message: "the backup was not received intact; try again".to_owned() }),
        }
    }
}
