//! The calls of the gRPC service `Sources`.

use proto::v1;
use proto::v1::sources_client::SourcesClient;

use super::transport::Channel;
use super::{CallError, Client};

impl Client {
    /// That of one project, or all if it is empty.
    pub async fn sources(&self, project: &str) -> Result<v1::GetSourcesResponse, CallError> {
        let (this, request) = (self.clone(), v1::GetSourcesRequest { project: project.to_owned() });
        self.read("reading the sources", request, async move |_, r| this.sources_client().get_sources(r).await).await
    }

    pub async fn put_source(&self, request: v1::PutSourceRequest) -> Result<v1::PutSourceResponse, CallError> {
        let (this, request) = (self.clone(), v1::PutSourceRequest { request: self.next_id(), ..request });
        self.change("adding the source", request, async move |_, r| this.sources_client().put_source(r).await).await
    }

    pub async fn remove_source(&self, project: &str) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) =
            (self.clone(), v1::RemoveSourceRequest { request: self.next_id(), project: project.to_owned() });
        self.change("removing the source", request, async move |_, r| this.sources_client().remove_source(r).await)
            .await
    }

    pub async fn steer_source(
        &self,
        project: &str,
        action: v1::SteerSourceAction,
    ) -> Result<v1::ChangeResponse, CallError> {
        let request =
            v1::SteerSourceRequest { request: self.next_id(), project: project.to_owned(), action: action.into() };
        let this = self.clone();
        self.change("changing the source", request, async move |_, r| this.sources_client().steer_source(r).await).await
    }

    pub async fn source_log(
        &self,
        project: &str,
        attempt: u64,
        offset: u64,
    ) -> Result<v1::GetSourceLogResponse, CallError> {
        let (this, request) = (self.clone(), v1::GetSourceLogRequest { project: project.to_owned(), attempt, offset });
        self.read("reading the attempt's log", request, async move |_, r| this.sources_client().get_source_log(r).await)
            .await
    }

    fn sources_client(&self) -> SourcesClient<Channel> {
        SourcesClient::new(self.transport.channel())
    }
}
