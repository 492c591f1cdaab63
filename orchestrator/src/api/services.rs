//! The gRPC service `Services`: stop, start, restart, run once, routes, and what a container is made of.

use proto::convert::{parsed, required};
use proto::id::ServiceKey;
use proto::route::ZONE;
use proto::spec::{BlobKind, ContainerSpec, MountSource};
use proto::v1;
use proto::v1::services_server::Services;
use std::collections::BTreeMap;
use tonic::{Request, Response, Status};

use super::changes::{applied, changed, invalid};
use super::refusal::{both, missing};
use super::{Answer, Api, spec};
use crate::access::admit_change;
use crate::engine::Command;
use crate::engine::model::gateway::GatewayChange;
use crate::engine::model::{LifecycleAction, RunOptions};

/// How long a one-off container stays after its exit.
const KEEP_MS: u64 = 3_600_000;
/// The same with `--rm`, if ctl is not there to remove it.
const KEEP_BRIEFLY_MS: u64 = 60_000;

#[tonic::async_trait]
impl Services for Api {
    async fn change_lifecycle(&self, request: Request<v1::ChangeLifecycleRequest>) -> Answer<v1::ApplyProjectResponse> {
        let (call, request) = admit_change(request)?;
        let action = match request.action() {
            v1::LifecycleAction::Stop => Ok(LifecycleAction::Stop),
            v1::LifecycleAction::Start => Ok(LifecycleAction::Start),
            v1::LifecycleAction::Restart => Ok(LifecycleAction::Restart),
            v1::LifecycleAction::Unspecified => Err(missing("action")),
        };
        let project = parsed("project", &request.project).map_err(invalid);
        let services = request.services.iter().map(|name| parsed("services", name)).collect::<Result<_, _>>();
        let ((project, services), action) = both(both(project, services.map_err(invalid)), action)?;
        let has_message = !request.message().is_empty();
        let command = Command::ChangeLifecycle { project, services, action, message: request.message };
        let mut response = applied(self.change(&call, request.request, command).await?)?;
        if has_message {
            response.notices.extend(crate::explain::stopped::nodes_without_messages(&self.present()));
        }
        Ok(Response::new(response))
    }

    async fn run(&self, request: Request<v1::RunRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let process = request.process.unwrap_or_default();
        let target =
            both(required("service", request.service).map_err(invalid), parsed("name", &request.name).map_err(invalid));
        let ((service, name), ()) = both(target, super::spec::admit_process(&process))?;
        let options = Box::new(RunOptions {
            command: process.command,
            entrypoint: request.entrypoint.map(|list| list.items),
            environment: process.environment,
            user: process.user,
            working_dir: process.working_dir,
            terminal: process.terminal.is_some(),
            stdin: process.stdin,
            attach: request.attach,
            keep_ms: if request.remove { KEEP_BRIEFLY_MS } else { KEEP_MS },
        });
        let command = Command::Run { service, name, options };
        changed(&self.change(&call, request.request, command).await?).map(Response::new)
    }

    async fn get_gateway(&self, request: Request<v1::GetGatewayRequest>) -> Answer<v1::GetGatewayResponse> {
        let (call, request) = admit_change(request)?;
        Ok(Response::new(self.gateway(&call.projects(&request.project), &request)))
    }

    async fn configure_gateway(&self, request: Request<v1::ConfigureGatewayRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let names_zone = request.settings.contains_key(ZONE);
        let mut settings = request.settings;
        proto::route::convert_host_names(&mut settings);
        let change = GatewayChange::Configure(Box::pin(self.admit_settings(&call, settings)).await?);
        let outcome = self.change(&call, request.request, Command::ChangeGateway { change }).await?;
        if names_zone {
            // So that the client is told which records exist already. `ctl doctor` reports a failure.
            let _ = crate::delegation::refresh(&self.raft).await;
        }
        changed(&outcome).map(Response::new)
    }

    async fn put_middlewares(&self, request: Request<v1::PutMiddlewaresRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let command = spec::admit_middlewares(request.middlewares, request.replace, &self.present())?;
        changed(&self.change(&call, request.request, command).await?).map(Response::new)
    }

    async fn remove_middlewares(&self, request: Request<v1::RemoveMiddlewaresRequest>) -> Answer<v1::ChangeResponse> {
        let (call, request) = admit_change(request)?;
        let names = request.names.iter().map(|name| proto::chain::shorten(name, 128)).collect();
        let change = GatewayChange::RemoveMiddlewares(names);
        changed(&self.change(&call, request.request, Command::ChangeGateway { change }).await?).map(Response::new)
    }

    async fn get_container(&self, request: Request<v1::GetContainerRequest>) -> Answer<v1::GetContainerResponse> {
        let (call, request) = admit_change(request)?;
        let key: ServiceKey = required("service", request.service).map_err(invalid)?;
        let spec = self.present().service(&key).map(|service| service.spec.container.clone());
        let spec = spec.ok_or_else(|| Status::not_found(format!("service `{key}` does not exist")))?;
        let is_viewer = !call.deploys(&key.project);
        let (mut entrypoint, mut command) =
            (spec.entrypoint.clone().unwrap_or_default(), spec.command.clone().unwrap_or_default());
        for word in entrypoint.iter_mut().chain(&mut command).filter(|_| is_viewer) {
            "(hidden)".clone_into(word);
        }
        let (environment, user) = (spec.environment.keys().cloned().collect(), spec.user.clone().unwrap_or_default());
        Ok(Response::new(v1::GetContainerResponse { entrypoint, command, environment, mounts: mounts(&spec), user }))
    }
}

fn mounts(spec: &ContainerSpec) -> BTreeMap<String, String> {
    let mounts = spec.mounts.iter().map(|mount| {
        let source = match &mount.source {
            MountSource::Volume { name, .. } => format!("volume {name}"),
            MountSource::Anonymous => "an anonymous volume".to_owned(),
            MountSource::Bind { path, .. } => format!("host path {path}"),
            MountSource::Image { reference, .. } => format!("image {reference}"),
            MountSource::Upload(upload) => format!("{} as it was uploaded", upload.name),
            MountSource::Tmpfs { .. } => "tmpfs".to_owned(),
        };
        (mount.target.clone(), if mount.read_only { source + ", read-only" } else { source })
    });
    let files = spec.files.iter().map(|file| {
        (
            file.target.clone(),
            format!("{} {}", if file.kind == BlobKind::Secret { "secret" } else { "config" }, file.name),
        )
    });
    mounts.chain(files).chain(spec.tmpfs.keys().map(|path| (path.clone(), "tmpfs".to_owned()))).collect()
}
