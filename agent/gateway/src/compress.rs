//! Chooses gzip for text that the service has not compressed itself.

use bytes::Bytes;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, VARY,
};
use http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::content::{Content, Gzip};
use crate::headers::{has_token, header_value, tokens};

pub fn is_accepted(request: &HeaderMap) -> bool {
    tokens(request, &ACCEPT_ENCODING).any(|offer| {
        let (coding, weight) = offer.split_once(';').unwrap_or((offer, "q=1"));
        let weight = weight.split_once('=').and_then(|(_, number)| number.parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight > Some(0.0)
    })
}

pub fn apply(response: &mut Response<Content>, is_accepted: bool, min_bytes: u64) {
    let is_worth_it = response.body().length().is_none_or(|length| length >= min_bytes.max(1));
    let (is_whole, headers) = (response.status() != StatusCode::PARTIAL_CONTENT, response.headers_mut());
    if !is_worth_it || !is_whole || !is_compressible(headers) {
        return;
    }
    headers.append(VARY, HeaderValue::from_static("accept-encoding"));
    if !is_accepted {
        return;
    }
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    if let Some(tag) = headers.get_mut(ETAG).filter(|tag| tag.as_bytes().starts_with(b"\"")) {
        *tag = header_value([b"W/", tag.as_bytes()].concat());
    }
    let content = std::mem::replace(response.body_mut(), Content::Own(Bytes::new()));
    *response.body_mut() = Content::Gzip(Box::new(Gzip::new(content)));
}

fn is_compressible(headers: &HeaderMap) -> bool {
    let kind = tokens(headers, &CONTENT_TYPE).next().and_then(|kind| kind.split(';').next()).unwrap_or_default();
    let is_text =
        kind.starts_with("text/") || ["json", "xml", "javascript", "wasm"].iter().any(|end| kind.ends_with(end));
    is_text
        && kind != "text/event-stream"
        && !kind.starts_with("application/grpc")
        && !headers.contains_key(CONTENT_ENCODING)
        && !has_token(headers, &CACHE_CONTROL, "no-transform")
}
