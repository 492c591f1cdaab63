//! Reaches BuildKit on an engine that lacks `/grpc` and `/session`, and serves gRPC as plain HTTP/2 on its socket.
//!
//! Callers get the same two connections as from those endpoints, so a node can relay them for a ctl of any version.
//!
//! # Guarantees
//! The socket itself is never handed out. It also serves Docker's whole API over HTTP/2, and whoever may only build on
//! a node could start a privileged container through it.

use bytes::{Buf, Bytes, BytesMut};
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use std::io;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::platform::{self, LocalStream};

const GRPC: &str = "application/grpc";
const CONTROL: &str = "/moby.buildkit.v1.Control/";
/// The services that builds use.
const SERVICES: [&str; 2] = [CONTROL, "/containerd.services.content.v1.Content/"];
const UNIMPLEMENTED: &str = "12";
/// BuildKit's own limit.
const MESSAGE_MAX_BYTES: usize = 16 << 20;
/// The status of a failed build contains its Dockerfile.
const HEADERS_MAX_BYTES: u32 = 1 << 20;
/// A flag for compression, and the length.
const PREFIX_BYTES: usize = 5;
const CHUNK_BYTES: usize = 32 << 10;

type Body = UnsyncBoxBody<Bytes, io::Error>;

/// What `Control.Session` carries in both directions.
#[derive(Clone, PartialEq, Message)]
struct BytesMessage {
    #[prost(bytes = "bytes", tag = "1")]
    data: Bytes,
}

#[derive(Debug, Clone)]
pub(crate) struct DirectGrpc(SendRequest<Body>);

impl DirectGrpc {
    /// Fails unless BuildKit answers on this connection to the engine.
    pub async fn open(socket: LocalStream) -> io::Result<DirectGrpc> {
        let client = http2::Builder::new(TokioExecutor::new()).max_header_list_size(HEADERS_MAX_BYTES).clone();
        let (sender, connection) = client.handshake(TokioIo::new(socket)).await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        let empty = Full::new(framed(Bytes::new())).map_err(io::Error::other).boxed_unsync();
        let (engine, probe) = (DirectGrpc(sender), control_call("ListWorkers").body(empty).map_err(io::Error::other)?);
        let (head, body) = engine.clone().send(probe).await?.into_parts();
        let body = Limited::new(body, MESSAGE_MAX_BYTES).collect().await.map_err(io::Error::other)?;
        match body.trailers().unwrap_or(&head.headers).get("grpc-status") {
            Some(status) if status != UNIMPLEMENTED => Ok(engine),
            _ => Err(io::ErrorKind::Unsupported.into()),
        }
    }

    /// A connection for calls to BuildKit.
    pub fn control(self) -> io::Result<LocalStream> {
        let (ours, theirs) = platform::pair()?;
        let service = hyper::service::service_fn(move |request| self.clone().forward(request));
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(ours), service));
        Ok(theirs)
    }

    /// A connection on which BuildKit calls us. Its bytes travel as the messages of one call.
    pub fn session<'a>(self, headers: impl Iterator<Item = (String, &'a str)>) -> io::Result<LocalStream> {
        let (ours, theirs) = platform::pair()?;
        let (reader, mut writer) = platform::split(ours);
        let messages = futures_util::stream::unfold(reader, |mut reader| async move {
            let mut data = BytesMut::with_capacity(CHUNK_BYTES);
            reader.read_buf(&mut data).await.ok().filter(|count| *count > 0)?;
            Some((io::Result::Ok(Frame::data(framed(data.freeze()))), reader))
        });
        let request =
            headers.fold(control_call("Session"), |request, (name, value)| request.header(name, value.as_bytes()));
        let request = request.body(StreamBody::new(messages).boxed_unsync()).map_err(io::Error::other)?;
        tokio::spawn(async move {
            // If the session ends early, so does the build, and it says why.
            if let Ok(response) = self.clone().send(request).await {
                let _ = unframe(response.into_body(), &mut writer).await;
            }
            let _ = writer.shutdown().await;
            drop(self);
        });
        Ok(theirs)
    }

    async fn forward(self, mut request: Request<Incoming>) -> io::Result<Response<Body>> {
        if !SERVICES.iter().any(|service| request.uri().path().starts_with(service)) {
            let refusal = Response::builder().header(CONTENT_TYPE, GRPC).header("grpc-status", UNIMPLEMENTED);
            return refusal.body(Body::default()).map_err(io::Error::other);
        }
        // The engine chooses between gRPC and Docker's API by this header alone.
        request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(GRPC));
        Ok(self.send(request.map(boxed)).await?.map(boxed))
    }

    async fn send(mut self, request: Request<Body>) -> io::Result<Response<Incoming>> {
        self.0.ready().await.map_err(io::Error::other)?;
        self.0.send_request(request).await.map_err(io::Error::other)
    }
}

