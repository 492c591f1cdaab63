//! Carries out a route's middlewares: before the request is forwarded, and in reverse order on its response.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::header::{CONNECTION, CONTENT_LENGTH, HOST, SET_COOKIE, STRICT_TRANSPORT_SECURITY, UPGRADE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode, Uri};
use ipnet::IpNet;
use proto_route::{Cors, GatewaySettings, Middleware, address_ranges, header, rule};

use crate::basic_auth::PasswordCheck;
use crate::compress;
use crate::config::RouteConfig;
use crate::content::Content;
use crate::cors;
use crate::error_page::ErrorPage;
use crate::forward::{self, Forwarding};
use crate::headers::{header_value, is_alias, remove_where};
use crate::own_response::{EarlyResponse, redirect, too_many_requests};
use crate::rate_limit::RateLimiter;
use crate::request::{Origin, lenient_path, origin_form, target};
use crate::request_body::RequestBody;
use crate::rewrite::Pattern;
use crate::upstream::{Protocol, Upstream};
use crate::wait::Wait;

const AUTH_WITHIN: Duration = Duration::from_secs(30);

type Headers = Vec<(HeaderName, HeaderValue)>;

/// A [`Middleware`], parsed and with its state.
#[derive(Debug)]
pub enum Step {
    Allow(Vec<IpNet>),
    RateLimit(RateLimiter),
    BasicAuth(Box<PasswordCheck>),
    ForwardAuth(AuthService),
    BodyLimit(u64),
    Redirect { pattern: Pattern, replacement: String, permanent: bool },
    RedirectToHttps { permanent: bool },
    StripPrefix(Vec<String>),
    RewritePath(Pattern, String),
    Headers { request: Headers, response: Headers, plain_response: Headers },
    Cors(Cors),
    Compress(u64),
}

#[derive(Debug)]
pub struct RoutedRequest<'a> {
    pub head: &'a mut Parts,
    pub host: &'a str,
    pub origin: Origin,
    pub settings: &'a GatewaySettings,
    pub body_max: u64,
    pub accepts_gzip: bool,
    /// What the patterns of its middlewares have cost so far.
    pub pattern_steps: usize,
    /// The `Set-Cookie` headers that forward auth has for the client.
    pub cookies: Vec<HeaderValue>,
}

#[derive(Debug)]
pub struct AuthService {
    upstream: Option<Arc<Upstream>>,
    url: Uri,
    copy_headers: Vec<HeaderName>,
    copy_cookies: Vec<String>,
}

impl Step {
    pub fn new(
        middleware: &Middleware,
        route: &RouteConfig,
        upstream: &mut impl FnMut(&str, u16) -> Arc<Upstream>,
    ) -> Result<Step, String> {
        let headers = |map: BTreeMap<String, String>| {
            map.iter().map(|(name, value)| header(name, value)).collect::<Result<_, _>>()
        };
        Ok(match middleware.clone() {
            Middleware::Allow(ranges) => Step::Allow(address_ranges(&ranges)?),
            Middleware::RateLimit(limit) => Step::RateLimit(RateLimiter::new(&limit, Instant::now())),
            Middleware::BasicAuth(auth) => Step::BasicAuth(Box::new(PasswordCheck::new(auth)?)),
            Middleware::ForwardAuth(auth) => {
                let url = auth.uri()?;
                let upstream =
                    route.auth_services.get(&auth.url).map(|name| upstream(name, url.port_u16().unwrap_or(80)));
                let names = auth.copy_headers.iter().map(|name| header(name, "").map(|(name, _)| name));
                let copy_headers = names.collect::<Result<_, _>>()?;
                Step::ForwardAuth(AuthService { upstream, url, copy_headers, copy_cookies: auth.copy_cookies })
            }
            Middleware::BodyLimit(bytes) => Step::BodyLimit(bytes),
            Middleware::Redirect(to) => Step::Redirect {
                pattern: Pattern::new(&to.pattern)?,
                replacement: to.replacement,
                permanent: to.permanent,
            },
            Middleware::RedirectToHttps(permanent) => Step::RedirectToHttps { permanent },
            Middleware::StripPrefix(prefixes) => {
                Step::StripPrefix(prefixes.iter().map(|p| rule::path(p)).collect::<Result<_, _>>()?)
            }
            Middleware::RewritePath(rewrite) => Step::RewritePath(Pattern::new(&rewrite.pattern)?, rewrite.replacement),
            Middleware::Headers(changes) => {
                let response: Headers = headers(changes.response)?;
                let is_plain =
                    |(name, _): &&(HeaderName, _)| !changes.hsts_https_only || name != STRICT_TRANSPORT_SECURITY;
                let plain_response = response.iter().filter(is_plain).cloned().collect();
                Step::Headers { request: headers(changes.request)?, response, plain_response }
            }
            Middleware::Cors(rules) => Step::Cors(rules),
            Middleware::Compress(bytes) => Step::Compress(bytes),
            Middleware::Named(name) => {
                return Err(format!("the servers sent no definition of the middleware `{name}`; report this bug"));
            }
        })
    }

