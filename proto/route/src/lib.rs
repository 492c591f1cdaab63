//! Routes and settings of the gateway, as ctl, servers and nodes share them. Known elsewhere as `proto::route`.
//!
//! A package of its own, so that the proxy builds without gRPC. Does no I/O.

pub mod answers;
mod entrypoints;
mod footprint;
mod middleware;
mod named;
pub mod rule;
mod settings;
pub mod traffic;
mod values;

use std::ops::Deref;

use serde::{Deserialize, Serialize};

pub use entrypoints::*;
pub use footprint::*;
pub use middleware::*;
pub use named::*;
use rule::Rule;
pub use rule::is_local_name;
pub use settings::*;
pub use values::*;

pub const ROUTES_PER_SERVICE_MAX: usize = 100;
pub const MIDDLEWARES_MAX: usize = 32;
/// Low enough to notice one broken replica of four.
pub const ERROR_PERCENT_DEFAULT: u32 = 20;
/// The name on the certificate that clients get when no other fits.
pub const FALLBACK_CERTIFICATE: &str = "localhost";
/// How a node begins a problem with one certificate, whose name follows. Servers recognise it, so it may never change.
pub const CERTIFICATE_PROBLEM: &str = "certificate `";
/// The same for a problem with one service.
pub const SERVICE_PROBLEM: &str = "cannot serve ";

/// Which requests lead to a service, and what is done to them on the way.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Route {
    pub name: String,
    /// In the syntax of [`Rule`].
    pub rule: String,
    /// Of the routes that match, the highest wins.
    pub priority: i64,
    pub scheme: RouteScheme,
    /// Traefik's entrypoints, if the cluster's settings must say what they mean. They narrow the scheme `Both`. Since
    /// State version 11.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub entrypoints: Vec<String>,
    /// The container's port; 0 for a route that only redirects or is refused.
    pub port: u16,
    /// Use the lowest TCP port that the image exposes, if `port` is 0 or higher than that.
    pub port_from_image: bool,
    /// Speak HTTP/2 to the container. gRPC calls do so in any case.
    pub h2c: bool,
    /// Speak TLS to the container, whatever its certificate. Since State version 11.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub backend_tls: bool,
    /// Applied in this order.
    pub middlewares: Vec<Middleware>,
    /// The cookie that keeps a client with one task.
    pub sticky_cookie: Option<String>,
    /// How long a request may make no progress; `None` is the gateway's default.
    pub idle_timeout_ms: Option<u64>,
    /// A [`Rule`] for the requests of uptime monitors, which neither wake the service nor keep it awake. Since State
    /// version 12.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub monitor: Option<String>,
    /// The share of failed requests from which the route counts as failing; 0 is never. Nodes are not told. Since State
    /// version 12.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_percent: Option<u32>,
    /// The version of the PROXY header sent on passed-through connections; 0 sends none.
    pub proxy_protocol: u32,
    /// Secrets that together hold a certificate chain and its key as PEM. Empty: the cluster gets a certificate.
    pub certificate: Vec<RouteSecret>,
    /// Names to get certificates for, besides the rule's hosts.
    pub domains: Vec<String>,
    /// It was read from another proxy's labels, and is left to that proxy if the cluster runs one.
    pub from_labels: bool,
    /// Why its labels were not understood. It then answers 503, so that no wider route serves its requests unprotected.
    pub refused: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RouteScheme {
    /// Plain requests are redirected.
    #[default]
    Https,
    Http,
    Both,
    /// TLS connections are passed on by their server name, without being decrypted.
    Passthrough,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RouteSecret {
    pub name: String,
    pub digest: String,
}

/// What every node answers while an ACME authority checks a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcmeChallenge {
    pub host: String,
    pub token: String,
    pub key_authorization: String,
}

impl RouteScheme {
    pub fn as_str(self) -> &'static str {
        match self {
            RouteScheme::Https => "https",
            RouteScheme::Http => "http",
            RouteScheme::Both => "both",
            RouteScheme::Passthrough => "passthrough",
        }
    }

    pub fn needs_certificate(self) -> bool {
        matches!(self, RouteScheme::Https | RouteScheme::Both)
    }
}

impl Route {
    /// Checks everything that does not depend on other routes.
    pub fn check(&self) -> Result<Rule, String> {
        let rule: Rule = self.rule.parse()?;
        self.monitor_rule()?;
        self.middlewares.iter().try_for_each(Middleware::check)?;
        self.domains.iter().try_for_each(|name| rule::host_name(name).map(drop))?;
        check_entrypoints(&self.entrypoints)?;
        let passes_through = self.scheme == RouteScheme::Passthrough;
        let reads_http = self.middlewares.iter().any(|m| !matches!(m, Middleware::Allow(_))) || rule.reads_http();
        let redirects = self.middlewares.iter().any(Middleware::may_redirect);
        let is_word = |text: &str| {
            (1..=128).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_.".contains(&b))
        };
        let faults = [
            (!is_word(&self.name), "a route's name may hold only letters, digits, `-`, `_` and `.`"),
            (
                !self.sticky_cookie.as_deref().is_none_or(is_word),
                "the sticky cookie's name must be 1 to 128 letters, digits, `-`, `_` or `.`",
            ),
            (
                self.port == 0 && !self.port_from_image && !redirects && self.refused.is_none(),
                "the route has no container port to send requests to; set a port",
            ),
            (self.middlewares.len() > MIDDLEWARES_MAX, "the route has too many middlewares"),
            (self.idle_timeout_ms.is_some_and(|ms| ms < 1_000), "the idle timeout must be at least 1s"),
            (self.error_percent > Some(100), "the error threshold must be at most 100%"),
            (self.proxy_protocol > 2, "the PROXY protocol version must be 1 or 2"),
            (self.proxy_protocol > 0 && !passes_through, "only TLS passthrough can send a PROXY header"),
            (
                passes_through
                    && (reads_http
                        || self.h2c
                        || self.backend_tls
                        || self.monitor.is_some()
                        || self.error_percent > Some(0)
                        || self.sticky_cookie.is_some()
                        || self.idle_timeout_ms.is_some()),
                "TLS passthrough sees only the host and the client's address, so remove the route's HTTP \
                 settings, such as paths and headers",
            ),
            (
                !self.certificate.is_empty() && !self.scheme.needs_certificate(),
                "a route with plain HTTP or TLS passthrough cannot have a certificate",
            ),
        ];
        faults.iter().find(|(applies, _)| *applies).map_or(Ok(rule), |(_, fault)| Err((*fault).to_owned()))
    }

