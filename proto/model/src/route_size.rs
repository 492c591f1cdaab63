//! The size of a route as the protobuf message `Route`, computed without protobuf.
//!
//! Admission limits the sum of these sizes while it applies the log, so every version must get the same number.
//! A test in `proto` compares it with the real encoding. A tag is one byte for a field number below 16, else two.

use std::collections::BTreeMap;

use crate::route::{Middleware, Route};

pub(crate) fn encoded_bytes(route: &Route) -> usize {
    let secrets = route.certificate.iter().map(|secret| delimited(text(&secret.name) + text(&secret.digest)));
    let middlewares = route.middlewares.iter().map(|one| delimited(middleware(one)));
    let optional_texts = route.sticky_cookie.iter().chain(&route.refused).map(|text| delimited(text.len()));
    // The scheme is never the unspecified 0, so it is always written.
    let scheme = varint(1);
    secrets.chain(middlewares).chain(optional_texts).sum::<usize>()
        + text(&route.name)
        + text(&route.rule)
        + texts(&route.domains)
        + texts(&route.entrypoints)
        + route.entrypoints.len()
        + scheme
        + number(route.priority.cast_unsigned())
        + number(route.port)
        + number(route.proxy_protocol)
        + number(route.h2c)
        + number(route.backend_tls)
        + usize::from(route.backend_tls)
        + number(route.from_labels)
        + number(route.port_from_image)
        + route.monitor.as_ref().map_or(0, |rule| 1 + delimited(rule.len()))
        + route.error_percent.map_or(0, |percent| 1 + varint(percent.into()))
        + route.idle_timeout_ms.map_or(0, varint)
}

fn middleware(middleware: &Middleware) -> usize {
    match middleware {
        Middleware::Allow(items) | Middleware::StripPrefix(items) => delimited(texts(items)),
        Middleware::BodyLimit(bytes) | Middleware::Compress(bytes) => varint(*bytes),
        Middleware::RedirectToHttps(permanent) => varint((*permanent).into()),
        Middleware::RateLimit(limit) => {
            delimited(number(limit.average) + number(limit.period_ms) + number(limit.burst))
        }
        Middleware::BasicAuth(auth) => delimited(texts(&auth.users) + text(&auth.realm) + number(auth.remove_header)),
        Middleware::ForwardAuth(auth) => {
            delimited(text(&auth.url) + texts(&auth.copy_headers) + texts(&auth.copy_cookies))
        }
        Middleware::Redirect(to) => delimited(text(&to.pattern) + text(&to.replacement) + number(to.permanent)),
        Middleware::RewritePath(to) => delimited(text(&to.pattern) + text(&to.replacement)),
        Middleware::Headers(changes) => {
            delimited(map(&changes.request) + map(&changes.response) + number(changes.hsts_https_only))
        }
        Middleware::Named(name) => delimited(name.len()),
        Middleware::Cors(cors) => {
            let lists = [&cors.origins, &cors.methods, &cors.headers, &cors.expose_headers].map(|list| texts(list));
            delimited(lists.iter().sum::<usize>() + number(cors.credentials) + number(cors.max_age_s))
        }
    }
}

/// A tag and a number.
fn varint(value: u64) -> usize {
    2 + (value | 1).ilog2() as usize / 7
}

/// A tag, a length and that many bytes.
fn delimited(bytes: usize) -> usize {
    varint(bytes as u64) + bytes
}

/// A number that is left out when it is 0.
fn number(value: impl Into<u64>) -> usize {
    match value.into() {
        0 => 0,
        value => varint(value),
    }
}

/// A string that is left out when it is empty.
fn text(text: &str) -> usize {
    if text.is_empty() { 0 } else { delimited(text.len()) }
}

fn texts(items: &[String]) -> usize {
    items.iter().map(|item| delimited(item.len())).sum()
}

fn map(entries: &BTreeMap<String, String>) -> usize {
    entries.iter().map(|(key, value)| delimited(text(key) + text(value))).sum()
}