    pub fn denies(&self, client: IpAddr) -> bool {
        matches!(self, Step::Allow(ranges) if !ranges.iter().any(|range| range.contains(&client)))
    }

    pub async fn before(&self, request: &mut RoutedRequest<'_>) -> EarlyResponse {
        let Origin { client, is_https } = request.origin;
        match self {
            Step::Allow(_) => {
                return self
                    .denies(client)
                    .then(|| ErrorPage(StatusCode::FORBIDDEN, "Access from your IP address is not allowed.").into());
            }
            Step::RateLimit(limiter) => return limiter.wait(client, Instant::now()).map(too_many_requests),
            Step::BasicAuth(check) => return Box::pin(check.run(&mut request.head.headers, client)).await,
            Step::ForwardAuth(service) => {
                return Box::pin(service.ask(request.head, &mut request.cookies))
                    .await
                    .unwrap_or_else(|page| Some(page.into()));
            }
            Step::Redirect { pattern, replacement, permanent } => {
                let url = request.url();
                return match pattern.replace_all(&url, replacement, &mut request.pattern_steps) {
                    Ok(location) => Some(redirect(location.filter(|location| *location != url)?, *permanent)),
                    Err(page) => Some(page.into()),
                };
            }
            Step::RedirectToHttps { permanent } => return (!is_https).then(|| request.redirect_to_https(*permanent)),
            Step::StripPrefix(prefixes) => return request.strip_prefix(prefixes),
            Step::RewritePath(pattern, replacement) => return request.rewrite_path(pattern, replacement),
            Step::BodyLimit(bytes) => request.body_max = request.body_max.min(*bytes),
            Step::Headers { request: changes, .. } => change(&mut request.head.headers, changes),
            Step::Cors(rules) => return cors::preflight(rules, request.head),
            Step::Compress(_) => request.accepts_gzip = compress::is_accepted(&request.head.headers),
        }
        None
    }

    pub fn after(&self, request: &RoutedRequest<'_>, response: &mut Response<Content>) {
        match self {
            Step::Headers { response: changes, .. } if request.origin.is_https => {
                change(response.headers_mut(), changes)
            }
            Step::Headers { plain_response: changes, .. } => change(response.headers_mut(), changes),
            Step::Cors(rules) => cors::allow(rules, request.head, response.headers_mut()),
            Step::Compress(min_bytes) => compress::apply(response, request.accepts_gzip, *min_bytes),
            _ => {}
        }
    }
}

fn change(headers: &mut HeaderMap, changes: &Headers) {
    remove_where(headers, |found| changes.iter().any(|(name, _)| is_alias(found, name.as_str())));
    headers.extend(changes.iter().filter(|(_, value)| !value.is_empty()).cloned());
}

fn cookie_name(set_cookie: &HeaderValue) -> &[u8] {
    set_cookie.as_bytes().split(|byte| *byte == b'=').next().unwrap_or_default().trim_ascii()
}

