//! Turns a REST request into a gRPC request.

use bytes::{BufMut, Bytes};
use futures_util::{TryFutureExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use serde_json::json;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderValue, Method, Request, Uri, Version, header};

use super::body::SharedBody;
use super::from_json::Reader;
use super::routes::{Route, Segment};

/// The body is read and parsed only when the call asks for it, which is after the gate has let the caller in.
pub(super) fn to_grpc(route: &'static Route, request: Request<SharedBody>) -> Request<Body> {
    let (parts, body) = request.into_parts();
    let message = message(route, parts.uri.clone(), body);
    call(route, parts, message)
}

/// A call of the route with this encoded message.
pub(super) fn call(
    route: &'static Route,
    parts: Parts,
    message: impl Future<Output = Result<Vec<u8>, Status>> + Send + 'static,
) -> Request<Body> {
    let mut call = Request::new(Body::new(StreamBody::new(stream::once(message.map_ok(frame)))));
    *call.method_mut() = Method::POST;
    *call.version_mut() = Version::HTTP_2;
    *call.uri_mut() = Uri::from_static(route.rights.call);
    *call.extensions_mut() = parts.extensions;
    let headers = call.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(super::GRPC));
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    for (name, value) in
        parts.headers.iter().filter(|(name, _)| *name == header::AUTHORIZATION || *name == proto::STALE)
    {
        headers.insert(name, value.clone());
    }
    call
}

/// The request's encoded message, from its body, path and query.
async fn message(route: &Route, uri: Uri, body: SharedBody) -> Result<Vec<u8>, Status> {
    let text = body.read(route.rights.json_max_bytes(), route.rights.is_public()).await?;
    let json = if text.is_empty() { Ok(json!({})) } else { serde_json::from_slice(&text) };
    let json = json.map_err(|error| Status::invalid_argument(format!("the request body is not JSON: {error}")))?;
    let mut reader = Reader::default();
    let mut message = reader.message(route.call.input(), json, "");
    for (segment, text) in route.segments.iter().zip(uri.path().split('/')) {
        // Valid names need no percent-encoding.
        if let Segment::Parameter { field, .. } = segment {
            reader.parameter(&mut message, field, text);
        }
    }
    for (field, text) in form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
        reader.parameter(&mut message, &field, &text);
    }
    reader.finish()?;
    Ok(message.encode_to_vec())
}

fn frame(encoded: Vec<u8>) -> Frame<Bytes> {
    let mut frame = vec![0];
    frame.put_u32(u32::try_from(encoded.len()).unwrap_or(u32::MAX));
    frame.extend(encoded);
    Frame::data(frame.into())
}