    /// In percent; `None` if its errors are not watched.
    pub fn error_threshold(&self) -> Option<u32> {
        let percent = self.error_percent.unwrap_or(ERROR_PERCENT_DEFAULT);
        (percent > 0 && self.scheme != RouteScheme::Passthrough).then_some(percent)
    }

    pub fn monitor_rule(&self) -> Result<Option<Rule>, String> {
        self.monitor.as_deref().map(str::parse).transpose().map_err(|why| format!("`monitor`: {why}"))
    }

    /// Whether it has a setting that the agents of version 0.2.0 ignore, to its harm.
    pub fn needs_new_agents(&self) -> bool {
        self.backend_tls || self.forward_auths().any(|auth| !auth.copy_cookies.is_empty())
    }

    /// Whether it has a setting that the servers of version 0.2.0 cannot read.
    pub fn needs_state_11(&self) -> bool {
        let limits_hsts = |m: &Middleware| matches!(m, Middleware::Headers(changes) if changes.hsts_https_only);
        self.needs_new_agents() || self.refers_to_cluster() || self.middlewares.iter().any(limits_hsts)
    }

    /// Whether it uses a name that an admin must define.
    fn refers_to_cluster(&self) -> bool {
        self.named_middlewares().next().is_some() || !self.entrypoints.is_empty()
    }

    pub fn may_restrict_access(&self) -> bool {
        self.middlewares.iter().any(Middleware::may_restrict_access)
    }

    /// Makes a route from labels what version 0.2.0 made of them, so that the rest of its file can be applied while the
    /// servers are upgraded.
    pub fn lower_to_state_10(&mut self) {
        for middleware in &mut self.middlewares {
            if let Middleware::Headers(changes) = middleware {
                changes.hsts_https_only = false;
            }
        }
        if self.from_labels && self.needs_state_11() {
            let why = "its labels need newer servers; upgrade them, and apply again";
            *self = self.refusing(why.to_owned());
        }
    }

    /// A route for the same requests and certificates that answers 503.
    pub fn refusing(&self, why: String) -> Route {
        let Route { name, rule, priority, scheme, certificate, domains, from_labels, .. } = self.clone();
        Route {
            name,
            rule,
            priority,
            scheme,
            certificate,
            domains,
            from_labels,
            refused: Some(why),
            ..Route::default()
        }
    }

    pub fn forward_auths(&self) -> impl Iterator<Item = &ForwardAuth> {
        self.middlewares.iter().filter_map(|m| if let Middleware::ForwardAuth(auth) = m { Some(auth) } else { None })
    }

    /// See [`Rule::claims`].
    pub fn claims(&self) -> Vec<String> {
        self.rule.parse().map(|rule: Rule| rule.claims()).unwrap_or_default()
    }

    /// The names for which the cluster must get certificates.
    pub fn certificate_names(&self) -> Vec<String> {
        if !self.scheme.needs_certificate() || !self.certificate.is_empty() {
            return Vec::new();
        }
        let names = self.claims().into_iter().chain(self.domains.iter().cloned());
        names.map(|name| rule::host_name(&name).unwrap_or_else(|_| FALLBACK_CERTIFICATE.to_owned())).collect()
    }

    /// What nodes call its own certificate. Stays the same when the secret's content changes.
    pub fn own_certificate(&self, project: &str) -> Option<String> {
        self.certificate.first().map(|secret| format!("{project}/{}", secret.name))
    }
}

/// The bytes that the routes of one project take on each node, or why they are too many. A rule that cannot be read
/// takes none.
pub fn memory_of(routes: impl Iterator<Item: Deref<Target = Route>>) -> Result<usize, String> {
    let mut sum = Footprint::default();
    for (rule, route) in routes.filter_map(|route| Some((route.rule.parse::<Rule>().ok()?, route))) {
        sum.add(Footprint::of(&rule, route.monitor_rule().unwrap_or_default().as_ref(), &route.middlewares)?)?;
    }
    Ok(sum.bytes())
}

/// `*.example.com` for `shop.example.com`.
pub fn wildcard_of(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, parent)| format!("*.{parent}"))
}

/// Whether the image is a proxy that configures itself from other containers' labels.
pub fn is_label_proxy(image: &str) -> bool {
    let name = image.rsplit('/').next().and_then(|last| last.split([':', '@']).next());
    matches!(name, Some("traefik" | "caddy-docker-proxy" | "nginx-proxy" | "docker-gen"))
}
