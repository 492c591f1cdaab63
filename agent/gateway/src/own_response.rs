//! The responses that the gateway makes itself: error pages, redirects and plain text.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode, header};

use crate::content::Content;
use crate::error_page::ErrorPage;
use crate::headers::header_value;

/// `None` lets the request go on.
pub type EarlyResponse = Option<Response<Content>>;

impl From<ErrorPage> for Response<Content> {
    fn from(ErrorPage(status, why): ErrorPage) -> Self {
        text(status, format!("{status}\n{why}\n"))
    }
}

pub fn text(status: StatusCode, text: String) -> Response<Content> {
    let mut response = Response::new(Content::Own(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// The client repeats its method and body there.
pub fn redirect(location: String, permanent: bool) -> Response<Content> {
    let status = if permanent { StatusCode::PERMANENT_REDIRECT } else { StatusCode::TEMPORARY_REDIRECT };
    with_header(ErrorPage(status, "This page has moved."), (header::LOCATION, header_value(location)))
}

pub fn too_many_requests(wait: Duration) -> Response<Content> {
    let page = ErrorPage(StatusCode::TOO_MANY_REQUESTS, "Try again later.");
    with_header(page, (header::RETRY_AFTER, (wait.as_secs() + 1).into()))
}

pub fn with_header(page: ErrorPage, (name, value): (HeaderName, HeaderValue)) -> Response<Content> {
    let mut response = Response::from(page);
    response.headers_mut().insert(name, value);
    response
}
