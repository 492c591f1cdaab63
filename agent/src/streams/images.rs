//! Gets the images of a service that is about to move to this node, in the same way as its task will.

use async_trait::async_trait;
use proto::id::{BlobDigest, ProjectName};
use proto::login::RegistryAccess;
use proto::spec::{ContainerSpec, PullPolicy};
use proto::streams::Output;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Outputs, StreamError, Streams, problem};
use crate::artifacts::Artifacts;
use crate::engine::StepFailure;
use crate::files::BlobSource;
use crate::images::garbage_collection::OwnImages;
use crate::worker::{ImageRequest, ImageSource};

/// The logins that came with the request, by image. Servers hand out nothing else to a node that has no task yet.
#[derive(Debug)]
struct GivenAccess(BTreeMap<String, RegistryAccess>);

#[async_trait]
impl BlobSource for GivenAccess {
    async fn fetch(&self, _: &BlobDigest) -> Result<Vec<u8>, String> {
        Err("the node has no task that uses it".to_owned())
    }

    async fn registry_access(&self, _: &ProjectName, image: &str) -> RegistryAccess {
        self.0.get(image).cloned().unwrap_or_default()
    }
}

impl Streams {
    pub(super) async fn get_images(&self, action: v1::GetImagesAction, outputs: &Outputs) -> Result<(), StreamError> {
        outputs.send(Output::Ready(v1::StreamReady::default())).await?;
        let project = action.project.parse().map_err(|error| problem(format!("{error}")))?;
        let spec = ContainerSpec::try_from(*action.container.unwrap_or_default());
        let spec = spec.map_err(|error| problem(format!("{error}")))?;
        let granted = action.granted.iter().filter_map(|word| word.parse().ok()).collect();
        let access = action.access.into_iter().map(|(image, access)| (image, access.into()));
        let given: Arc<dyn BlobSource> = Arc::new(GivenAccess(access.collect()));
        let artifacts = Artifacts::new(&self.data_dir, Arc::clone(&self.runtime), Arc::clone(&given));
        let (own, limit) = (OwnImages::of(&self.data_dir), self.image_limit.clone());
        let source = ImageSource::new(Arc::clone(&self.runtime), given, artifacts, own, limit);
        let policy = if spec.pull == PullPolicy::Never { PullPolicy::Never } else { PullPolicy::Missing };
        match Box::pin(source.get(ImageRequest { project: &project, spec: &spec, granted: &granted }, policy)).await {
            Ok(_) => Ok(()),
            Err(StepFailure::Unknown(why) | StepFailure::Fetch(why) | StepFailure::Refused(why)) => Err(problem(why)),
        }
    }
}
