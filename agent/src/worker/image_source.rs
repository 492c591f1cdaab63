//! Gets a task its images: from the engine, from other nodes, or from a registry.

use proto::assignment::Assignment;
use proto::compat::causes::NOT_SHIPPED;
use proto::id::ProjectName;
use proto::needs::Grants;
use proto::spec::{ContainerSpec, PullPolicy};
use std::sync::Arc;

use super::step_failure::step_failure;
use crate::artifacts::Artifacts;
use crate::concurrency::{ConcurrencyLimit, Permit};
use crate::engine::StepFailure;
use crate::files::BlobSource;
use crate::images::garbage_collection::OwnImages;
use crate::images::{self};
use crate::runtime::translate::image_reference;
use crate::runtime::{ContainerRuntime, ImageInfo, RuntimeError};

/// Images pulled or loaded at once. A project gets fewer, so that its slow registry holds up no other project.
const AT_ONCE: usize = 4;
const AT_ONCE_PER_PROJECT: usize = 3;

/// A node has one, which all its image sources share.
pub type ImageLimit = ConcurrencyLimit<()>;

/// The container whose images are needed, and whose it is.
#[derive(Debug, Clone, Copy)]
pub struct ImageRequest<'a> {
    pub project: &'a ProjectName,
    pub spec: &'a ContainerSpec,
    pub granted: &'a Grants,
}

impl ImageRequest<'_> {
    pub fn of(task: &Assignment) -> ImageRequest<'_> {
        ImageRequest { project: &task.service.project, spec: &task.container, granted: &task.granted }
    }
}

#[derive(Debug, Clone)]
pub struct ImageSource {
    runtime: Arc<dyn ContainerRuntime>,
    cluster: Arc<dyn BlobSource>,
    artifacts: Artifacts,
    own: OwnImages,
    limit: ImageLimit,
}

impl ImageSource {
    pub fn new(
        runtime: Arc<dyn ContainerRuntime>,
        cluster: Arc<dyn BlobSource>,
        artifacts: Artifacts,
        own: OwnImages,
        limit: ImageLimit,
    ) -> ImageSource {
        ImageSource { runtime, cluster, artifacts, own, limit }
    }

    async fn permit(&self, request: ImageRequest<'_>) -> Permit {
        self.limit.take((), request.project.as_str(), AT_ONCE_PER_PROJECT, AT_ONCE).await
    }

    /// The task's own image. Those that it mounts are in the engine afterwards, too. It is safe to abandon.
    pub async fn get(&self, request: ImageRequest<'_>, policy: PullPolicy) -> Result<ImageInfo, StepFailure> {
        let image = self.own_image(request, policy).await?;
        self.mounted_images(request).await.map_err(|error| step_failure(&error))?;
        for (id, name) in request.spec.mounted_builds() {
            self.load(request, id, name).await?;
        }
        Ok(image)
    }

    async fn load(&self, request: ImageRequest<'_>, id: &str, name: &str) -> Result<(), StepFailure> {
        let _permit = self.permit(request).await;
        let remedy = "to upload the image again, run `ctl apply` on a machine that has the image";
        let lacking = |why| StepFailure::Fetch(format!("image `{name}` {NOT_SHIPPED}: {why}; {remedy}"));
        self.artifacts.load_image(request.project, id).await.map_err(lacking)
    }

    async fn own_image(&self, request: ImageRequest<'_>, policy: PullPolicy) -> Result<ImageInfo, StepFailure> {
        let (project, spec, failed) = (request.project, request.spec, |error| step_failure(&error));
        let reference = &*image_reference(spec);
        match (images::find(&*self.runtime, project, spec).await.map_err(failed)?, policy) {
            (Some(image), PullPolicy::Missing | PullPolicy::Never) => return Ok(image),
            // The image was pinned for this release, and the registry was consulted then.
            (Some(image), PullPolicy::Always) if spec.has_fixed_image() => return Ok(image),
            (None, PullPolicy::Never) if spec.image_id.is_empty() => {
                let why =
                    format!("image `{reference}` is not on this node and `pull_policy: never` forbids pulling it");
                return Err(StepFailure::Fetch(why));
            }
            _ => {}
        }
        // Check permissions first, to avoid a useless transfer.
        self.runtime.admits(spec, request.granted).await.map_err(failed)?;
        if spec.image_id.is_empty() {
            self.pull(request, &spec.image, reference, spec.platform.as_deref()).await.map_err(failed)?;
        } else {
            self.load(request, &spec.image_id, &spec.image).await?;
        }
        if !spec.image_digest.is_empty() {
            // The tag is cosmetic; the digest decides which image runs.
            let _ = self.runtime.name_image(reference, &spec.image).await;
        }
        let gone = || {
            StepFailure::Fetch(format!(
                "image `{reference}` was fetched, but Docker cannot find it for the required platform; check \
                 that the image is built for this node's architecture"
            ))
        };
        images::find(&*self.runtime, project, spec).await.map_err(failed)?.ok_or_else(gone)
    }

    /// Pulls missing images for `type: image` mounts, which Docker does not pull itself.
    async fn mounted_images(&self, request: ImageRequest<'_>) -> Result<(), RuntimeError> {
        for reference in request.spec.mounted_images() {
            match self.runtime.image(reference).await? {
                None => self.pull(request, reference, reference, None).await?,
                Some(image) if proto::artifact::belongs_to_others(&image.names, request.project) => {
                    return Err(RuntimeError::NotFound { what: format!("image `{reference}`") });
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// `name` is what the task's spec says, and `reference` what that is pinned to.
    async fn pull(
        &self,
        request: ImageRequest<'_>,
        name: &str,
        reference: &str,
        platform: Option<&str>,
    ) -> Result<(), RuntimeError> {
        let before = self.runtime.images().await;
        let _permit = self.permit(request).await;
        let access = self.cluster.registry_access(request.project, name).await;
        self.runtime.pull(reference, platform, &access).await?;
        if let Some(image) = self.runtime.image(reference).await? {
            self.own.note_new(&image.id, before);
        }
        Ok(())
    }
}
