//! Checks a request's head and brings it into the form in which it is routed and forwarded. Pure.
//!
//! hyper has parsed it. Refused here is what a service could read differently from the gateway.

use std::borrow::Cow;
use std::fmt::Write;
use std::net::IpAddr;

use http::header::{CONNECTION, COOKIE, HOST, TE, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, Version};

use crate::error_page::ErrorPage;
use crate::headers::{
    has_token, has_unknown_coding, header_value, is_alias, is_hop_by_hop, joined, remove_hop_by_hop, remove_where,
    tokens,
};
use crate::limits::HEAD_MAX_BYTES;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// What a trusted proxy may say about the URL that its client asked for.
const OF_URL: [&str; 3] = ["x-forwarded-host", "x-forwarded-port", "x-forwarded-prefix"];
const BAD_HOST: ErrorPage = ErrorPage(StatusCode::BAD_REQUEST, "The request needs exactly one valid Host header.");

/// Leaves one `Host`, a target that is a path, and no hop-by-hop header but those of an upgrade and `TE: trailers`.
/// Returns the host in lower case, without its port.
pub fn normalize(head: &mut Parts) -> Result<String, ErrorPage> {
    if head.method.as_str().eq_ignore_ascii_case(Method::CONNECT.as_str()) {
        return Err(ErrorPage(StatusCode::NOT_IMPLEMENTED, "CONNECT is not supported: this is not a forward proxy."));
    }
    if head.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>() > HEAD_MAX_BYTES {
        return Err(ErrorPage(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "The headers are too large."));
    }
    if head.headers.keys().any(is_hop_by_hop) {
        keep_end_to_end(head)?;
    }
    // RFC 9113, 8.2.3.
    if head.headers.get_all(COOKIE).iter().nth(1).is_some() {
        head.headers.insert(COOKIE, header_value(joined(&head.headers, &COOKIE, b"; ")));
    }
    settle_host(head).ok_or(BAD_HOST)
}

fn keep_end_to_end(head: &mut Parts) -> Result<(), ErrorPage> {
    let headers = &mut head.headers;
    if has_unknown_coding(headers) {
        return Err(ErrorPage(StatusCode::NOT_IMPLEMENTED, "Only the chunked transfer coding is supported."));
    }
    // After an upgrade to h2c, further requests would pass no route's checks.
    let may_upgrade = head.version == Version::HTTP_11
        && has_token(headers, &CONNECTION, "upgrade")
        && tokens(headers, &UPGRADE).all(|t| !["h2", "http", "tls"].iter().any(|p| t.to_ascii_lowercase().contains(p)));
    let upgrade = headers.get(UPGRADE).filter(|value| may_upgrade && value.to_str().is_ok()).cloned();
    let wants_trailers = has_token(headers, &TE, "trailers");
    remove_hop_by_hop(headers);
    if let Some(protocol) = upgrade {
        headers.insert(UPGRADE, protocol);
        headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    }
    if wants_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    Ok(())
}

/// The target's authority wins over `Host` (RFC 9112, 3.2.2).
fn settle_host(head: &mut Parts) -> Option<String> {
    if head.headers.get_all(HOST).iter().nth(1).is_some() {
        return None;
    }
    if let Some(authority) = head.uri.authority() {
        head.headers.insert(HOST, authority.as_str().parse().ok()?);
        head.uri = origin_form(&head.uri)?;
    }
    let (host, port) = split_port(head.headers.get(HOST)?.to_str().ok()?);
    let host = host.strip_suffix('.').unwrap_or(host);
    let is_host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            host.split('.').all(|l| !l.is_empty() && l.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b)))
        }
    };
    (is_host && host.len() <= 253 && port.bytes().all(|b| b.is_ascii_digit())).then(|| host.to_ascii_lowercase())
}

fn split_port(authority: &str) -> (&str, &str) {
    authority.rsplit_once(':').filter(|_| !authority.ends_with(']')).unwrap_or((authority, ""))
}

/// The path as a lenient service would read it: unescaped, with single slashes and without `;parameters`.
/// Dot segments are refused: clients resolve them before they ask.
pub fn lenient_path(path: &str) -> Result<Cow<'_, str>, ErrorPage> {
    let is_plain = |pair: &[u8]| !matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\' | b';' | 128..]);
    if !path.starts_with('/') {
        return Err(ErrorPage::BAD_PATH);
    } else if path.as_bytes().windows(2).all(is_plain) {
        return Ok(Cow::Borrowed(path));
    }
    let mut plain = String::with_capacity(path.len());
    for segment in
        unescaped(path, |byte| byte.is_ascii_graphic() && byte != b'%').ok_or(ErrorPage::BAD_PATH)?.split(['/', '\\'])
    {
        if !plain.ends_with('/') {
            plain.push('/');
        }
        match segment.split(';').next().unwrap_or_default() {
            "." | ".." => return Err(ErrorPage::BAD_PATH),
            name => plain.push_str(name),
        }
    }
    Ok(Cow::Owned(plain))
}

