//! Sends a call to another server, either buffered so that it can be retried, or streamed.

use bytes::{Bytes, BytesMut};
use http_body::{Body as _, Frame};
use proto::calls::request_max_bytes;
use proto::compat::causes::ASK_AGAIN;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Request, Response, Uri};
use tonic::transport::Channel;
use tower::Service;

use crate::access::anonymous_body::AnonymousBody;
use crate::access::{CallContext, Caller, delegation};
use crate::engine::model::Asker;
use crate::raft::Peers;

/// Streams that a slow reader can stall. Each gets its own connection so that it blocks no other call.
const BULK: [&str; 4] =
    ["/wherry.v1.Tasks/", "/wherry.v1.AgentStreams/", "/wherry.v1.Control/Logs", "/wherry.v1.Agents/PushLog"];
/// Bytes before a gRPC message: a flag and its length.
const FRAME_BYTES: usize = 5;

/// A request whose body has been read whole.
#[derive(Debug)]
pub(super) struct BufferedRequest {
    parts: Parts,
    call: Arc<CallContext>,
    body: Bytes,
    _anonymous: Option<AnonymousBody>,
}

// === impl BufferedRequest ===

impl BufferedRequest {
    pub(super) async fn of(request: Request<Body>) -> Result<BufferedRequest, Status> {
        let call = CallContext::of(request.extensions())?;
        let (parts, body) = request.into_parts();
        let mut anonymous = (*call.caller() == Caller::Nobody).then(AnonymousBody::default);
        let (body, _) = whole(body, request_max_bytes(parts.uri.path()) + FRAME_BYTES, anonymous.as_mut()).await?;
        Ok(BufferedRequest { parts, call, body, _anonymous: anonymous })
    }

    /// A copy of the request for the local handler.
    pub(super) fn again(&self) -> Request<Body> {
        Request::from_parts(self.parts.clone(), Body::new(BufferedBody::new(self.body.clone(), None)))
    }

    /// Checks that the caller is still authorized.
    pub(super) fn still(&self) -> Result<(), Status> {
        self.call.still()
    }

    /// A copy of the request for another server, with headers that name the original caller.
    pub(super) fn for_another(&self) -> Request<Body> {
        addressed(self.again(), &self.call.for_servers())
    }
}

fn addressed(request: Request<Body>, asker: &Asker) -> Request<Body> {
    let (mut parts, body) = request.into_parts();
    parts.extensions.clear();
    delegation::put(&mut parts.headers, asker);
    let mut uri = Uri::builder().scheme("http").authority("server.wherry");
    if let Some(path) = parts.uri.path_and_query() {
        uri = uri.path_and_query(path.clone());
    }
    // Cannot fail: the parts come from a valid URI.
    parts.uri = uri.build().unwrap_or_default();
    Request::from_parts(parts, body)
}

/// Forwards a unary call and buffers the whole response.
pub(super) async fn ask(peers: &Peers, address: &str, request: Request<Body>) -> Result<Response<Body>, String> {
    let response = sent(peers.calls(address)?, request).await?;
    let (parts, body) = response.into_parts();
    let (body, trailers) = whole(body, usize::MAX, None).await.map_err(|status| status.message().to_owned())?;
    Ok(Response::from_parts(parts, Body::new(BufferedBody::new(body, trailers))))
}

/// Forwards a call and streams the response. The request is streamed too if `streams` is set.
pub(super) async fn pass(
    peers: &Peers,
    address: &str,
    request: Request<Body>,
    streams: bool,
) -> Result<Response<Body>, String> {
    let request = if streams {
        let call = CallContext::of(request.extensions()).map_err(|status| status.message().to_owned())?;
        addressed(request, &call.for_servers())
    } else {
        match BufferedRequest::of(request).await {
            Ok(kept) => kept.for_another(),
            // The request is at fault, and not the way to the leader.
            Err(status) => return Ok(status.into_http()),
        }
    };
    let is_bulk = BULK.iter().any(|prefix| request.uri().path().starts_with(prefix));
    let channel = if is_bulk { peers.one_stream(address)? } else { peers.calls(address)? };
    let response = sent(channel.clone(), request).await?;
    Ok(response.map(|inner| Body::new(RelayedStream { inner, is_over: false, _channel: channel })))
}

async fn sent(mut channel: Channel, request: Request<Body>) -> Result<Response<Body>, String> {
    std::future::poll_fn(|context| channel.poll_ready(context)).await.map_err(|e| proto::peer::explain(&e))?;
    channel.call(request).await.map_err(|e| proto::peer::explain(&e))
}

/// Reads a body of at most `max` bytes, and its trailers.
async fn whole(
    mut body: Body,
    max: usize,
    mut anonymous: Option<&mut AnonymousBody>,
) -> Result<(Bytes, Option<HeaderMap>), Status> {
    let (mut bytes, mut trailers) = (BytesMut::new(), None);
    while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        match frame?.into_data() {
            Ok(data) if bytes.len() + data.len() > max => {
                let message = format!("a message must not be larger than {} bytes", max.saturating_sub(FRAME_BYTES));
                // Clients know the smaller limits by the code that tonic gives them.
                let is_small = max < proto::limits::MESSAGE_MAX_BYTES;
                return Err(if is_small { Status::out_of_range(message) } else { crate::errors::too_large(&message) });
            }
            Ok(data) => {
                anonymous.as_mut().map_or(Ok(()), |body| body.grow_to(bytes.len() + data.len()))?;
                bytes.extend_from_slice(&data);
            }
            Err(other) => trailers = other.into_trailers().ok(),
        }
    }
    Ok((bytes.freeze(), trailers))
}

struct BufferedBody(VecDeque<Frame<Bytes>>);

impl BufferedBody {
    fn new(body: Bytes, trailers: Option<HeaderMap>) -> BufferedBody {
        let data = (!body.is_empty()).then(|| Frame::data(body));
        BufferedBody(data.into_iter().chain(trailers.map(Frame::trailers)).collect())
    }
}

impl http_body::Body for BufferedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop_front().map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_empty()
    }
}

/// A response stream from another server. A broken connection becomes an UNAVAILABLE status in the trailers.
struct RelayedStream {
    inner: Body,
    is_over: bool,
    /// Keeps the connection open for as long as the stream lives.
    _channel: Channel,
}

impl http_body::Body for RelayedStream {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_over {
            return Poll::Ready(None);
        }
        match Pin::new(&mut self.inner).poll_frame(context) {
            Poll::Ready(Some(Err(error))) => {
                self.is_over = true;
                let mut trailers = HeaderMap::new();
                let status = Status::unavailable(format!(
                    "the connection to the leader was lost ({}){ASK_AGAIN}",
                    error.message()
                ));
                Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
            }
            other => other,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.is_over || self.inner.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_is_kept_with_its_trailers_up_to_a_limit() {
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", "0".parse().expect("a value"));
        let body = || Body::new(BufferedBody::new(Bytes::from_static(b"12345"), Some(trailers.clone())));
        let (bytes, found) = whole(body(), 5, None).await.expect("fits");
        assert_eq!((&bytes[..], found), (&b"12345"[..], Some(trailers.clone())));
        let refused = whole(body(), 4, None).await.expect_err("is too long");
        assert_eq!(refused.code(), tonic::Code::OutOfRange);
    }
}
