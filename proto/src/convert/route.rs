//! Protobuf conversions for routes and the gateway's table.

use std::collections::BTreeMap;

use super::ConvertError;
use crate::gateway::{CertificateSource, GatewayTable, ServiceRoute};
use crate::route::{
    AcmeChallenge, BasicAuth, Cors, ForwardAuth, GatewaySettings, HeaderChanges, Middleware, RateLimit, Redirect,
    RewritePath, Route, RouteScheme, RouteSecret,
};
use crate::v1::{self, middleware::Kind};
use crate::zone::{EntryNode, PublicZone, TxtRecord};

/// Not by `enumeration!`, because an unspecified scheme means HTTPS.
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
    backend_tls: same,
    entrypoints: same,
    middlewares: list,
    sticky_cookie: same,
    monitor: same,
    error_percent: same,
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
mirror!(ForwardAuth { url: same, copy_headers: same, copy_cookies: same });
mirror!(Redirect { pattern: same, replacement: same, permanent: same });
mirror!(RewritePath { pattern: same, replacement: same });
mirror!(HeaderChanges { request: same, response: same, hsts_https_only: same });
mirror!(Cors { origins: same, methods: same, headers: same, expose_headers: same, credentials: same, max_age_s: same });
mirror!(GatewayTable {
    settings: via(settings_to, settings_from),
    routes: list,
    certificates: list,
    challenges: list,
    health_port: port_or_zero,
    local_hosts: same,
    console_servers: same,
    console_ca: same,
    middleware_fingerprints: same,
    zone: message_if
});
mirror!(PublicZone { name: same, name_servers: same, entries: list, delegated: list, challenges: list });
mirror!(EntryNode { node: hex, address: text });
mirror!(TxtRecord { name: same, value: same });
mirror!(ServiceRoute { service: message, route: message, auth_services: map });
mirror!(CertificateSource { name: same, blobs: same });
mirror!(AcmeChallenge { host: same, token: same, key_authorization: same });

fn scheme_to(scheme: &RouteScheme) -> i32 {
    SCHEMES.iter().find(|pair| pair.0 == *scheme).map_or(0, |pair| pair.1 as i32)
}

fn scheme_from(field: &str, number: i32) -> Result<RouteScheme, ConvertError> {
    let unknown = || {
        ConvertError::new(format!(
            "{number} is not a known value; check that ctl, servers and agents run the same version of Wherry"
        ))
        .under(field)
    };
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
            Middleware::Named(name) => Kind::Named(name.clone()),
        };
        v1::Middleware { kind: Some(kind) }
    }
}

impl TryFrom<v1::Middleware> for Middleware {
    type Error = ConvertError;
    fn try_from(wire: v1::Middleware) -> Result<Self, ConvertError> {
        Ok(
            match wire.kind.ok_or_else(|| {
                ConvertError::new("is missing; check that ctl, servers and agents run the same version of Wherry")
                    .under("kind")
            })? {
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
                Kind::Named(name) => Middleware::Named(name),
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    /// Names every field, so that a new one must be added here, and then to `route_size`.
    fn route(length: usize, number: u64) -> Route {
        let text = || "x".repeat(length);
        let texts = || vec![text(); length.min(3)];
        let map = || BTreeMap::from([(text(), text()), ("a".to_owned(), String::new())]);
        let (small, flag) = (number as u32, number > 0);
        let middlewares = vec![
            Middleware::Allow(vec![text(), String::new()]),
            Middleware::RateLimit(RateLimit { average: small, period_ms: number, burst: small }),
            Middleware::BasicAuth(BasicAuth { users: texts(), realm: text(), remove_header: flag }),
            Middleware::ForwardAuth(ForwardAuth { url: text(), copy_headers: texts(), copy_cookies: texts() }),
            Middleware::BodyLimit(number),
            Middleware::Redirect(Redirect { pattern: text(), replacement: text(), permanent: flag }),
            Middleware::RedirectToHttps(flag),
            Middleware::StripPrefix(texts()),
            Middleware::RewritePath(RewritePath { pattern: text(), replacement: text() }),
            Middleware::Headers(HeaderChanges { request: map(), response: map(), hsts_https_only: flag }),
            Middleware::Cors(Cors {
                origins: texts(),
                methods: texts(),
                headers: texts(),
                expose_headers: texts(),
                credentials: flag,
                max_age_s: small,
            }),
            Middleware::Compress(number),
            Middleware::Named(text()),
        ];
        Route {
            name: text(),
            rule: text(),
            priority: number.cast_signed(),
            scheme: SCHEMES[length % SCHEMES.len()].0,
            port: number as u16,
            port_from_image: flag,
            h2c: flag,
            backend_tls: flag,
            entrypoints: texts(),
            middlewares,
            sticky_cookie: Some(text()),
            monitor: Some(text()),
            error_percent: Some(5),
            idle_timeout_ms: Some(number),
            proxy_protocol: small,
            certificate: vec![RouteSecret { name: text(), digest: text() }],
            domains: texts(),
            from_labels: flag,
            refused: Some(text()),
        }
    }

    #[test]
    fn the_weight_of_a_route_counts_its_encoded_size_exactly() {
        let numbers = [0, 1, 127, 128, 16_383, 16_384, 1 << 35, u64::MAX];
        let routes = [0, 1, 62, 127, 128, 20_004].into_iter().flat_map(|length| numbers.map(|n| route(length, n)));
        for route in routes.chain([Route::default()]) {
            let certificates = 160 * (1 + route.certificate_names().len());
            assert_eq!(crate::gateway::weight(&route), v1::Route::from(&route).encoded_len() + certificates);
        }
    }
}
