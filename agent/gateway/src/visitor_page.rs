//! The HTML page that a browser gets instead of the gateway's plain 502, 503 or 504.
//!
//! It loads nothing, and has no text from the request or about the cluster, except for an operator's message.

use bytes::Bytes;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Method, Response, StatusCode};

use crate::content::Content;
use crate::upstream::{Downtime, Upstream};

const STYLE: &str = ":root{color-scheme:light dark}\
    body{font:1.1rem/1.5 system-ui,sans-serif;max-width:34rem;margin:20vh auto 0;padding:0 1.5rem}\
    h1{font-size:1.6rem}p{white-space:pre-line;overflow-wrap:anywhere}small{opacity:.7}";
const RELOAD: &str = r#"<meta http-equiv="refresh" content="5">"#;
const LATER: &str = "Please try again in a few minutes.";

/// `accept` is the header as the client sent it. A task's own response is left as it is, whatever its status.
pub fn replace(response: &mut Response<Content>, accept: Option<&HeaderValue>, method: &Method, upstream: &Upstream) {
    let status = response.status();
    let is_outage = matches!(status.as_u16(), 502..=504) && matches!(response.body(), Content::Own(_));
    if !is_outage || !accept.is_some_and(prefers_html) {
        return;
    }
    let downtime = upstream.downtime();
    let (title, text, reloads) = match &downtime {
        Some(Downtime::Maintenance(message)) => ("Down for maintenance", &**message, false),
        // A reload would turn the submission of a form into a GET request.
        Some(Downtime::Starting) if method == Method::GET => {
            ("This site is starting", "This page reloads automatically.", true)
        }
        Some(Downtime::Starting) => ("This site is starting", "Please try again in a moment.", false),
        None if status == StatusCode::SERVICE_UNAVAILABLE => ("This site is temporarily unavailable", LATER, false),
        None => ("This site is not responding", LATER, false),
    };
    let (text, reload) = (escaped(text), if reloads { RELOAD } else { "" });
    *response.body_mut() = Content::Own(Bytes::from(format!(
        "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width,initial-scale=1\">{reload}\
         <title>{title}</title><link rel=\"icon\" href=\"data:,\"><style>{STYLE}</style>\n\
         <main><h1>{title}</h1><p dir=\"auto\">{text}</p><small>{status}</small></main></html>\n"
    )));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
}

/// Whether the client names HTML, and weights no other type higher. `*/*` does not count, because programs send it.
fn prefers_html(accept: &HeaderValue) -> bool {
    let (mut html, mut highest) = (0_f32, 0_f32);
    for range in accept.to_str().unwrap_or_default().split(',') {
        let mut parts = range.split(';').map(str::trim);
        let is_html = parts.next().is_some_and(|kind| kind.eq_ignore_ascii_case("text/html"));
        let weight = parts.find_map(|part| part.strip_prefix(['q', 'Q'])?.strip_prefix('='));
        let weight = weight.map_or(1.0, |number| number.parse().unwrap_or(0.0));
        (html, highest) = (if is_html { html.max(weight) } else { html }, highest.max(weight));
    }
    html > 0.0 && html >= highest
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}
