//! Requests that are plain HTTP and not gRPC: a program's bearer token, and errors as HTTP status codes.

use proto::join_token::{JoinToken, TokenKind};
use proto::revision::Wall;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Response, StatusCode, header};
use tonic::{Code, Status};

use crate::engine::State;
use crate::engine::model::Grant;

pub(super) fn check(headers: &HeaderMap, state: &State, now: Wall) -> Result<(), Status> {
    let text = headers.get(header::AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Bearer "));
    let shown = text.and_then(|text| JoinToken::read(text, TokenKind::Program).ok());
    // Hashes are compared, so the time that takes says nothing of the secret.
    let known = shown.and_then(|shown| {
        state.tokens().find(|t| t.id == shown.id && t.hash == proto::digest::sha256_hex(&shown.secret))
    });
    match known {
        Some(token) if matches!(token.grant, Grant::Program { .. }) && now < token.expires => Ok(()),
        _ => Err(Status::unauthenticated("a valid bearer token is needed: `ctl token create program` makes one")),
    }
}

/// gRPC sends errors with status 200, which a scraper would take for an empty page.
pub(super) fn with_http_status(response: Response<Body>) -> Response<Body> {
    let Some(status) = Status::from_header_map(response.headers()) else { return response };
    let mut response = Response::new(Body::new(format!("{}\n", status.message())));
    *response.status_mut() = match status.code() {
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound | Code::Unimplemented => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    response
}
