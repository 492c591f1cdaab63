//! Docker calls for engine information and images.

use super::super::translate::{self, image};
use super::super::{CreateRequest, EngineInfo, ImageInfo, RuntimeError};
use super::failure::{Object, pull_cause};
use super::{DockerRuntime, plain};
use bollard::errors::Error;
use bollard::models::ImageInspect;
use bollard::query_parameters::{
    CreateImageOptions, InspectImageOptions, ListImagesOptions, RemoveImageOptions, TagImageOptions,
};
use futures_util::StreamExt;
use proto::login::{Login, RegistryAccess};
use proto::needs::{NodePolicy, Permission};
use shipping::docker_config::DockerConfig;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

const INFO: &str = "get engine info";
const IMAGE: &str = "inspect an image";
const PULL: &str = "pull an image";
const LIST: &str = "list images";
const NAME: &str = "tag an image";
const REMOVE: &str = "remove an image";
const REGISTRY: &str = "query a registry";

impl DockerRuntime {
    pub(super) async fn engine_info(&self) -> Result<EngineInfo, RuntimeError> {
        let limit = self.deadlines().look;
        let both = |docker: bollard::Docker| async move { Ok((docker.version().await?, docker.info().await?)) };
        let (version, info) = self.call(INFO, Object::Engine, limit, both).await?;
        let cpus = info.ncpu.and_then(|n| u64::try_from(n).ok()).unwrap_or(0);
        self.shared.cpus.store(cpus, Ordering::Relaxed);
        let api_version = version.api_version.unwrap_or_default();
        let mut features = self.features_at(&api_version);
        features.extend((info.memory_limit == Some(false)).then(|| proto::node::FEATURE_NO_MEMORY_CGROUP.to_owned()));
        Ok(EngineInfo {
            version: version.version.unwrap_or_default(),
            features,
            api_version,
            os: info.os_type.unwrap_or_default(),
            arch: info.architecture.unwrap_or_default(),
            cpus,
            memory_bytes: info.mem_total.and_then(|n| u64::try_from(n).ok()).unwrap_or(0),
        })
    }

    pub(super) async fn engine_ping(&self) -> Result<(), RuntimeError> {
        let ping = |docker: bollard::Docker| async move { docker.ping().await };
        self.call("ping", Object::Engine, self.deadlines().look_within_list, ping).await.map(drop)
    }

    pub(super) async fn engine_dir(&self) -> Option<std::path::PathBuf> {
        let info = |docker: bollard::Docker| async move { docker.info().await };
        Some(self.call(INFO, Object::Engine, self.deadlines().look, info).await.ok()?.docker_root_dir?.into())
    }

    pub(super) async fn image_info(&self, reference: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        match self.image_inspected(reference).await {
            Ok(inspected) => Ok(Some(image::info(inspected))),
            Err(RuntimeError::NotFound { .. }) => Ok(None),
            Err(other) => Err(other),
        }
    }

    pub(super) async fn image_entrypoint(&self, reference: &str) -> Result<Option<Vec<String>>, RuntimeError> {
        Ok(self.image_inspected(reference).await?.config.and_then(|c| c.entrypoint).filter(|e| !e.is_empty()))
    }

    async fn image_inspected(&self, reference: &str) -> Result<ImageInspect, RuntimeError> {
        let limit = self.deadlines().look;
        self.call(IMAGE, Object::Image(reference), limit, |docker| async move {
            match docker.inspect_image(reference, None::<InspectImageOptions>).await {
                // bollard cannot decode the `"RootFS":{}` of an image that the containerd store has only unpacked.
                Err(Error::JsonDataError { .. } | Error::JsonSerdeError { .. }) => {
                    let path = format!("/images/{}/json", plain::encode(reference));
                    image::without_layers(plain::get(self.socket_path(), &path).await?).map_err(Error::from)
                }
                answer => answer,
            }
        })
        .await
    }

    pub(super) async fn all_images(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let limit = self.deadlines().look;
        let listed = self.call(LIST, Object::Engine, limit, |docker| async move {
            docker.list_images(None::<ListImagesOptions>).await
        });
        Ok(listed.await?.into_iter().map(|image| image.id).collect())
    }

    pub(super) async fn image_of_container(&self, id: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        let image = self.look_at(id, self.deadlines().look).await?.image;
        if image.is_empty() { Ok(None) } else { self.image_info(&image).await }
    }

    /// Does not force, so Docker refuses if a container uses the image or it has several tags.
    pub(super) async fn remove_unused_image(&self, id: &str) -> Result<(), RuntimeError> {
        let options = RemoveImageOptions { force: false, noprune: false, ..RemoveImageOptions::default() };
        let limit = self.deadlines().remove;
        let removed = self.call(REMOVE, Object::Image(id), limit, |docker| async move {
            docker.remove_image(id, Some(options), None).await
        });
        super::gone_is_fine(removed.await.map(drop))
    }

    pub(super) async fn digest_in_registry(
        &self,
        reference: &str,
        access: &RegistryAccess,
    ) -> Result<String, RuntimeError> {
        let (thing, limit) = (Object::Image(reference), self.deadlines().registry);
        let (login, problem) = self.login(reference, access).await;
        let asked = self.call(REGISTRY, thing, limit, |docker| async move {
            logged_in(docker, login).inspect_registry_image(reference, None).await
        });
        let missing = || RuntimeError::NotFound { what: format!("the digest of `{reference}`") };
        asked.await.map_err(|error| explained(error, problem))?.descriptor.digest.ok_or_else(missing)
    }

