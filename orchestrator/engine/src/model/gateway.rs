//! The gateway's part of State. Keys are secrets among the blobs, and are sealed and rotated with them.

use imbl::OrdMap;
use proto_model::id::{BlobDigest, ServiceKey};
use proto_model::revision::Wall;
use proto_model::route::{AcmeChallenge, GatewaySettings};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GatewayState {
    pub settings: GatewaySettings,
    /// Signs for names that ACME does not, or not yet.
    pub local_authority: Option<KeyAndChain>,
    /// The credentials for the directory in `settings`.
    pub acme_account: Option<BlobDigest>,
    /// By host or wildcard.
    pub certificates: OrdMap<String, ManagedCertificate>,
    /// For services with a route that names no port.
    pub image_ports: OrdMap<ServiceKey, ImagePort>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ImagePort {
    /// Of the task that was looked at. The port holds until a task of a later spec is ready.
    pub spec_hash: String,
    /// 0 if the image exposes none.
    pub port: u16,
}

/// Both as PEM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyAndChain {
    pub key: BlobDigest,
    pub chain: BlobDigest,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ManagedCertificate {
    pub content: KeyAndChain,
    /// The ACME directory that issued it; `None` is the local authority.
    pub directory: Option<String>,
    pub expires_at: Wall,
    pub renew_at: Wall,
    /// The order for its successor, which the next leader continues.
    pub order: Option<AcmeOrder>,
    pub failure: Option<OrderFailure>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcmeOrder {
    pub url: String,
    pub key: BlobDigest,
    pub challenge: Option<AcmeChallenge>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderFailure {
    pub message: String,
    pub in_a_row: u32,
    pub retry_at: Wall,
}

/// `Configure` comes from an operator, the others from the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum GatewayChange {
    Configure(BTreeMap<String, String>),
    SetImagePort {
        service: ServiceKey,
        port: ImagePort,
    },
    /// Accepted only once.
    FoundAuthority(KeyAndChain),
    /// Does nothing if another directory has been set meanwhile.
    SetAccount {
        directory: String,
        credentials: Option<BlobDigest>,
    },
    SetCertificate {
        name: String,
        certificate: Option<Box<ManagedCertificate>>,
    },
}

impl GatewayState {
    pub fn blobs(&self) -> impl Iterator<Item = &BlobDigest> {
        let pairs = self.certificates.values().map(|certificate| &certificate.content).chain(&self.local_authority);
        let ordered = self.certificates.values().filter_map(|certificate| Some(&certificate.order.as_ref()?.key));
        pairs.flat_map(|pair| [&pair.key, &pair.chain]).chain(ordered).chain(&self.acme_account)
    }
}