fn control_call(method: &str) -> http::request::Builder {
    Request::post(format!("http://docker{CONTROL}{method}")).header(CONTENT_TYPE, GRPC).header("te", "trailers")
}

fn boxed(body: Incoming) -> Body {
    body.map_err(io::Error::other).boxed_unsync()
}

/// Without data, this is the empty message of any type.
fn framed(data: Bytes) -> Bytes {
    let message = BytesMessage { data }.encode_to_vec();
    [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into()
}

async fn unframe(mut body: Incoming, writer: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    let mut received = BytesMut::new();
    while let Some(frame) = body.frame().await {
        received.extend_from_slice(&frame.map_err(io::Error::other)?.into_data().unwrap_or_default());
        while let Some(data) = take_message(&mut received)? {
            writer.write_all(&data).await?;
        }
    }
    Ok(())
}

/// The data of the first message, once all of it is there.
fn take_message(received: &mut BytesMut) -> io::Result<Option<Bytes>> {
    let Some(&[compression, length @ ..]) = received.first_chunk::<PREFIX_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes(length) as usize;
    if compression != 0 || length > MESSAGE_MAX_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    if received.len() < PREFIX_BYTES + length {
        return Ok(None);
    }
    received.advance(PREFIX_BYTES);
    Ok(Some(BytesMessage::decode(received.split_to(length).freeze()).map_err(io::Error::other)?.data))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An engine that echoes each request's body, and says what it was asked. Only BuildKit's status varies.
    async fn engine(status: &'static str) -> io::Result<DirectGrpc> {
        let (ours, theirs) = platform::pair()?;
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let response = Response::builder().header("grpc-status", status).header("path", request.uri().path());
            let response = response.header("asked-as", &request.headers()[CONTENT_TYPE]);
            std::future::ready(response.body(request.into_body()))
        });
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(theirs), service));
        DirectGrpc::open(ours).await
    }

    #[tokio::test]
    async fn a_build_reaches_nothing_but_buildkit() {
        let control = DirectGrpc::open(engine("0").await.unwrap().control().unwrap()).await.unwrap();
        let ask = |path: &str| {
            let request = Request::post(format!("http://docker{path}")).header(CONTENT_TYPE, "application/json");
            control.clone().send(request.body(Body::default()).unwrap())
        };
        let refused = ask("/containers/create").await.unwrap();
        assert!(refused.headers()["grpc-status"] == UNIMPLEMENTED && !refused.headers().contains_key("path"));
        assert_eq!(ask("/moby.buildkit.v1.Control/../containers/create").await.unwrap().headers()["asked-as"], GRPC);
    }

    #[tokio::test]
    async fn an_engine_without_buildkit_is_noticed() {
        assert_eq!(engine(UNIMPLEMENTED).await.unwrap_err().kind(), io::ErrorKind::Unsupported);
    }

    #[tokio::test]
    async fn a_session_carries_bytes_both_ways_until_it_is_closed() {
        let (mut reader, mut writer) = platform::split(engine("0").await.unwrap().session(std::iter::empty()).unwrap());
        let (sent, mut echoed) = (Vec::from_iter((0..251_u8).cycle().take(1 << 20)), Vec::new());
        let write = async { writer.write_all(&sent).await.and(writer.shutdown().await) };
        tokio::try_join!(write, reader.read_to_end(&mut echoed)).unwrap();
        assert!(echoed == sent, "{} bytes came back", echoed.len());
    }
}