    pub(super) async fn confirm_digest(&self, reference: &str) -> bool {
        let (_, digest) = image::split_reference(reference);
        if !self.shared.in_registry.lock().contains(digest)
            && self.digest_in_registry(reference, &Default::default()).await.is_ok()
        {
            self.shared.in_registry.lock().insert(digest.to_owned());
        }
        self.shared.in_registry.lock().contains(digest)
    }

    /// The host's own login is read anew each time, because a cloud's token lasts only hours. Also returns why it could
    /// not be had.
    async fn login(&self, reference: &str, access: &RegistryAccess) -> (Option<Login>, Option<String>) {
        let granted = [Permission::HostLogins].into();
        if access.host_logins && NodePolicy(&self.features_at("")).allows(Permission::HostLogins, &granted) {
            let registry = proto::image_name::registry(reference);
            match DockerConfig::of(|name| std::env::var(name).ok()).login(&registry).await {
                Ok(None) => {}
                Ok(login) => return (login, None),
                Err(cause) => {
                    tracing::warn!(registry, cause, "cannot get this host's registry credentials");
                    return (access.login.clone(), Some(cause));
                }
            }
        }
        (access.login.clone(), None)
    }

    pub(super) async fn name_if_free(&self, reference: &str, name: &str) -> Result<(), RuntimeError> {
        if self.image_info(name).await?.is_some() {
            return Ok(());
        }
        let (repository, tag) = image::split_reference(name);
        let options = TagImageOptions { repo: Some(repository.to_owned()), tag: Some(tag.to_owned()) };
        let limit = self.deadlines().look;
        self.call(NAME, Object::Image(reference), limit, |docker| async move {
            docker.tag_image(reference, Some(options)).await
        })
        .await
    }

    /// The image reference for a new container: the readable tag if it still points to the pinned image, else the pin.
    pub(super) async fn known_name(&self, request: &CreateRequest) -> Result<String, RuntimeError> {
        let (project, spec) = (&request.assignment.service.project, &request.assignment.container);
        for reference in translate::image_references(project, spec).into_iter().filter(|one| *one != spec.image) {
            let Some(pinned) = self.image_info(&reference).await? else { continue };
            let is_same = self.image_info(&spec.image).await?.is_some_and(|named| named.id == pinned.id);
            return Ok(if is_same { spec.image.clone() } else { reference });
        }
        Ok(translate::image_reference(spec).into_owned())
    }

    pub(super) async fn pull_image(
        &self,
        reference: &str,
        platform: Option<&str>,
        access: &RegistryAccess,
    ) -> Result<(), RuntimeError> {
        let _turn = self.shared.pulls.acquire().await.ok();
        let (login, problem) = self.login(reference, access).await;
        let pulled = self.pull_to_the_end(reference, platform, login).await;
        if pulled.is_ok()
            && let Ok(Some(image)) = self.image_info(reference).await
        {
            self.shared.in_registry.lock().insert(image.id);
        }
        let pulled = pulled.map_err(|error| match error {
            RuntimeError::Refused { cause, .. } | RuntimeError::Conflict { cause, .. } => {
                RuntimeError::Pull { image: reference.to_owned(), cause: pull_cause(&cause) }
            }
            RuntimeError::NotFound { what } => {
                RuntimeError::Pull { image: reference.to_owned(), cause: pull_cause(&format!("manifest for {what}")) }
            }
            other => other,
        });
        pulled.map_err(|error| explained(error, problem))
    }

    /// Reads the progress stream to its end, because Docker aborts a pull when the client disconnects.
    async fn pull_to_the_end(
        &self,
        reference: &str,
        platform: Option<&str>,
        login: Option<Login>,
    ) -> Result<(), RuntimeError> {
        let (name, tag) = image::split_reference(reference);
        let options = CreateImageOptions {
            from_image: Some(name.to_owned()),
            tag: Some(tag.to_owned()),
            platform: platform.unwrap_or_default().to_owned(),
            ..CreateImageOptions::default()
        };
        let thing = Object::Image(reference);
        let docker = self.call(PULL, thing, self.deadlines().look, |docker| async move { Ok(docker) }).await?;
        let mut progress = logged_in(docker, login).create_image(Some(options), None, None);
        let silence = self.deadlines().pull_silence;
        loop {
            match tokio::time::timeout(silence, progress.next()).await {
                // Report a failed pull, not an unknown outcome: no container state is in doubt.
                Err(_) => {
                    let cause = format!("no progress for {} s; the registry is slow or unreachable", silence.as_secs());
                    return Err(RuntimeError::Pull { image: reference.to_owned(), cause });
                }
                Ok(None) => return Ok(()),
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => return Err(self.failed(PULL, thing, error)),
            }
        }
    }
}

/// A client whose requests carry the login. bollard's own way encodes some passwords so that the engine drops them.
fn logged_in(docker: bollard::Docker, login: Option<Login>) -> bollard::Docker {
    let Some(login) = login else { return docker };
    docker.with_request_modifier(move |mut request| {
        if let Ok(value) = login.header().parse() {
            request.headers_mut().insert("x-registry-auth", value);
        }
        request
    })
}

/// Adds why the host's own login could not be had, which is then the likely cause.
fn explained(mut error: RuntimeError, problem: Option<String>) -> RuntimeError {
    if let (RuntimeError::Refused { cause, .. } | RuntimeError::Pull { cause, .. }, Some(problem)) =
        (&mut error, problem)
    {
        *cause = format!("{cause} (on this node, {problem})");
    }
    error
}
