//! Why the gateway answers a request itself. The texts name nothing of the cluster, since anybody can read them.

use http::StatusCode;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorPage(pub StatusCode, pub &'static str);

impl ErrorPage {
    pub const NO_ROUTE: Self = Self(StatusCode::NOT_FOUND, "No route matches this host and path.");
    pub const NOT_READY: Self = Self(StatusCode::SERVICE_UNAVAILABLE, "The service has no ready task.");
    pub const REFUSED: Self = Self(StatusCode::SERVICE_UNAVAILABLE, "The route's configuration is not valid.");
    pub const UNREACHABLE: Self =
        Self(StatusCode::BAD_GATEWAY, "The service does not accept connections on the route's port.");
    pub const BAD_ANSWER: Self = Self(StatusCode::BAD_GATEWAY, "The service did not return a valid response.");
    pub const NO_ANSWER: Self = Self(StatusCode::GATEWAY_TIMEOUT, "The service did not answer in time.");
    pub const SLOW_BODY: Self = Self(StatusCode::REQUEST_TIMEOUT, "The request's body did not arrive in time.");
    pub const LARGE_BODY: Self = Self(StatusCode::PAYLOAD_TOO_LARGE, "The request's body is too large.");
    pub const BAD_BODY: Self = Self(StatusCode::BAD_REQUEST, "The request's body is malformed.");
    pub const LONG_PATH: Self =
        Self(StatusCode::URI_TOO_LONG, "The request is too long for this site. Use a shorter URL.");
    pub const BAD_PATH: Self = Self(StatusCode::BAD_REQUEST, "The path is malformed or ambiguous.");
}
