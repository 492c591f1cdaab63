//! What is below `/console/`: the console's files, which need no token, and the REST API for the published console.

use orchestrator_console::files::{self, HEADERS};
use proto::gateway::CONSOLE_PATH;
use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Method, Request, Response, StatusCode, header};

use super::response;
use crate::access::ViaGateway;

/// If the request is for the console, removes the prefix from its path and marks it.
pub(super) fn enter<B>(request: &mut Request<B>) -> bool {
    let rest = request.uri().path_and_query().and_then(|whole| whole.as_str().strip_prefix(CONSOLE_PATH));
    let Some(uri) = rest.filter(|rest| rest.starts_with('/')).and_then(|rest| rest.parse().ok()) else { return false };
    let client = request.headers().get("x-real-ip").and_then(|value| value.to_str().ok()?.parse().ok());
    *request.uri_mut() = uri;
    request.extensions_mut().insert(ViaGateway { client });
    true
}

/// Always compressed: every browser reads gzip. Browsers ask again at each load, and so follow an upgrade.
pub(super) fn file<B>(request: &Request<B>) -> Option<Response<Body>> {
    let file = files::find(request.uri().path()).filter(|_| matches!(*request.method(), Method::GET | Method::HEAD))?;
    let is_cached = request.headers().get(header::IF_NONE_MATCH).is_some_and(|etag| etag == file.etag);
    let has_body = !is_cached && request.method() == Method::GET;
    let mut response = response::with_type(file.media_type, if has_body { file.gzip } else { &[] });
    *response.status_mut() = if is_cached { StatusCode::NOT_MODIFIED } else { StatusCode::OK };
    let caching = [("content-encoding", "gzip"), ("cache-control", "no-cache"), ("etag", file.etag)];
    for (name, value) in HEADERS.into_iter().chain(caching) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    Some(response)
}
