//! What the gateway is told.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proto_route::{AcmeChallenge, GatewaySettings, Route};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GatewayConfig {
    pub settings: GatewaySettings,
    pub routes: Vec<RouteConfig>,
    /// By host, wildcard, or `Route::own_certificate`.
    pub certificates: BTreeMap<String, CertificatePem>,
    pub challenges: Vec<AcmeChallenge>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RouteConfig {
    pub project: String,
    /// The name by which its endpoints are asked for.
    pub service: String,
    pub route: Route,
    /// The service that each forward-auth URL means. Without an entry, requests get 503.
    pub auth_services: BTreeMap<String, String>,
}

/// A chain with its private key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificatePem(pub Arc<str>);

impl std::fmt::Debug for CertificatePem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CertificatePem")
    }
}

/// The tasks of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Endpoints {
    pub ready: Vec<IpAddr>,
    /// Tasks on lost nodes. Requests that wait for one of them go elsewhere if that is safe.
    pub lost: Vec<IpAddr>,
    /// How long a request waits while no task accepts it.
    pub wait: Duration,
    /// A CA certificate in PEM. With it, they speak HTTP/2 over TLS, and must show a certificate for their address.
    pub ca: Option<Arc<str>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entrypoint {
    Http,
    Https,
}

impl Entrypoint {
    pub const ALL: [Entrypoint; 2] = [Entrypoint::Http, Entrypoint::Https];

    /// As in Traefik's metrics.
    pub(crate) fn name(self) -> &'static str {
        ["web", "websecure"][self as usize]
    }
}
