//! Protobuf conversions for routes and the gateway's table.

use std::collections::BTreeMap;

use super::ConvertError;
use crate::gateway::{CertificateSource, GatewayTable, ServiceRoute};
use crate::route::{
    AcmeChallenge, BasicAuth, Cors, ForwardAuth, GatewaySettings, HeaderChanges, Middleware, RateLimit, Redirect,
    RewritePath, Route, RouteScheme, RouteSecret,
};
use crate::v1::{self, middleware::Kind};

/// `enumeration!` cannot serve a type of another package.
const SCHEMES: [(RouteScheme, v1::RouteScheme); 5] = [
    (RouteScheme::Https, v1::RouteScheme::Https),
    (RouteScheme::Https, v1::RouteScheme::Unspecified),
    (RouteScheme::Http, v1::RouteScheme::Http),
    (RouteScheme::Both, v1::RouteScheme::Both),
    (RouteScheme::Passthrough, v1::RouteScheme::Passthrough),
];

mirror!(Route {
    name: same,
    rule: same,
    priority: same,
    scheme: via(scheme_to, scheme_from),
    port: port_or_zero,
    h2c: same,
    middlewares: list,
    sticky_cookie: same,
    idle_timeout_ms: same,
    proxy_protocol: same,
    certificate: list,
    domains: same,
    from_labels: same,
    refused: same,
    port_from_image: same,
});
mirror!(RouteSecret { name: same, digest: same });
mirror!(RateLimit { average: same, period_ms: same, burst: same });
mirror!(BasicAuth { users: same, realm: same, remove_header: same });
mirror!(ForwardAuth { url: same, copy_headers: same });
mirror!(Redirect { pattern: same, replacement: same, permanent: same });
mirror!(RewritePath { pattern: same, replacement: same });
mirror!(HeaderChanges { request: same, response: same });
mirror!(Cors { origins: same, methods: same, headers: same, expose_headers: same, credentials: same, max_age_s: same });
mirror!(GatewayTable { settings: via(settings_to, settings_from), routes: list, certificates: list, challenges: list });
mirror!(ServiceRoute { service: message, route: message, auth_services: map });
mirror!(CertificateSource { name: same, blobs: same });
mirror!(AcmeChallenge { host: same, token: same, key_authorization: same });

fn scheme_to(scheme: &RouteScheme) -> i32 {
    SCHEMES.iter().find(|pair| pair.0 == *scheme).map_or(0, |pair| pair.1 as i32)
}

fn scheme_from(field: &str, number: i32) -> Result<RouteScheme, ConvertError> {
    let unknown = || ConvertError::new(format!("{number} is unknown here; its sender may be newer")).under(field);
    SCHEMES.iter().find(|pair| pair.1 as i32 == number).map(|pair| pair.0).ok_or_else(unknown)
}

/// Without defaults, so that a setting which an older agent lacks does no harm until it is used.
fn settings_to(settings: &GatewaySettings) -> BTreeMap<String, String> {
    let defaults = GatewaySettings::default().entries();
    settings.entries().into_iter().filter(|(name, value)| defaults.get(name) != Some(value)).collect()
}

fn settings_from(field: &str, wire: BTreeMap<String, String>) -> Result<GatewaySettings, ConvertError> {
    GatewaySettings::default().with(&wire).map_err(|why| ConvertError::new(why).under(field))
}

impl From<&Middleware> for v1::Middleware {
    fn from(middleware: &Middleware) -> Self {
        let kind = match middleware {
            Middleware::Allow(items) => Kind::Allow(v1::MiddlewareValues { items: items.clone() }),
            Middleware::RateLimit(limit) => Kind::RateLimit(limit.into()),
            Middleware::BasicAuth(auth) => Kind::BasicAuth(auth.into()),
            Middleware::ForwardAuth(auth) => Kind::ForwardAuth(auth.into()),
            Middleware::BodyLimit(bytes) => Kind::BodyLimit(*bytes),
            Middleware::Redirect(redirect) => Kind::Redirect(redirect.into()),
            Middleware::RedirectToHttps(permanent) => Kind::RedirectToHttps(*permanent),
            Middleware::StripPrefix(items) => Kind::StripPrefix(v1::MiddlewareValues { items: items.clone() }),
            Middleware::RewritePath(rewrite) => Kind::RewritePath(rewrite.into()),
            Middleware::Headers(changes) => Kind::Headers(changes.into()),
            Middleware::Cors(cors) => Kind::Cors(cors.into()),
            Middleware::Compress(bytes) => Kind::Compress(*bytes),
        };
        v1::Middleware { kind: Some(kind) }
    }
}

impl TryFrom<v1::Middleware> for Middleware {
    type Error = ConvertError;
    fn try_from(wire: v1::Middleware) -> Result<Self, ConvertError> {
        Ok(match wire.kind.ok_or_else(|| ConvertError::new("is missing; its sender may be newer").under("kind"))? {
            Kind::Allow(values) => Middleware::Allow(values.items),
            Kind::RateLimit(limit) => Middleware::RateLimit(limit.try_into()?),
            Kind::BasicAuth(auth) => Middleware::BasicAuth(auth.try_into()?),
            Kind::ForwardAuth(auth) => Middleware::ForwardAuth(auth.try_into()?),
            Kind::BodyLimit(bytes) => Middleware::BodyLimit(bytes),
            Kind::Redirect(redirect) => Middleware::Redirect(redirect.try_into()?),
            Kind::RedirectToHttps(permanent) => Middleware::RedirectToHttps(permanent),
            Kind::StripPrefix(values) => Middleware::StripPrefix(values.items),
            Kind::RewritePath(rewrite) => Middleware::RewritePath(rewrite.try_into()?),
            Kind::Headers(changes) => Middleware::Headers(changes.try_into()?),
            Kind::Cors(cors) => Middleware::Cors(cors.try_into()?),
            Kind::Compress(bytes) => Middleware::Compress(bytes),
        })
    }
}