impl RoutedRequest<'_> {
    fn url(&self) -> String {
        let authority = self.head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or(self.host);
        let scheme = if self.origin.is_https { "https" } else { "http" };
        format!("{scheme}://{}{}", authority.to_ascii_lowercase(), target(self.head))
    }

    pub fn redirect_to_https(&self, permanent: bool) -> Response<Content> {
        redirect(format!("https://{}{}{}", self.host, self.settings.port_suffix(true), target(self.head)), permanent)
    }

    /// Whole segments only: `/apiadmin` must not become `/admin`.
    fn strip_prefix(&mut self, prefixes: &[String]) -> EarlyResponse {
        let uri = self.head.uri.clone();
        let (prefix, rest) = prefixes.iter().find_map(|prefix| {
            let is_whole = |rest: &&str| rest.is_empty() || rest.starts_with('/') || prefix.ends_with('/');
            Some((prefix, uri.path().strip_prefix(prefix).filter(is_whole)?))
        })?;
        self.head.headers.insert("x-forwarded-prefix", header_value(prefix.clone()));
        self.set_path(rest)
    }

    /// As in Traefik, the service is told of the earlier path, unless that only got a prefix.
    fn rewrite_path(&mut self, pattern: &Pattern, replacement: &str) -> EarlyResponse {
        let path = match pattern.replace_all(self.head.uri.path(), replacement, &mut self.pattern_steps) {
            Ok(path) => path?,
            Err(page) => return Some(page.into()),
        };
        if pattern.regex.as_str() != "^" {
            self.head.headers.insert("x-replaced-path", header_value(self.head.uri.path().to_owned()));
        }
        self.set_path(&path)
    }

    /// The cookies of forward auth replace those of the same name in the response.
    pub fn pass_cookies(&self, response: &mut HeaderMap) {
        if self.cookies.is_empty() {
            return;
        }
        let is_replaced = |own: &HeaderValue| self.cookies.iter().any(|cookie| cookie_name(cookie) == cookie_name(own));
        let kept = Vec::from_iter(response.get_all(SET_COOKIE).iter().filter(|own| !is_replaced(own)).cloned());
        response.remove(SET_COOKIE);
        for cookie in kept.into_iter().chain(self.cookies.iter().cloned()) {
            response.append(SET_COOKIE, cookie);
        }
    }

    fn set_path(&mut self, path: &str) -> EarlyResponse {
        let query = self.head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        match format!("/{}{query}", path.strip_prefix('/').unwrap_or(path)).parse::<Uri>() {
            Ok(uri) if lenient_path(uri.path()).is_ok() => self.head.uri = uri,
            _ => return Some(ErrorPage::BAD_PATH.into()),
        }
        None
    }
}

impl AuthService {
    async fn ask(&self, head: &mut Parts, cookies: &mut Vec<HeaderValue>) -> Result<EarlyResponse, ErrorPage> {
        let (Some(upstream), Some(authority), Some(path)) =
            (&self.upstream, self.url.authority(), origin_form(&self.url))
        else {
            return Err(ErrorPage::REFUSED);
        };
        let mut question = head.clone();
        (question.method, question.uri) = (Method::GET, path);
        remove_where(&mut question.headers, |name| [CONNECTION, CONTENT_LENGTH, UPGRADE].iter().any(|n| n == name));
        for (name, value) in [
            ("host", authority.as_str()),
            ("x-forwarded-method", head.method.as_str()),
            ("x-forwarded-uri", target(head)),
        ] {
            question.headers.insert(name, header_value(value.to_owned()));
        }
        let how = Forwarding {
            upstream,
            protocol: Protocol { is_simple: true, ..Protocol::default() },
            idle_timeout: AUTH_WITHIN,
            sticky: None,
            is_use: true,
        };
        let answer = forward::send(&how, &question, RequestBody::default(), &mut Wait::default()).await;
        let answer =
            answer.map_err(|page| ErrorPage(page.0, "The authentication service (forward auth) is not responding."))?;
        if !answer.status().is_success() {
            return if answer.status().is_informational() { Err(ErrorPage::BAD_ANSWER) } else { Ok(Some(answer)) };
        }
        let is_passed =
            |cookie: &&HeaderValue| self.copy_cookies.iter().any(|name| name.as_bytes() == cookie_name(cookie));
        cookies.extend(answer.headers().get_all(SET_COOKIE).iter().filter(is_passed).cloned());
        // The client must not supply them, even if the answer has none.
        remove_where(&mut head.headers, |found| self.copy_headers.iter().any(|name| is_alias(found, name.as_str())));
        for (name, value) in answer.headers().iter().filter(|(name, _)| self.copy_headers.contains(name)) {
            head.headers.append(name, value.clone());
        }
        Ok(None)
    }
}