/// The same target, with the path escaped only where it must be, in capitals (RFC 3986, 6.2.2).
pub fn normal_target(uri: &Uri) -> Option<Uri> {
    let path = unescaped(uri.path(), |byte| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte))?;
    uri.query().map_or_else(|| path.parse(), |query| format!("{path}?{query}").parse()).ok()
}

/// Decodes the escapes of the bytes that are `plain`, and escapes what is not printable ASCII.
fn unescaped(path: &str, plain: impl Fn(u8) -> bool) -> Option<String> {
    let (mut bytes, mut text) = (path.bytes(), String::with_capacity(path.len()));
    while let Some(first) = bytes.next() {
        let mut digit = || char::from(bytes.next()?).to_digit(16);
        match if first == b'%' { (digit()? * 16 + digit()?) as u8 } else { first } {
            0 => return None,
            byte if plain(byte) || (first != b'%' && byte.is_ascii_graphic()) => text.push(byte.into()),
            byte => write!(text, "%{byte:02X}").ok()?,
        }
    }
    Some(text)
}

/// Who asks, and whether by HTTPS.
#[derive(Debug, Clone, Copy)]
pub struct Origin {
    pub client: IpAddr,
    pub is_https: bool,
}

/// Sets `X-Forwarded-*` and `X-Real-IP`. What came with the request counts only if `peer` is a trusted proxy, and beyond
/// the request's URL and client only if it is among `trusted_headers`.
pub fn set_forwarded(
    headers: &mut HeaderMap,
    peer: Origin,
    peer_header: &HeaderValue,
    trusts: impl Fn(IpAddr) -> bool,
    trusted_headers: &[String],
) -> Origin {
    let (mut origin, mut chain, mut real_ip) = (peer, peer_header.clone(), peer_header.clone());
    let is_trusted = trusts(peer.client);
    if is_trusted {
        let earlier = joined(headers, &FORWARDED_FOR, b", ");
        // From the right: the first address that is not a trusted proxy's may have invented those before it.
        for hop in
            earlier.rsplit(|b| *b == b',').map_while(|hop| str::from_utf8(hop).ok()?.trim().parse::<IpAddr>().ok())
        {
            origin.client = if trusts(origin.client) { hop.to_canonical() } else { break };
        }
        if !earlier.is_empty() {
            chain = header_value([&earlier, &b", "[..], peer_header.as_bytes()].concat());
        }
        real_ip = header_value(origin.client.to_string());
        origin.is_https |= headers.get(FORWARDED_PROTO).is_some_and(|scheme| scheme == "https");
    }
    remove_where(headers, |name| {
        let is_believed = || is_trusted && (OF_URL.contains(&name) || trusted_headers.iter().any(|one| one == name));
        // `Proxy` would become HTTP_PROXY in a CGI program.
        (name.get(..12).is_some_and(|start| is_alias(start, "x-forwarded-")) && !is_believed())
            || is_alias(name, "x-real-ip")
            || matches!(name, "forwarded" | "proxy")
    });
    headers.reserve(5);
    describe_url(headers, origin);
    let scheme = if origin.is_https { "https" } else { "http" };
    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(scheme));
    headers.insert(FORWARDED_FOR, chain);
    headers.insert(REAL_IP, real_ip);
    origin
}

/// Adds the host and port that a trusted proxy has not named.
fn describe_url(headers: &mut HeaderMap, origin: Origin) {
    let Some(host) = headers.get(HOST).cloned() else { return };
    let usual = HeaderValue::from_static(if origin.is_https { "443" } else { "80" });
    let port = Some(split_port(host.to_str().unwrap_or_default()).1).filter(|port| !port.is_empty());
    headers.entry(FORWARDED_PORT).or_insert(port.map_or(usual, |port| header_value(port.to_owned())));
    headers.entry(FORWARDED_HOST).or_insert(host);
}

/// For a route with forward auth. That must decide about the host by which the request was routed, and many load
/// balancers pass on whatever a client has written into these headers.
pub fn forget_claimed_url(headers: &mut HeaderMap, origin: Origin) {
    remove_where(headers, |name| OF_URL.contains(&name));
    describe_url(headers, origin);
}

/// Path and query.
pub fn target(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("/", |target| target.as_str())
}

/// The path and query of a URL.
pub fn origin_form(url: &Uri) -> Option<Uri> {
    let target = url.path_and_query()?;
    // That of `http://a.test?x` lacks its slash.
    if target.as_str().starts_with('?') {
        format!("/{}", target.as_str()).parse().ok()
    } else {
        Some(target.clone().into())
    }
}
