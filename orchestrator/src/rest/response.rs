//! Turns a gRPC response into JSON, a stream into server-sent events, and an error into an HTTP status.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::stream;
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use prost::Message;
use prost_reflect::{MessageDescriptor, MethodDescriptor};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Response, StatusCode, header};

use super::{DESCRIPTION_PATH, EVENTS, JSON, routes, to_json};
use crate::errors;

/// A quiet stream sends a comment this often, so that proxies keep it and a vanished reader is noticed.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// Bytes before a gRPC message: a flag and its length.
const PREFIX_BYTES: usize = 5;

pub(super) fn with_type(kind: &'static str, text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(text.into())));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn error_line(status: &Status) -> String {
    to_json::line(routes::error_message(), &errors::to_message(status).encode_to_vec()).unwrap_or_default()
}

pub(super) fn error(status: &Status) -> Response<Body> {
    let mut response = with_type(JSON, error_line(status));
    *response.status_mut() = match errors::refusal_of(status).reason.as_str() {
        errors::TOO_LARGE => StatusCode::PAYLOAD_TOO_LARGE,
        _ => errors::describe(status.code()).1,
    };
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

/// 404, or 405 if the path allows other methods.
pub(super) fn no_route(allowed: &[&str]) -> Response<Body> {
    let mut response = error(&Status::unimplemented(format!(
        "no route has this method and path; see {DESCRIPTION_PATH} for the available routes"
    )));
    if let Ok(allowed) = HeaderValue::try_from(allowed.join(", "))
        && !allowed.is_empty()
    {
        *response.status_mut() = StatusCode::METHOD_NOT_ALLOWED;
        response.headers_mut().insert(header::ALLOW, allowed);
    }
    response
}

pub(super) async fn from_grpc(call: &MethodDescriptor, body: Body) -> Response<Body> {
    let mut messages = Messages { kind: call.output(), body, buffer: BytesMut::new() };
    if call.is_server_streaming() {
        return with_type(EVENTS, "").map(|_| events(messages));
    }
    match messages.next().await {
        Ok(Some(line)) => with_type(JSON, line),
        Ok(None) => error(&errors::unexpected(&"the response contains no message")),
        Err(status) => error(&status),
    }
}

/// An event for each message, and a last one named `end` or `error`.
fn events(messages: Messages) -> Body {
    Body::new(StreamBody::new(stream::unfold(Some(messages), async |messages| {
        let mut messages = messages?;
        let (event, rest) = match tokio::time::timeout(KEEPALIVE, messages.next()).await {
            Err(_) => (":\n\n".to_owned(), Some(messages)),
            Ok(Ok(Some(line))) => (format!("data: {line}\n"), Some(messages)),
            Ok(Ok(None)) => ("event: end\ndata: {}\n\n".to_owned(), None),
            Ok(Err(status)) => (format!("event: error\ndata: {}\n", error_line(&status)), None),
        };
        Some((Ok::<_, Status>(Frame::data(Bytes::from(event))), rest))
    })))
}

/// The messages of a gRPC response.
struct Messages {
    kind: MessageDescriptor,
    body: Body,
    buffer: BytesMut,
}

impl Messages {
    /// The next one as a line of JSON. Cancel-safe.
    async fn next(&mut self) -> Result<Option<String>, Status> {
        loop {
            let end = self.buffer.get(1..PREFIX_BYTES).map(|mut length| PREFIX_BYTES + length.get_u32() as usize);
            if let Some(end) = end.filter(|end| *end <= self.buffer.len()) {
                return to_json::line(self.kind.clone(), &self.buffer.split_to(end)[PREFIX_BYTES..]).map(Some);
            }
            let frame = self
                .body
                .frame()
                .await
                .ok_or_else(|| Status::unavailable("the response was interrupted; send the request again"))??;
            match frame.data_ref() {
                Some(data) => self.buffer.extend_from_slice(data),
                None => return frame.trailers_ref().and_then(errors::in_headers).map_or(Ok(None), Err),
            }
        }
    }
}
