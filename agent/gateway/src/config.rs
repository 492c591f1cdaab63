//! What the gateway is told.

use std::collections::{BTreeMap, BTreeSet};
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
    /// By the export's name.
    pub traces: BTreeMap<String, TraceExport>,
}

/// Which requests one export wants spans of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TraceExport {
    /// How many of a million.
    pub sample_ppm: u32,
    /// As in `RouteConfig::service`.
    pub services: BTreeSet<String>,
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
    /// Its requests are measured for [`Gateway::take_load`](crate::Gateway::take_load).
    pub is_metered: bool,
    pub split: Option<Split>,
    /// Set while the service sleeps.
    pub wake: Option<WakeSignal>,
    /// The operator's message for visitors, while the service is stopped.
    pub maintenance: Option<Arc<str>>,
}

/// How requests are divided between two versions of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split {
    /// Answers are counted anew when it changes.
    pub round: u64,
    pub percent: u32,
    /// The tasks that get that share.
    pub new: BTreeSet<IpAddr>,
}

/// Is called again and again while a request waits for a sleeping service.
#[derive(Clone)]
pub struct WakeSignal(pub Arc<dyn Fn() + Send + Sync>);

impl std::fmt::Debug for WakeSignal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("WakeSignal")
    }
}

/// All signals for one service do the same.
impl PartialEq for WakeSignal {
    fn eq(&self, _: &WakeSignal) -> bool {
        true
    }
}

impl Eq for WakeSignal {}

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
