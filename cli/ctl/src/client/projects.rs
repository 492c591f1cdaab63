//! The calls about a project whose requests or responses need more than `Client::call` does.

use std::time::Duration;

use proto::calls::{control, previews, projects};
use proto::needs::Grants;
use proto::spec::ProjectSpec;
use proto::v1;
use tonic::Request;

use super::{CallError, Client, wire};

/// Timeout for resolving images. After it the apply continues with unpinned names.
const RESOLVE_WITHIN: Duration = Duration::from_secs(8);

impl Client {
    /// Uploads a config or secret; returns its digest.
    pub async fn put_blob(&self, project: &str, kind: v1::BlobKind, content: Vec<u8>) -> Result<String, CallError> {
        let request =
            v1::PutBlobRequest { kind: kind.into(), content, project: project.to_owned(), ..Default::default() };
        Ok(self.call(request).await?.digest)
    }

    /// The digest a config or secret would have; nothing is stored.
    pub async fn digest(&self, kind: v1::BlobKind, content: Vec<u8>) -> Result<String, CallError> {
        let request = v1::PutBlobRequest { kind: kind.into(), content, digest_only: true, ..Default::default() };
        let row = control::PutBlob.as_read("requesting a file's digest");
        self.call_as(&row, &request).await.map(|response: v1::PutBlobResponse| response.digest)
    }

    /// Creates or updates a project. `prune` removes services that the spec lacks. With `expected_release`, fails
    /// unless that is the current release (0 for a new project).
    pub async fn apply(&self, request: v1::ApplyProjectRequest) -> Result<v1::ApplyProjectResponse, CallError> {
        self.call(v1::ApplyProjectRequest { wait_for_capacity: true, knows_variables: true, ..request }).await
    }

    /// A dry run of `apply`.
    pub async fn plan(
        &self,
        request: v1::ApplyProjectRequest,
        grant: &Grants,
    ) -> Result<v1::PlanProjectResponse, CallError> {
        let grant = grant.iter().map(ToString::to_string).collect();
        let request = v1::ApplyProjectRequest { wait_for_capacity: true, knows_variables: true, grant, ..request };
        self.call_as(&control::PlanProject, &request).await
    }

    /// An image that stays unresolved is pinned later, by the first node to pull it.
    pub async fn resolve_images(&self, spec: &ProjectSpec) -> v1::ResolveImagesResponse {
        let mut request = Request::new(wire::encode(&v1::ResolveImagesRequest { project: Some(spec.into()) }));
        request.set_timeout(RESOLVE_WITHIN);
        let call = wire::unary(self.transport.channel(), control::ResolveImages, request);
        let answer = tokio::time::timeout(RESOLVE_WITHIN, call).await;
        answer.ok().and_then(|answer| answer.and_then(wire::decode).ok()).unwrap_or_default()
    }

    pub async fn delete_project(&self, project: &str, volumes: bool) -> Result<v1::ChangeResponse, CallError> {
        self.call(v1::DeleteProjectRequest { project: project.to_owned(), volumes, ..Default::default() }).await
    }

    /// Pauses, resumes or undoes a service's rollout. `to`: the release to go back to, for undo.
    pub async fn steer(
        &self,
        service: v1::ServiceKey,
        action: v1::RolloutAction,
        to: Option<u64>,
    ) -> Result<v1::ApplyProjectResponse, CallError> {
        self.call(v1::SteerRolloutRequest {
            request: None,
            service: Some(service),
            action: action.into(),
            to_release: to,
        })
        .await
    }

    /// Empty if the server is too old to tell.
    pub async fn preview_undo(&self, project: &str, service: &str) -> Result<v1::PreviewUndoResponse, CallError> {
        match self.call(v1::PreviewUndoRequest { project: project.to_owned(), service: service.to_owned() }).await {
            // The undo itself says better that there is no such project.
            Err(CallError::Unsupported { .. } | CallError::NotFound { .. }) => Ok(v1::PreviewUndoResponse::default()),
            answer => answer,
        }
    }

    pub async fn set_permissions(&self, project: &str, grant: &Grants, revoke: &Grants) -> Result<(), CallError> {
        let [grant, revoke] = [grant, revoke].map(|words| words.iter().map(ToString::to_string).collect());
        let request = v1::SetPermissionsRequest { request: None, project: project.to_owned(), grant, revoke };
        self.call(request).await.map(drop)
    }

    /// For one project, or for all if `project` is empty.
    pub async fn pools(&self, project: &str) -> Result<v1::GetSettingsResponse, CallError> {
        let request = v1::GetSettingsRequest { project: project.to_owned(), pools: true };
        self.call_as(&projects::GetSettings.as_read("reading the use of the pools"), &request).await
    }

    pub async fn steer_source(
        &self,
        project: &str,
        action: v1::SteerSourceAction,
    ) -> Result<v1::ChangeResponse, CallError> {
        self.call(v1::SteerSourceRequest { request: None, project: project.to_owned(), action: action.into() }).await
    }

    pub async fn open_preview(&self, parent: &str, name: &str) -> Result<v1::PreviewSummary, CallError> {
        self.call_as(&previews::OpenPreview, &self.preview_request(parent, name)).await
    }

    pub async fn reset_preview(&self, parent: &str, name: &str) -> Result<v1::ChangeResponse, CallError> {
        self.call_as(&previews::ResetPreview, &self.preview_request(parent, name)).await
    }

    pub async fn remove_preview(&self, parent: &str, name: &str) -> Result<v1::ChangeResponse, CallError> {
        self.call_as(&previews::RemovePreview, &self.preview_request(parent, name)).await
    }

    fn preview_request(&self, parent: &str, name: &str) -> v1::PreviewRequest {
        v1::PreviewRequest { request: self.next_id(), project: parent.to_owned(), name: name.to_owned() }
    }
}
