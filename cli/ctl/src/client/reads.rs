//! Short forms of the reads that several commands make, and the streams that they follow.

use proto::calls::control;
use proto::v1;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::{CallError, Client, Incoming, wire};

impl Client {
    pub async fn version(&self) -> Result<v1::GetVersionResponse, CallError> {
        self.call(v1::GetVersionRequest {}).await
    }

    /// The cluster state for one project (`""` for all), with at most `events` events.
    pub async fn snapshot(&self, project: &str, events: u32) -> Result<v1::Snapshot, CallError> {
        let request = v1::GetSnapshotRequest { project: project.to_owned(), events, tasks: None };
        let snapshot = match self.call(request).await {
            // Without a leader, the last attempt either times out or is refused just before.
            Err(error) if error.may_pass() => {
                return Err(Box::pin(self.missing_servers()).await.unwrap_or(error));
            }
            answer => answer?,
        };
        self.learn(&snapshot);
        Ok(snapshot)
    }

    /// Saves the server addresses in `snapshot` for later connections.
    pub fn learn(&self, snapshot: &v1::Snapshot) {
        self.transport.learn(&snapshot.servers);
    }

    /// Reads the contacted server's local state, which may be stale. Works without a leader.
    pub async fn stale_snapshot(&self) -> Result<v1::Snapshot, CallError> {
        let mut request = Request::new(wire::encode(&v1::GetSnapshotRequest::default()));
        request.metadata_mut().insert(proto::STALE, MetadataValue::from_static("1"));
        self.send(&control::GetSnapshot.as_read("reading a server's local state"), request).await
    }

    /// Streams a new snapshot on every change.
    pub async fn watch(&self, project: &str, events: u32) -> Result<Incoming<v1::Snapshot>, CallError> {
        let request = v1::GetSnapshotRequest { project: project.to_owned(), events, tasks: None };
        self.follow(&control::WatchSnapshot, &request, true).await
    }

    /// Streams past events and, unless `request.once`, new ones.
    pub async fn events(&self, request: v1::WatchEventsRequest) -> Result<Incoming<v1::EventBatch>, CallError> {
        self.follow(&control::WatchEvents, &request, !request.once).await
    }

    pub async fn logs(&self, request: v1::LogsRequest) -> Result<Incoming<v1::LogChunk>, CallError> {
        self.follow(&control::Logs, &request, request.query.is_some_and(|query| query.follow)).await
    }

    pub async fn tokens(&self) -> Result<v1::GetTokensResponse, CallError> {
        self.call(v1::GetTokensRequest {}).await
    }

    pub async fn adoption(&self) -> Result<v1::Adoption, CallError> {
        self.call(v1::GetAdoptionRequest {}).await
    }

    pub async fn keep_artifact(&self, project: &str, id: &str) -> Result<v1::Artifact, CallError> {
        self.call(v1::KeepArtifactRequest { project: project.to_owned(), id: id.to_owned() }).await
    }

    /// `None` if a server is too old to ship anything.
    pub async fn deployment(&self, project: &str) -> Result<Option<v1::GetDeploymentResponse>, CallError> {
        self.call_if_supported(v1::GetDeploymentRequest { project: project.to_owned() }).await
    }

    pub async fn project_settings(&self, project: &str) -> Result<v1::GetSettingsResponse, CallError> {
        self.call(v1::GetSettingsRequest { project: project.to_owned(), pools: false }).await
    }

    /// An empty `project` or `host` means all.
    pub async fn gateway(&self, project: &str, host: &str) -> Result<v1::GetGatewayResponse, CallError> {
        self.call(v1::GetGatewayRequest { project: project.to_owned(), host: host.to_owned(), resolved: None }).await
    }

    /// `None` if the server is too old to know what nodes have.
    pub async fn volumes(&self, project: &str, sizes: bool) -> Result<Option<v1::ListVolumesResponse>, CallError> {
        self.call_if_supported(v1::ListVolumesRequest { project: project.to_owned(), sizes }).await
    }

    /// Those of one project, or all if it is empty.
    pub async fn exports(&self, project: &str) -> Result<v1::GetExportsResponse, CallError> {
        self.call(v1::GetExportsRequest { project: project.to_owned() }).await
    }

    /// Those of one parent, the one with this project, or all if it is empty.
    pub async fn previews(&self, project: &str) -> Result<v1::GetPreviewsResponse, CallError> {
        self.call(v1::GetPreviewsRequest { project: project.to_owned() }).await
    }

    /// That of one project, or all if it is empty.
    pub async fn sources(&self, project: &str) -> Result<v1::GetSourcesResponse, CallError> {
        self.call(v1::GetSourcesRequest { project: project.to_owned() }).await
    }
}
