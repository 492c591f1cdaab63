//! The calls of the gRPC service `Console`.

use proto::v1;
use proto::v1::console_client::ConsoleClient;

use super::transport::Channel;
use super::{CallError, Client};

impl Client {
    pub async fn caller(&self) -> Result<v1::GetCallerResponse, CallError> {
        let (this, request) = (self.clone(), v1::GetCallerRequest {});
        self.read("opening the console", request, async move |_, r| this.console_client().get_caller(r).await).await
    }

    pub async fn publication(&self) -> Result<v1::Publication, CallError> {
        let (this, request) = (self.clone(), v1::GetPublicationRequest {});
        let call = async move |_, r| this.console_client().get_publication(r).await;
        self.read("reading the console's settings", request, call).await
    }

    /// An empty host stops publishing.
    pub async fn publish(
        &self,
        host: &str,
        provider: Option<v1::OpenIdProvider>,
    ) -> Result<v1::Publication, CallError> {
        let (this, request) =
            (self.clone(), v1::PublishRequest { request: self.next_id(), host: host.to_owned(), provider });
        let call = async move |_, r| this.console_client().publish(r).await;
        self.change("changing the console's settings", request, call).await
    }

    pub async fn create_link(&self, request: v1::CreateLinkRequest) -> Result<v1::CreateLinkResponse, CallError> {
        let this = self.clone();
        self.read("creating a sign-in link", request, async move |_, r| this.console_client().create_link(r).await)
            .await
    }

    fn console_client(&self) -> ConsoleClient<Channel> {
        ConsoleClient::new(self.transport.channel())
    }
}
