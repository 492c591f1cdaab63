//! The gRPC service `Projects`: permissions, quotas, registry logins, stored secrets, and what ctl asks before it ships.

use proto::convert::parsed;
use proto::id::{BlobDigest, ProjectName};
use proto::image_name::normal_registry;
use proto::limits::PASSWORD_MAX_BYTES;
use proto::needs::{Grants, Permission};
use proto::pool::Pool;
use proto::syntax::is_docker_name;
use proto::v1;
use proto::v1::projects_server::Projects;
use tonic::{Request, Response, Status};

use super::changes::{changed, invalid};
use super::deployment::{deployment, settings_view};
use super::refusal::{missing, wrong_field};
use super::{Answer, Api};
use crate::access::{CallContext, ProjectSet, admit, admit_change};
use crate::engine::model::{ArtifactKey, Quota, SettingsChange, StoredLogin};
use crate::engine::state::SHIPPING;
use crate::engine::{Command, State, pools};
use crate::pki::salt::salted;

/// Bytes of a registry's host, a user name, and a secret's name.
const NAME_MAX_BYTES: usize = 255;

#[tonic::async_trait]
impl Projects for Api {
    async fn get_settings(&self, request: Request<v1::GetSettingsRequest>) -> Answer<v1::GetSettingsResponse> {
        let (call, request) = admit_change(request)?;
        let (asked, state) = (call.projects(&request.project), self.present());
        let pools = if request.pools { pools_view(&state, &asked)? } else { Vec::new() };
        let is_asked = |project: Option<&ProjectName>| project.is_none_or(|p| asked.has(p.as_str()));
        let settings = state.all_settings().filter(|(project, _)| is_asked(*project));
        let settings = settings
            .map(|(project, settings)| settings_view(&state, project, settings, !request.project.is_empty()))
            .collect();
        Ok(Response::new(v1::GetSettingsResponse { settings, revision: state.revision().0, pools }))
    }

    async fn get_deployment(&self, request: Request<v1::GetDeploymentRequest>) -> Answer<v1::GetDeploymentResponse> {
        let (call, request) = admit_change(request)?;
        // What ctl decides about data must not rest on a stale State.
        let state = self.fresh_state().await?;
        if state.version() < SHIPPING {
            return Err(Status::unimplemented(
                "some servers are too old for this feature; upgrade those servers with `ctl cluster upgrade`",
            ));
        }
        Ok(Response::new(deployment(&state, &project(&request.project)?, call.caller().is_admin())))
    }

    async fn check_host_paths(
        &self,
        request: Request<v1::CheckHostPathsRequest>,
    ) -> Answer<v1::CheckHostPathsResponse> {
        let (call, request) = admit_change(request)?;
        self.missing_host_paths(&call, request.project, grants("grant", &request.grant)?).await.map(Response::new)
    }

    async fn set_permissions(&self, request: Request<v1::SetPermissionsRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = SettingsChange::Permissions {
            grant: grants("grant", &request.grant)?,
            revoke: grants("revoke", &request.revoke)?,
        };
        self.change_settings(&call, request.request, Some(project(&request.project)?), change).await
    }

    async fn set_quota(&self, request: Request<v1::SetQuotaRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let v1::Quota { priority, replicas, cpu_millis, memory_bytes } =
            request.quota.ok_or_else(|| missing("quota"))?;
        let change = SettingsChange::Quota(Quota { priority, replicas, cpu_millis, memory_bytes });
        self.change_settings(&call, request.request, Some(project(&request.project)?), change).await
    }

    async fn set_pool_limit(&self, request: Request<v1::SetPoolLimitRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let pool = request.pool.parse().map_err(|why: String| wrong_field("pool", &why, ""))?;
        let change = SettingsChange::Limit { pool, bytes: request.bytes };
        self.change_settings(&call, request.request, scope(&call, &request.project)?, change).await
    }

