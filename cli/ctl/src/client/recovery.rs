//! The calls of the gRPC service `Recovery`.

use super::transport::Channel;
use proto::v1;
use proto::v1::recovery_client::RecoveryClient;

use super::{CallError, Client};

impl Client {
    /// A whole backup, checked against its hash.
    pub async fn backup(&self) -> Result<(v1::BackupSummary, Vec<u8>), CallError> {
        let (what, this) = ("creating a backup", self.clone());
        let mut parts =
            self.read(what, v1::BackupRequest {}, async move |_, r| this.recovery().backup(r).await).await?;
        let (mut summary, mut content) = (None, Vec::new());
        loop {
            let next = tokio::time::timeout(self.read_deadline, parts.message()).await;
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

    pub async fn adoption(&self) -> Result<v1::Adoption, CallError> {
        let (request, this) = (v1::GetAdoptionRequest {}, self.clone());
        self.read("reading the nodes' reports", request, async move |_, r| this.recovery().get_adoption(r).await).await
    }

    pub async fn adopt(&self, force: bool) -> Result<v1::ChangeResponse, CallError> {
        let (request, this) = (v1::AdoptRequest { request: self.next_id(), force }, self.clone());
        self.change("adopting", request, async move |_, r| this.recovery().adopt(r).await).await
    }

    fn recovery(&self) -> RecoveryClient<Channel> {
        RecoveryClient::new(self.transport.channel())
    }
}
