//! Asks the cluster which images a spec's names mean now.

use std::time::Duration;

use proto::spec::ProjectSpec;
use proto::v1;
use tonic::Request;

use super::Client;

/// Timeout for resolving images. After it the apply continues with unpinned names.
const DEADLINE: Duration = Duration::from_secs(8);

impl Client {
    /// An image that stays unresolved is pinned later, by the first node to pull it.
    pub async fn resolve_images(&self, spec: &ProjectSpec) -> v1::ResolveImagesResponse {
        let mut request = Request::new(v1::ResolveImagesRequest { project: Some(spec.into()) });
        request.set_timeout(DEADLINE);
        let mut control = self.control();
        let answer = tokio::time::timeout(DEADLINE, control.resolve_images(request)).await;
        answer.ok().and_then(Result::ok).map(tonic::Response::into_inner).unwrap_or_default()
    }
}