    async fn put_login(&self, request: Request<v1::PutLoginRequest>) -> Answer<v1::PutLoginResponse> {
        let (call, request) = admit_change(request)?;
        let (scope, login) = (scope(&call, &request.project)?, checked_login(request.login)?);
        let unverified = self.try_login(&login).await?;
        let password = self.seal(&call, salted(&login.password)?).await?;
        let change = SettingsChange::PutLogin {
            registry: login.registry,
            login: StoredLogin { username: login.username, password },
        };
        self.change_settings(&call, request.request, scope, change).await?;
        Ok(Response::new(v1::PutLoginResponse { unverified }))
    }

    async fn remove_login(&self, request: Request<v1::RemoveLoginRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = SettingsChange::RemoveLogin { registry: registry("registry", &request.registry)? };
        self.change_settings(&call, request.request, scope(&call, &request.project)?, change).await
    }

    async fn reveal_login(&self, request: Request<v1::RevealLoginRequest>) -> Answer<v1::RegistryAccess> {
        let (call, request) = admit_change(request)?;
        let (project, state) = (project(&request.project)?, self.present());
        let registry = registry("registry", &request.registry)?;
        let own = || state.settings_of(Some(state.settings_owner(&project)))?.logins.get(&registry);
        let login = match if call.caller().is_admin() { state.login(&project, &registry) } else { own() } {
            Some(stored) => {
                Some(self.logins(&call, &project).reveal(&registry, stored, "for a build".to_owned()).await?)
            }
            None => None,
        };
        Ok(Response::new(v1::RegistryAccess { login, host_logins: false }))
    }

    async fn put_secret(&self, request: Request<v1::PutSecretRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let (scope, name) = (scope(&call, &request.project)?, secret_name(request.name)?);
        let change = SettingsChange::PutSecret {
            name,
            digest: self.seal(&call, request.content).await?,
            replace: request.replace,
        };
        self.change_settings(&call, request.request, scope, change).await
    }

    async fn remove_secret(&self, request: Request<v1::RemoveSecretRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let change = SettingsChange::RemoveSecret { name: secret_name(request.name)? };
        self.change_settings(&call, request.request, scope(&call, &request.project)?, change).await
    }

    async fn change_variables(&self, request: Request<v1::ChangeVariablesRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        Box::pin(self.store_variables(&call, request)).await.map(Response::new)
    }

    async fn seal_variable(&self, request: Request<v1::SealVariableRequest>) -> Answer<v1::PutBlobResponse> {
        let (call, request) = admit_change(request)?;
        Box::pin(self.seal_override(&call, request)).await.map(Response::new)
    }

    async fn keep_artifact(&self, request: Request<v1::KeepArtifactRequest>) -> Answer<v1::Artifact> {
        let request = admit(request)?;
        let key = ArtifactKey { project: project(&request.project)?, id: request.id };
        Box::pin(self.artifacts.keep(&key)).await?;
        self.artifact(&key).map(Response::new)
    }

    async fn import_build(&self, request: Request<v1::ImportBuildRequest>) -> Answer<v1::Artifact> {
        let (call, request) = admit_change(request)?;
        Box::pin(self.keep_build(&call, request)).await.map(Response::new)
    }

    async fn pull_image(&self, request: Request<v1::PullImageRequest>) -> Answer<v1::PullImageResponse> {
        let (call, request) = admit_change(request)?;
        Box::pin(self.pull(&call, &project(&request.project)?, request)).await.map(Response::new)
    }

    async fn get_images(&self, request: Request<v1::GetImagesRequest>) -> Answer<v1::GetImagesResponse> {
        let (call, request) = admit_change(request)?;
        self.images(&call.projects(&request.project)).await.map(Response::new)
    }

    async fn check_images(&self, request: Request<v1::CheckImagesRequest>) -> Answer<v1::GetImagesResponse> {
        let (call, request) = admit_change(request)?;
        let asked = call.projects(&request.project);
        Box::pin(self.ask_registries(&call, &asked)).await?;
        self.images(&asked).await.map(Response::new)
    }

    async fn update_images(&self, request: Request<v1::UpdateImagesRequest>) -> Answer<v1::ApplyProjectResponse> {
        let (call, request) = admit_change(request)?;
        let (project, images) = (project(&request.project)?, request.images.into_iter().collect());
        Box::pin(self.install_images(&call, project, images, request.retry)).await.map(Response::new)
    }
}

