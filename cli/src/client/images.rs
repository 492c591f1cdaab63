//! Pins a spec's image names to ids or digests before the spec is sent.

use std::sync::Arc;
use std::time::Duration;

use proto::id::ServiceName;
use proto::spec::ProjectSpec;
use proto::v1;
use tonic::Request;

use super::Client;

/// Timeout for resolving images. After it the apply continues with unpinned names.
const DEADLINE: Duration = Duration::from_secs(8);

impl Client {
    /// Pins the images in `spec` and returns warnings. An unresolved one is pinned later, by the first node to pull.
    pub async fn settle_images(&self, spec: &mut ProjectSpec) -> Vec<String> {
        let mut request = Request::new(v1::ResolveImagesRequest { project: Some((&*spec).into()) });
        request.set_timeout(DEADLINE);
        let mut control = self.control();
        let asked = control.resolve_images(request);
        let Ok(Ok(answer)) = tokio::time::timeout(DEADLINE, asked).await else { return Vec::new() };
        let answer = answer.into_inner();
        for (name, image) in answer.services {
            let service = name.parse().ok().and_then(|name: ServiceName| spec.services.get_mut(&name));
            if let Some(service) = service {
                let container = Arc::make_mut(&mut service.container);
                (container.image_id, container.image_digest) = (image.image_id, image.image_digest);
            }
        }
        let old = |name: &String| {
            format!(
                "the registry did not say which image `{name}` has now (`pull_policy: always`): it keeps the one it has; apply again later"
            )
        };
        answer.unanswered.iter().map(old).collect()
    }
}
