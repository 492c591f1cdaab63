//! The gRPC service `AgentStreams`: hands an agent's call to the switchboard.

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use proto::v1;
use proto::v1::agent_streams_server::AgentStreams;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::Dispatcher;
use crate::access::CallContext;
use crate::errors::Answer;

#[tonic::async_trait]
impl AgentStreams for Dispatcher {
    type ServeStream = BoxStream<'static, Result<v1::StreamInput, Status>>;

    async fn serve(&self, request: Request<Streaming<v1::StreamOutput>>) -> Answer<Self::ServeStream> {
        let from = CallContext::of(request.extensions())?.caller().node()?;
        let input = self.inner.switchboard.accept_stream(from, request.into_inner()).await;
        let input = input.ok_or_else(|| {
            Status::not_found("a request, such as `ctl exec`, was cancelled or timed out before this node responded")
        })?;
        Ok(Response::new(ReceiverStream::new(input).map(Ok).boxed()))
    }
}
