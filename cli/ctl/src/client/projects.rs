//! The calls that apply a project, and those of the gRPC service `Projects`.

use std::time::Duration;

use proto::needs::Grants;
use proto::pool::Pool;
use proto::v1;
use proto::v1::projects_client::ProjectsClient;
use tonic::{Code, Response};

use super::transport::Channel;
use super::{CallError, Client};

/// For calls during which nodes save, copy or pull an image. The server ends one that makes no progress.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(4 * 3_600);

/// Calls a method of `Projects` through `Client::read` or `Client::change`.
macro_rules! call {
    ($client:expr, $how:ident, $what:literal, $method:ident, $request:expr) => {{
        let this = $client.clone();
        $client.$how($what, $request, async move |_, request| this.projects().$method(request).await).await
    }};
}

impl Client {
    /// Uploads a config or secret; returns its digest.
    pub async fn put_blob(&self, project: &str, kind: v1::BlobKind, content: Vec<u8>) -> Result<String, CallError> {
        let request = v1::PutBlobRequest {
            request: self.next_id(),
            kind: kind.into(),
            content,
            digest_only: false,
            project: project.to_owned(),
        };
        let response = self.change("uploading a file", request, async |mut c, r| c.put_blob(r).await).await?;
        Ok(response.digest)
    }

    /// Creates or updates a project. `prune` removes services that the spec lacks. With `expected_release`, fails
    /// unless that is the current release (0 for a new project).
    pub async fn apply(&self, request: v1::ApplyProjectRequest) -> Result<v1::ApplyProjectResponse, CallError> {
        let request = v1::ApplyProjectRequest {
            request: self.next_id(),
            wait_for_capacity: true,
            knows_variables: true,
            ..request
        };
        self.change("applying the project", request, async |mut c, r| c.apply_project(r).await).await
    }

    /// Gives all services of a project the specs of an earlier release.
    pub async fn undo_project(&self, project: &str, to: Option<u64>) -> Result<v1::ApplyProjectResponse, CallError> {
        let request = v1::UndoProjectRequest { request: self.next_id(), project: project.to_owned(), to_release: to };
        self.change("undoing the release", request, async |mut c, r| c.undo_project(r).await).await
    }

    /// A dry run of `apply`.
    pub async fn plan(
        &self,
        request: v1::ApplyProjectRequest,
        grant: &Grants,
    ) -> Result<v1::PlanProjectResponse, CallError> {
        let grant = grant.iter().map(ToString::to_string).collect();
        let request = v1::ApplyProjectRequest { wait_for_capacity: true, knows_variables: true, grant, ..request };
        self.read("planning the project", request, async |mut c, r| c.plan_project(r).await).await
    }

    /// The digest a config or secret would have; nothing is stored.
    pub async fn digest(&self, kind: v1::BlobKind, content: Vec<u8>) -> Result<String, CallError> {
        let request = v1::PutBlobRequest { kind: kind.into(), content, digest_only: true, ..Default::default() };
        Ok(self.read("requesting a file's digest", request, async |mut c, r| c.put_blob(r).await).await?.digest)
    }