impl Api {
    async fn change_settings(
        &self,
        call: &CallContext,
        id: Option<v1::RequestId>,
        project: Option<ProjectName>,
        change: SettingsChange,
    ) -> Answer<v1::ChangeResponse> {
        changed(&self.change(call, id, Command::ChangeSettings { project, change }).await?).map(Response::new)
    }

    pub(super) async fn seal(&self, call: &CallContext, content: Vec<u8>) -> Result<BlobDigest, Status> {
        let request = v1::PutBlobRequest { kind: v1::BlobKind::Secret.into(), content, ..Default::default() };
        Ok(BlobDigest(self.store_blob(call, request).await?.digest))
    }
}

/// For the projects that are asked for; or for the sum, and then for each project.
fn pools_view(state: &State, asked: &ProjectSet) -> Result<Vec<v1::PoolUsage>, Status> {
    let usage = |project: Option<&ProjectName>| {
        Pool::ALL.map(|pool| {
            let (used_bytes, limit_bytes) = match project {
                Some(project) => (pools::used(state, project, pool), state.share(project, pool)),
                None => (pools::used_by_all(state, pool), state.pool_limit(pool)),
            };
            let project = project.map(ToString::to_string).unwrap_or_default();
            v1::PoolUsage { project, pool: pool.to_string(), used_bytes, limit_bytes }
        })
    };
    if let ProjectSet::Only(names) = asked {
        let names: Vec<ProjectName> = names.iter().map(|name| project(name)).collect::<Result<_, _>>()?;
        return Ok(names.iter().map(Some).flat_map(usage).collect());
    }
    Ok([None].into_iter().chain(state.project_names().into_iter().map(Some)).flat_map(usage).collect())
}

fn project(text: &str) -> Result<ProjectName, Status> {
    parsed("project", text).map_err(invalid)
}

/// One project, or all of them.
fn scope(call: &CallContext, text: &str) -> Result<Option<ProjectName>, Status> {
    if !text.is_empty() {
        return project(text).map(Some);
    }
    let why =
        || Status::permission_denied("only an admin may change settings that all projects share; specify a project");
    if call.caller().is_admin() { Ok(None) } else { Err(call.refused("", String::new(), why())) }
}

pub(super) fn grants(field: &str, words: &[String]) -> Result<Grants, Status> {
    let parse = |word: &String| Permission::of_project(&proto::chain::shorten(word, NAME_MAX_BYTES));
    words.iter().map(|word| parse(word).map_err(|why| wrong_field(field, &why, ""))).collect()
}

fn is_plain(text: &str) -> bool {
    (1..=NAME_MAX_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

fn registry(field: &str, written: &str) -> Result<String, Status> {
    let host = normal_registry(written);
    let is_host = is_plain(&host) && proto::image_name::registry(&format!("{host}/image")) == host;
    let is_host = is_host && host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c));
    is_host.then_some(host).ok_or_else(|| {
        wrong_field(
            field,
            "is not a valid registry name",
            "specify the registry's host name, such as ghcr.io or docker.io",
        )
    })
}

fn secret_name(name: String) -> Result<String, Status> {
    let is_name = is_plain(&name) && is_docker_name(&name);
    is_name.then_some(name).ok_or_else(|| wrong_field("name", "may contain only letters, digits, `.`, `_` and `-`", ""))
}

fn checked_login(login: Option<v1::Login>) -> Result<v1::Login, Status> {
    let login = login.ok_or_else(|| missing("login"))?;
    if !is_plain(&login.username) {
        return Err(wrong_field("login.username", "is empty, too long or has control characters", ""));
    }
    if !(1..=PASSWORD_MAX_BYTES).contains(&login.password.len()) {
        return Err(wrong_field("login.password", &format!("must be 1 to {PASSWORD_MAX_BYTES} bytes long"), ""));
    }
    Ok(v1::Login { registry: registry("login.registry", &login.registry)?, ..login })
}
