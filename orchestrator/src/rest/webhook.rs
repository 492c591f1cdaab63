//! Turns a forge's `POST /hooks/PROJECT` into the call `NotifySource`. The body is passed on as bytes.

use prost::Message;
use proto::source::{WEBHOOK_MAX_BYTES, WEBHOOK_PATH};
use proto::v1;
use tonic::body::Body;
use tonic::codegen::http::{Method, Request, header};

use super::body::SharedBody;
use super::routes::{self, Route};

/// `None` if the request is no webhook.
pub(super) fn route<B>(request: &Request<B>) -> Option<&'static Route> {
    let is_webhook = request.method() == Method::POST && request.uri().path().starts_with(WEBHOOK_PATH);
    is_webhook.then(|| routes::find(&Method::POST, "/v1/Sources/NotifySource").ok())?
}

pub(super) fn to_grpc(route: &'static Route, request: Request<SharedBody>) -> Request<Body> {
    let (mut parts, body) = request.into_parts();
    parts.headers.remove(header::AUTHORIZATION);
    let text =
        |name: &str| parts.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
    // Bitbucket sends its SHA-256 in the header in which others send a SHA-1.
    let signature =
        Some(text("x-hub-signature-256")).filter(|it| !it.is_empty()).unwrap_or_else(|| text("x-hub-signature"));
    let token = text("x-gitlab-token");
    let project = parts.uri.path().trim_start_matches(WEBHOOK_PATH).to_owned();
    super::request::call(route, parts, async move {
        let body = body.read(WEBHOOK_MAX_BYTES, true).await?;
        Ok(v1::NotifySourceRequest { project, body, signature, token }.encode_to_vec())
    })
}
