//! Cross-origin requests, as the Fetch standard has them: answers preflights, and marks responses.

use http::header::{
    ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD,
    ORIGIN, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use proto_route::Cors;

use crate::content::Content;
use crate::headers::header_value;
use crate::own_response;

/// `None` if the request is no preflight.
pub fn preflight(cors: &Cors, head: &Parts) -> Option<Response<Content>> {
    let has = |name| head.headers.contains_key(name);
    if head.method != Method::OPTIONS || !has(ORIGIN) || !has(ACCESS_CONTROL_REQUEST_METHOD) {
        return None;
    }
    let mut response = own_response::text(StatusCode::OK, String::new());
    let headers = response.headers_mut();
    set_list(headers, ACCESS_CONTROL_ALLOW_METHODS, &cors.methods);
    set_list(headers, ACCESS_CONTROL_ALLOW_HEADERS, &cors.headers);
    if cors.max_age_s > 0 {
        headers.insert(ACCESS_CONTROL_MAX_AGE, cors.max_age_s.into());
    }
    allow(cors, head, headers);
    Some(response)
}

pub fn allow(cors: &Cors, head: &Parts, headers: &mut HeaderMap) {
    // `*` is sent as it is: the client's origin in its place would let any page use the user's cookies.
    let fits = |allowed: &&String| *allowed == "*" || head.headers.get(ORIGIN).is_some_and(|origin| origin == *allowed);
    if let Some(origin) = cors.origins.iter().find(fits) {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, header_value(origin.clone()));
    }
    if cors.credentials {
        headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    set_list(headers, ACCESS_CONTROL_EXPOSE_HEADERS, &cors.expose_headers);
    headers.append(VARY, HeaderValue::from_static("origin"));
}

fn set_list(headers: &mut HeaderMap, name: HeaderName, items: &[String]) {
    if !items.is_empty() {
        headers.insert(name, header_value(items.join(", ")));
    }
}
