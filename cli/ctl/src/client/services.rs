//! The calls of the gRPC services `Services` and `History`.

use std::collections::BTreeMap;

use super::transport::Channel;
use proto::v1;
use proto::v1::history_client::HistoryClient;
use proto::v1::services_client::ServicesClient;

use super::{CallError, Client};

/// Room for the samples of 50 000 tasks.
const USAGE_MAX_BYTES: usize = 64 << 20;

impl Client {
    pub async fn change_lifecycle(
        &self,
        project: &str,
        services: Vec<String>,
        action: v1::LifecycleAction,
    ) -> Result<v1::ApplyProjectResponse, CallError> {
        let request = v1::ChangeLifecycleRequest {
            request: self.next_id(),
            project: project.to_owned(),
            services,
            action: action.into(),
        };
        let this = self.clone();
        self.change("changing the services", request, async move |_, r| this.services().change_lifecycle(r).await).await
    }

    pub async fn run(&self, request: v1::RunRequest) -> Result<v1::ChangeResponse, CallError> {
        let (request, this) = (v1::RunRequest { request: self.next_id(), ..request }, self.clone());
        self.change("creating the container", request, async move |_, r| this.services().run(r).await).await
    }

    pub async fn container(&self, service: v1::ServiceKey) -> Result<v1::GetContainerResponse, CallError> {
        let (request, this) = (v1::GetContainerRequest { service: Some(service) }, self.clone());
        self.read("reading the container's settings", request, async move |_, r| this.services().get_container(r).await)
            .await
    }

    /// An empty `project` or `host` means all.
    pub async fn gateway(&self, project: &str, host: &str) -> Result<v1::GetGatewayResponse, CallError> {
        self.gateway_with(v1::GetGatewayRequest { project: project.to_owned(), host: host.to_owned(), resolved: None })
            .await
    }

    pub async fn gateway_with(&self, request: v1::GetGatewayRequest) -> Result<v1::GetGatewayResponse, CallError> {
        let this = self.clone();
        self.read("reading the routes", request, async move |_, r| this.services().get_gateway(r).await).await
    }

    pub async fn configure_gateway(&self, settings: BTreeMap<String, String>) -> Result<v1::ChangeResponse, CallError> {
        let (request, this) = (v1::ConfigureGatewayRequest { request: self.next_id(), settings }, self.clone());
        self.change("changing the settings", request, async move |_, r| this.services().configure_gateway(r).await)
            .await
    }

    pub async fn put_middlewares(
        &self,
        middlewares: BTreeMap<String, v1::MiddlewareSteps>,
        replace: bool,
    ) -> Result<v1::ChangeResponse, CallError> {
        let (request, this) =
            (v1::PutMiddlewaresRequest { request: self.next_id(), middlewares, replace }, self.clone());
        self.change("defining middlewares", request, async move |_, r| this.services().put_middlewares(r).await).await
    }

    pub async fn remove_middlewares(&self, names: Vec<String>) -> Result<v1::ChangeResponse, CallError> {
        let (request, this) = (v1::RemoveMiddlewaresRequest { request: self.next_id(), names }, self.clone());
        self.change("removing middlewares", request, async move |_, r| this.services().remove_middlewares(r).await)
            .await
    }

    pub async fn usage(&self, request: v1::GetUsageRequest) -> Result<v1::GetUsageResponse, CallError> {
        let this = self.clone();
        self.read("reading resource usage", request, async move |_, r| this.node_history().get_usage(r).await).await
    }

    pub async fn previous_logs(
        &self,
        request: v1::GetPreviousLogsRequest,
    ) -> Result<v1::GetPreviousLogsResponse, CallError> {
        let this = self.clone();
        self.read("reading previous logs", request, async move |_, r| this.node_history().get_previous_logs(r).await)
            .await
    }

    /// `None` if the server is too old to check hosts.
    pub async fn check_hosts(&self) -> Result<Option<v1::CheckHostsResponse>, CallError> {
        let this = self.clone();
        let call = async move |_, request| match this.node_history().check_hosts(request).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(tonic::Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        };
        self.read("checking the hosts", v1::CheckHostsRequest {}, call).await
    }

    /// `None` if the server is too old to know what nodes have.
    pub async fn volumes(&self, project: &str, sizes: bool) -> Result<Option<v1::ListVolumesResponse>, CallError> {
        let request = v1::ListVolumesRequest { project: project.to_owned(), sizes };
        let this = self.clone();
        let call = async move |_, request| match this.node_history().list_volumes(request).await {
            Err(status) if status.code() == tonic::Code::Unimplemented => Ok(tonic::Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        };
        self.read("listing the volumes", request, call).await
    }

    /// Empty if the server is too old to tell.
    pub async fn preview_undo(&self, project: &str, service: &str) -> Result<v1::PreviewUndoResponse, CallError> {
        let request = v1::PreviewUndoRequest { project: project.to_owned(), service: service.to_owned() };
        let this = self.clone();
        let call = async move |_, request| match this.node_history().preview_undo(request).await {
            // The undo itself says better that there is no such project.
            Err(status) if matches!(status.code(), tonic::Code::Unimplemented | tonic::Code::NotFound) => {
                Ok(tonic::Response::new(v1::PreviewUndoResponse::default()))
            }
            answer => answer,
        };
        self.read("comparing the releases", request, call).await
    }

    fn services(&self) -> ServicesClient<Channel> {
        ServicesClient::new(self.transport.channel())
    }

    fn node_history(&self) -> HistoryClient<Channel> {
        HistoryClient::new(self.transport.channel()).max_decoding_message_size(USAGE_MAX_BYTES)
    }
}
