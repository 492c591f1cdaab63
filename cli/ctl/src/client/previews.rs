//! The calls of the gRPC service `Previews`.

use proto::v1;
use proto::v1::previews_client::PreviewsClient;

use super::transport::Channel;
use super::{CallError, Client};

impl Client {
    /// Those of one parent, the one with this project, or all if it is empty.
    pub async fn previews(&self, project: &str) -> Result<v1::GetPreviewsResponse, CallError> {
        let (this, request) = (self.clone(), v1::GetPreviewsRequest { project: project.to_owned() });
        self.read("reading the previews", request, async move |_, r| this.previews_client().get_previews(r).await).await
    }

    pub async fn enable_previews(&self, request: v1::EnablePreviewsRequest) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) = (self.clone(), v1::EnablePreviewsRequest { request: self.next_id(), ..request });
        self.change("enabling previews", request, async move |_, r| this.previews_client().enable_previews(r).await)
            .await
    }

    pub async fn disable_previews(&self, project: &str) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) =
            (self.clone(), v1::DisablePreviewsRequest { request: self.next_id(), project: project.to_owned() });
        self.change("disabling previews", request, async move |_, r| this.previews_client().disable_previews(r).await)
            .await
    }

    pub async fn open_preview(&self, parent: &str, name: &str) -> Result<v1::PreviewSummary, CallError> {
        let (this, request) = (self.clone(), self.preview_request(parent, name));
        self.change("opening the preview", request, async move |_, r| this.previews_client().open_preview(r).await)
            .await
    }

    pub async fn reset_preview(&self, parent: &str, name: &str) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) = (self.clone(), self.preview_request(parent, name));
        self.change("resetting the preview", request, async move |_, r| this.previews_client().reset_preview(r).await)
            .await
    }

    pub async fn remove_preview(&self, parent: &str, name: &str) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) = (self.clone(), self.preview_request(parent, name));
        self.change("removing the preview", request, async move |_, r| this.previews_client().remove_preview(r).await)
            .await
    }

    fn preview_request(&self, parent: &str, name: &str) -> v1::PreviewRequest {
        v1::PreviewRequest { request: self.next_id(), project: parent.to_owned(), name: name.to_owned() }
    }

    fn previews_client(&self) -> PreviewsClient<Channel> {
        PreviewsClient::new(self.transport.channel())
    }
}
