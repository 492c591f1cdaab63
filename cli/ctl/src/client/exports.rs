//! The calls of the gRPC service `Exports`.

use proto::v1;
use proto::v1::exports_client::ExportsClient;

use super::transport::Channel;
use super::{CallError, Client};

impl Client {
    /// Those of one project, or all if it is empty.
    pub async fn exports(&self, project: &str) -> Result<v1::GetExportsResponse, CallError> {
        let (this, request) = (self.clone(), v1::GetExportsRequest { project: project.to_owned() });
        self.read("reading the exports", request, async move |_, r| this.exports_client().get_exports(r).await).await
    }

    pub async fn put_export(&self, request: v1::PutExportRequest) -> Result<v1::ExportSummary, CallError> {
        let (this, request) = (self.clone(), v1::PutExportRequest { request: self.next_id(), ..request });
        self.change("adding the export", request, async move |_, r| this.exports_client().put_export(r).await).await
    }

    pub async fn remove_export(&self, name: &str) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) =
            (self.clone(), v1::RemoveExportRequest { request: self.next_id(), name: name.to_owned() });
        self.change("removing the export", request, async move |_, r| this.exports_client().remove_export(r).await)
            .await
    }

    fn exports_client(&self) -> ExportsClient<Channel> {
        ExportsClient::new(self.transport.channel())
    }
}