    /// `None` if a server is too old to ship anything.
    pub async fn deployment(&self, project: &str) -> Result<Option<v1::GetDeploymentResponse>, CallError> {
        let (request, this) = (v1::GetDeploymentRequest { project: project.to_owned() }, self.clone());
        let call = async move |_, request| match this.projects().get_deployment(request).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        };
        self.read("reading the project's current deployment", request, call).await
    }

    pub async fn check_host_paths(
        &self,
        project: v1::ProjectSpec,
        grant: &Grants,
    ) -> Result<v1::CheckHostPathsResponse, CallError> {
        let request = v1::CheckHostPathsRequest {
            project: Some(project),
            grant: grant.iter().map(ToString::to_string).collect(),
        };
        call!(self, read, "checking the host paths", check_host_paths, request)
    }

    pub async fn project_settings(&self, project: &str) -> Result<v1::GetSettingsResponse, CallError> {
        let request = v1::GetSettingsRequest { project: project.to_owned(), pools: false };
        call!(self, read, "reading the settings", get_settings, request)
    }

    pub async fn set_permissions(&self, project: &str, grant: &Grants, revoke: &Grants) -> Result<(), CallError> {
        let [grant, revoke] = [grant, revoke].map(|words| words.iter().map(ToString::to_string).collect());
        let request = v1::SetPermissionsRequest { request: self.next_id(), project: project.to_owned(), grant, revoke };
        call!(self, change, "changing the permissions", set_permissions, request).map(drop)
    }

    /// For one project, or for all if `project` is empty.
    pub async fn pools(&self, project: &str) -> Result<v1::GetSettingsResponse, CallError> {
        let request = v1::GetSettingsRequest { project: project.to_owned(), pools: true };
        call!(self, read, "reading the use of the pools", get_settings, request)
    }

    pub async fn set_pool_limit(&self, project: &str, pool: Pool, bytes: Option<u64>) -> Result<(), CallError> {
        let (project, pool) = (project.to_owned(), pool.to_string());
        let request = v1::SetPoolLimitRequest { request: self.next_id(), project, pool, bytes };
        call!(self, change, "changing the limit", set_pool_limit, request).map(drop)
    }

    pub async fn set_quota(&self, project: &str, quota: v1::Quota) -> Result<(), CallError> {
        let request = v1::SetQuotaRequest { request: self.next_id(), project: project.to_owned(), quota: Some(quota) };
        call!(self, change, "changing the quota", set_quota, request).map(drop)
    }

    pub async fn put_login(&self, project: &str, login: v1::Login) -> Result<v1::PutLoginResponse, CallError> {
        let request = v1::PutLoginRequest { request: self.next_id(), project: project.to_owned(), login: Some(login) };
        call!(self, change, "storing the login", put_login, request)
    }

    pub async fn remove_login(&self, project: &str, registry: &str) -> Result<(), CallError> {
        let (project, registry) = (project.to_owned(), registry.to_owned());
        let request = v1::RemoveLoginRequest { request: self.next_id(), project, registry };
        call!(self, change, "removing the login", remove_login, request).map(drop)
    }

    pub async fn reveal_login(&self, project: &str, registry: &str) -> Result<Option<v1::Login>, CallError> {
        let request = v1::RevealLoginRequest { project: project.to_owned(), registry: registry.to_owned() };
        call!(self, read, "requesting a registry login", reveal_login, request).map(|access| access.login)
    }

    pub async fn put_secret(&self, request: v1::PutSecretRequest) -> Result<v1::ChangeResponse, CallError> {
        call!(
            self,
            change,
            "storing the secret",
            put_secret,
            v1::PutSecretRequest { request: self.next_id(), ..request }
        )
    }

    pub async fn remove_secret(&self, project: &str, name: &str) -> Result<(), CallError> {
        let request =
            v1::RemoveSecretRequest { request: self.next_id(), project: project.to_owned(), name: name.to_owned() };
        call!(self, change, "removing the secret", remove_secret, request).map(drop)
    }

    pub async fn change_variables(&self, request: v1::ChangeVariablesRequest) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::ChangeVariablesRequest { request: self.next_id(), ..request };
        call!(self, change, "changing the variables", change_variables, request)
    }

    pub async fn seal_variable(&self, request: v1::SealVariableRequest) -> Result<v1::PutBlobResponse, CallError> {
        call!(self, read, "sealing a variable", seal_variable, request)
    }

    pub async fn keep_artifact(&self, project: &str, id: &str) -> Result<v1::Artifact, CallError> {
        let request = v1::KeepArtifactRequest { project: project.to_owned(), id: id.to_owned() };
        call!(self.patient(), read, "checking which nodes have an image or upload", keep_artifact, request)
    }

    pub async fn import_build(&self, request: v1::ImportBuildRequest) -> Result<v1::Artifact, CallError> {
        call!(self.patient(), read, "storing the image", import_build, request)
    }

    pub async fn pull_image(&self, request: v1::PullImageRequest) -> Result<v1::PullImageResponse, CallError> {
        call!(self.patient(), read, "pulling the image", pull_image, request)
    }

    fn patient(&self) -> Client {
        Client { read_deadline: TRANSFER_DEADLINE, ..self.clone() }
    }

    fn projects(&self) -> ProjectsClient<Channel> {
        ProjectsClient::new(self.transport.channel()).max_decoding_message_size(proto::limits::SERVER_MESSAGE_MAX_BYTES)
    }
}
