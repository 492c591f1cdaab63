//! What a route does to a request before it is forwarded, and which values are valid.

use std::collections::BTreeMap;
use std::net::IpAddr;

use http::{HeaderName, HeaderValue, Uri};
use serde::{Deserialize, Serialize};

use crate::values::{address_ranges, regex};

/// A higher cost would let anybody occupy a core for seconds with one wrong password.
const BCRYPT_COST_MAX: u32 = 14;
/// Ends the advice about a password hash, which a Compose file would interpolate.
pub const DOUBLE_DOLLARS: &str = ", with each `$` written as `$$`";
const NAME_MAX_BYTES: usize = 100;
/// Headers that delimit messages. Only the gateway sets them.
const FRAMING: [&str; 4] = ["content-length", "transfer-encoding", "connection", "upgrade"];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Middleware {
    /// Addresses and ranges; other clients get 403.
    Allow(Vec<String>),
    RateLimit(RateLimit),
    BasicAuth(BasicAuth),
    ForwardAuth(ForwardAuth),
    /// The largest request body, in bytes.
    BodyLimit(u64),
    Redirect(Redirect),
    /// Whether the redirect is permanent.
    RedirectToHttps(bool),
    /// Removes the first of these that the path begins with.
    StripPrefix(Vec<String>),
    RewritePath(RewritePath),
    Headers(HeaderChanges),
    Cors(Cors),
    /// The smallest response to compress, in bytes.
    Compress(u64),
    /// One that an admin has defined. Servers put its steps in its place, so nodes never see it. Since State version 11.
    Named(String),
}

/// `average` requests in `period_ms`, for each client address on each node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RateLimit {
    pub average: u32,
    pub period_ms: u64,
    pub burst: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BasicAuth {
    /// Lines of an htpasswd file.
    pub users: Vec<String>,
    pub realm: String,
    /// Keep the password from the service.
    pub remove_header: bool,
}

/// Another service decides: a 2xx answer lets the request through, any other goes to the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForwardAuth {
    /// `http://SERVICE:PORT/PATH`.
    pub url: String,
    /// Copied from its answer to the request.
    pub copy_headers: Vec<String>,
    /// Cookies that its 2xx answer may set in the client. Since State version 11.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copy_cookies: Vec<String>,
}

/// Redirects if the whole URL matches; `replacement` may hold `${1}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Redirect {
    pub pattern: String,
    pub replacement: String,
    pub permanent: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RewritePath {
    pub pattern: String,
    pub replacement: String,
}

/// An empty value removes the header.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeaderChanges {
    pub request: BTreeMap<String, String>,
    pub response: BTreeMap<String, String>,
    /// Leave `Strict-Transport-Security` out of responses over plain HTTP. Since State version 11.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hsts_https_only: bool,
}

/// What pages of other origins may ask for. The gateway answers their preflight requests.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cors {
    /// Such as `https://app.example.com`, or `*`.
    pub origins: Vec<String>,
    pub methods: Vec<String>,
    pub headers: Vec<String>,
    pub expose_headers: Vec<String>,
    pub credentials: bool,
    /// For how long a browser may cache a preflight's answer; 0 leaves it to the browser.
    pub max_age_s: u32,
}

impl Middleware {
    pub const COMPRESS: Middleware = Middleware::Compress(1_024);

    pub fn add_prefix(prefix: &str) -> Middleware {
        let replacement = prefix.trim_end_matches('/').replace('$', "$$");
        Middleware::RewritePath(RewritePath { pattern: "^".to_owned(), replacement })
    }

    pub fn may_restrict_access(&self) -> bool {
        matches!(
            self,
            Middleware::Allow(_) | Middleware::BasicAuth(_) | Middleware::ForwardAuth(_) | Middleware::Named(_)
        )
    }

    pub(crate) fn may_redirect(&self) -> bool {
        matches!(self, Middleware::Redirect(_) | Middleware::RedirectToHttps(_) | Middleware::Named(_))
    }

