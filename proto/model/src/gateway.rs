//! What the gateway of every node serves. Projected from State, and sent as a part of the endpoint table.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use crate::id::ServiceKey;
use crate::route::{AcmeChallenge, GatewaySettings, Route};
use crate::spec::is_default;
use crate::zone::PublicZone;

/// The published console's route is listed under this name. No such service exists.
pub const CONSOLE_SERVICE: &str = "wherry-console/console";
/// Servers answer for the console below this path.
pub const CONSOLE_PATH: &str = "/console";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GatewayTable {
    /// A port that no route needs, or that a service publishes, is off here.
    pub settings: GatewaySettings,
    pub routes: Vec<ServiceRoute>,
    /// In the order of their names.
    pub certificates: Vec<CertificateSource>,
    pub challenges: Vec<AcmeChallenge>,
    /// The port of each node's health URL; 0 if there is none. Not in `settings`: older agents refuse an unknown one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub health_port: u16,
    /// The hosts that containers resolve to their own node: those of one project, or of all where that is empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub local_hosts: BTreeMap<String, String>,
    /// The IP addresses to which the route of `CONSOLE_SERVICE` leads; empty unless the console is published.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub console_servers: Vec<String>,
    /// The cluster's CA certificate in PEM, against which those servers are checked.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub console_ca: String,
    /// Not in `settings`, like `health_port`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<PublicZone>,
    /// `fingerprint::of_entry` for each named middleware. Since State version 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub middleware_fingerprints: Vec<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceRoute {
    pub service: ServiceKey,
    pub route: Route,
    /// The service that each forward-auth URL means.
    pub auth_services: BTreeMap<String, ServiceKey>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CertificateSource {
    /// A host, a wildcard, or `Route::own_certificate`.
    pub name: String,
    /// Digests of the blobs that together hold the chain and its key.
    pub blobs: Vec<String>,
}

impl GatewayTable {
    pub fn has_certificate(&self, name: &str) -> bool {
        self.certificates.binary_search_by(|source| source.name.as_str().cmp(name)).is_ok()
    }

    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// Whether it has no route, no health URL and no zone.
    pub fn is_unused(&self) -> bool {
        self.is_empty() && self.health_port == 0 && self.zone.is_none()
    }
}

/// About how many bytes a route and its certificates add to the table.
pub fn weight(route: &Route) -> usize {
    crate::route_size::encoded_bytes(route) + 160 * (1 + route.certificate_names().len())
}
