//! The calls of the gRPC service `Alerts`.

use std::time::Duration;

use proto::v1;
use proto::v1::alerts_client::AlertsClient;

use super::transport::Channel;
use super::{CallError, Client};

/// Longer than the server waits for a receiver.
const TEST_DEADLINE: Duration = Duration::from_secs(45);

impl Client {
    pub async fn alerts(&self, request: v1::GetAlertsRequest) -> Result<v1::GetAlertsResponse, CallError> {
        let this = self.clone();
        self.read("reading the alerts", request, async move |_, r| this.alerts_client().get_alerts(r).await).await
    }

    pub async fn channels(&self, project: &str) -> Result<v1::GetChannelsResponse, CallError> {
        let (this, request) = (self.clone(), v1::GetChannelsRequest { project: project.to_owned() });
        self.read("reading the channels", request, async move |_, r| this.alerts_client().get_channels(r).await).await
    }

    pub async fn put_channel(&self, request: v1::PutChannelRequest) -> Result<v1::AlertChannel, CallError> {
        let (this, request) = (self.clone(), v1::PutChannelRequest { request: self.next_id(), ..request });
        self.change("adding the channel", request, async move |_, r| this.alerts_client().put_channel(r).await).await
    }

    pub async fn remove_channel(&self, name: &str) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) =
            (self.clone(), v1::RemoveChannelRequest { request: self.next_id(), name: name.to_owned() });
        self.change("removing the channel", request, async move |_, r| this.alerts_client().remove_channel(r).await)
            .await
    }

    pub async fn test_channel(&self, name: &str) -> Result<v1::TestChannelResponse, CallError> {
        let (this, request) = (self.clone(), v1::TestChannelRequest { name: name.to_owned() });
        let call = async move |_, r| this.alerts_client().test_channel(r).await;
        self.unary("testing the channel", request, TEST_DEADLINE, false, call).await
    }

    /// 0 ends the silence.
    pub async fn silence(&self, subject: &str, for_ms: u64) -> Result<v1::ChangeResponse, CallError> {
        let (this, request) =
            (self.clone(), v1::SilenceRequest { request: self.next_id(), subject: subject.to_owned(), for_ms });
        self.change("silencing alerts", request, async move |_, r| this.alerts_client().silence(r).await).await
    }

    fn alerts_client(&self) -> AlertsClient<Channel> {
        AlertsClient::new(self.transport.channel()).max_decoding_message_size(proto::limits::SERVER_MESSAGE_MAX_BYTES)
    }
}