    pub fn kind(&self) -> &'static str {
        match self {
            Middleware::Allow(_) => "allow",
            Middleware::RateLimit(_) => "rate_limit",
            Middleware::BasicAuth(_) => "basic_auth",
            Middleware::ForwardAuth(_) => "forward_auth",
            Middleware::BodyLimit(_) => "max_body",
            Middleware::Redirect(_) | Middleware::RedirectToHttps(_) => "redirect",
            Middleware::StripPrefix(_) => "strip_prefix",
            Middleware::RewritePath(_) => "rewrite_path",
            Middleware::Headers(_) => "headers",
            Middleware::Cors(_) => "cors",
            Middleware::Compress(_) => "compress",
            Middleware::Named(_) => "named",
        }
    }

    pub fn check(&self) -> Result<(), String> {
        match self {
            Middleware::Allow(list)
            | Middleware::StripPrefix(list)
            | Middleware::BasicAuth(BasicAuth { users: list, .. })
                if list.is_empty() =>
            {
                Err(format!("`{}` is empty; add at least one entry", self.kind()))
            }
            Middleware::Allow(ranges) => address_ranges(ranges).map(drop),
            Middleware::RateLimit(limit) if limit.average == 0 || limit.burst == 0 || limit.period_ms == 0 => {
                Err("a rate limit's average, burst and period must be above 0".to_owned())
            }
            Middleware::BasicAuth(auth) => {
                auth.challenge().and(auth.users.iter().try_for_each(|line| check_user(line)))
            }
            Middleware::ForwardAuth(auth) => {
                auth.uri().and(auth.copy_headers.iter().try_for_each(|name| header(name, "").map(drop)))
            }
            Middleware::Redirect(Redirect { pattern, replacement, .. })
            | Middleware::RewritePath(RewritePath { pattern, replacement }) => {
                regex(pattern).and(header("location", replacement)).map(drop)
            }
            Middleware::StripPrefix(prefixes) => prefixes.iter().try_for_each(|p| crate::rule::path(p).map(drop)),
            Middleware::Headers(HeaderChanges { request, response, .. }) => {
                request.iter().chain(response).try_for_each(|(name, value)| header(name, value).map(drop))
            }
            Middleware::Cors(cors) => [&cors.origins, &cors.methods, &cors.headers, &cors.expose_headers]
                .iter()
                .try_for_each(|list| header("cors", &list.concat()).map(drop)),
            Middleware::Named(name) => {
                let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_".contains(&byte);
                if (1..=NAME_MAX_BYTES).contains(&name.len()) && name.bytes().all(is_valid) {
                    return Ok(());
                }
                Err(format!(
                    "`{name:.100}` is not a valid middleware name; use lower-case letters, digits, `-` and `_`"
                ))
            }
            Middleware::RateLimit(_)
            | Middleware::BodyLimit(_)
            | Middleware::RedirectToHttps(_)
            | Middleware::Compress(_) => Ok(()),
        }
    }
}

impl BasicAuth {
    /// The `WWW-Authenticate` header.
    pub fn challenge(&self) -> Result<(HeaderName, HeaderValue), String> {
        let realm = if self.realm.is_empty() { "restricted" } else { &self.realm };
        header("www-authenticate", &format!("Basic realm={realm:?}"))
    }
}

impl ForwardAuth {
    /// The URL's host, in lower case.
    pub fn service_name(&self) -> Option<String> {
        Some(self.uri().ok()?.host()?.to_ascii_lowercase())
    }

    pub fn port(&self) -> Option<u16> {
        Some(self.uri().ok()?.port_u16().unwrap_or(80))
    }

    pub fn uri(&self) -> Result<Uri, String> {
        let is_service = |uri: &Uri| {
            let port = uri.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
            let host = uri.authority().and_then(|authority| authority.as_str().strip_suffix(&port));
            uri.scheme_str() == Some("http")
                && host.is_some_and(|host| crate::rule::host_name(host).is_ok() && host.parse::<IpAddr>().is_err())
        };
        let uri = self.url.parse().ok().filter(is_service);
        uri.ok_or_else(|| "forward auth must name a service of the cluster, as http://SERVICE:PORT/PATH".to_owned())
    }
}

/// Never quotes the line: it may be a password.
fn check_user(line: &str) -> Result<(), String> {
    let parts: Vec<&str> = line.split_once(':').map_or("", |(_, hash)| hash).split('$').collect();
    let is_cost = |cost: &str| cost.parse().is_ok_and(|cost| (4..=BCRYPT_COST_MAX).contains(&cost));
    match parts[..] {
        ["", "apr1", salt, sum] if salt.len() <= 8 && sum.len() == 22 => Ok(()),
        ["", "2a" | "2b" | "2y", cost, sum] if is_cost(cost) && sum.len() == 53 && sum.is_ascii() => Ok(()),
        _ => Err(format!(
            "a basic auth user must be NAME:HASH (apr1, or bcrypt with cost up to {BCRYPT_COST_MAX}). Create the \
             entry with `htpasswd -n NAME`{DOUBLE_DOLLARS}"
        )),
    }
}

/// A header that a route may set.
pub fn header(name: &str, value: &str) -> Result<(HeaderName, HeaderValue), String> {
    let parsed = name.parse().ok().filter(|name: &HeaderName| !FRAMING.contains(&name.as_str()));
    let parsed = parsed.ok_or_else(|| format!("`{name}` is not a header that a route can set"))?;
    // Unlike `parse`, this accepts text beyond ASCII.
    let value = HeaderValue::from_bytes(value.as_bytes());
    Ok((parsed, value.map_err(|_| format!("the value for `{name}` holds a control character"))?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_value_may_have_any_text_but_no_control_character() {
        assert_eq!(header("x-team", "Müller").unwrap().1.as_bytes(), "Müller".as_bytes());
        assert!(header("x-team", "a\nb").is_err());
    }
}
