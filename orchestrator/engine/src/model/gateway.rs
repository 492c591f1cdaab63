//! The gateway's part of State. Keys are secrets among the blobs, and are sealed and rotated with them.

use imbl::{OrdMap, OrdSet};
use proto_model::command;
use proto_model::fingerprint;
use proto_model::id::{BlobDigest, ServiceKey};
use proto_model::revision::{Revision, Wall};
use proto_model::route::{
    AcmeChallenge, Expansion, GatewaySettings, IMPORT_MIDDLEWARES, Middleware, Route, SETTINGS_SINCE_STATE_12, unmarked,
};
use proto_model::zone::TxtRecord;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use super::console::PublishedConsole;

/// How an admin settles an outdated middleware.
pub const IMPORT_AGAIN: &str = "`ctl gateway middleware import FILE --replace`";
/// Of a delegation. Registries allow 13.
pub const NAME_SERVERS_MAX: usize = 16;
/// Of one name server.
pub const NAME_SERVER_ADDRESSES_MAX: usize = 8;
/// Records pile up only while Cloudflare refuses to delete them. A forgotten one does no harm.
pub const CLOUDFLARE_RECORDS_KEPT: usize = 256;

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
    /// By name. Since State version 11.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub middlewares: OrdMap<String, Arc<NamedMiddleware>>,
    /// Since State version 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub console: Option<Arc<PublishedConsole>>,
    /// What the parent of the zone in `settings` said last; `None` until the leader could ask. Since State version 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delegation: Option<Vec<DelegatedServer>>,
    /// The challenge records that may exist at Cloudflare. They outlast their orders. Since State version 12.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub cloudflare_records: OrdSet<TxtRecord>,
    /// The middlewares that were changed or removed after the backup from which the cluster was restored. They could let
    /// a removed user in, so no route is served with them. Since State version 13.
    #[serde(default, skip_serializing_if = "OrdSet::is_empty")]
    pub outdated_middlewares: OrdSet<String>,
}

/// An NS record in the parent zone, with the addresses of its name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DelegatedServer {
    pub name: String,
    pub addresses: Vec<Ipv4Addr>,
}

/// A middleware that an admin has defined for the routes of all projects.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedMiddleware {
    /// Those of a chain name its members.
    pub steps: Vec<Middleware>,
    /// The service that each forward-auth URL meant when it was defined. No later service can take its place.
    pub auth_services: BTreeMap<String, ServiceKey>,
    /// When it got this definition. 0 before State version 13.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub changed: Revision,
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
    /// Since State version 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<ChallengeRecord>,
}

/// The answer to a DNS challenge, by where it is published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ChallengeRecord {
    Zone(TxtRecord),
    Cloudflare(TxtRecord),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrderFailure {
    pub message: String,
    pub in_a_row: u32,
    pub retry_at: Wall,
}

/// Changes of settings and middlewares come from an operator, the others from the leader.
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
    PutMiddlewares {
        middlewares: BTreeMap<String, Vec<Middleware>>,
        /// Whether one with another definition may be replaced.
        replace: bool,
    },
    RemoveMiddlewares(BTreeSet<String>),
    /// Does nothing if another zone has been set meanwhile.
    SetDelegation {
        zone: String,
        name_servers: Vec<DelegatedServer>,
    },
    /// It was deleted at Cloudflare. Does nothing if an order needs it again.
    ForgetRecord(TxtRecord),
}

impl GatewayChange {
    pub(crate) fn needs_state_12(&self) -> bool {
        match self {
            GatewayChange::Configure(set) => SETTINGS_SINCE_STATE_12.iter().any(|name| set.contains_key(*name)),
            GatewayChange::SetCertificate { certificate, .. } => {
                certificate.as_ref().is_some_and(|certificate| certificate.challenge_record().is_some())
            }
            GatewayChange::SetDelegation { .. } | GatewayChange::ForgetRecord(_) => true,
            GatewayChange::SetImagePort { .. }
            | GatewayChange::FoundAuthority(_)
            | GatewayChange::SetAccount { .. }
            | GatewayChange::PutMiddlewares { .. }
            | GatewayChange::RemoveMiddlewares(_) => false,
        }
    }
}

impl ManagedCertificate {
    pub fn challenge_record(&self) -> Option<&ChallengeRecord> {
        self.order.as_ref()?.record.as_ref()
    }
}

impl GatewayState {
    /// `*.ZONE`, if a zone is set.
    pub fn zone_wildcard(&self) -> Option<String> {
        self.settings.zone.as_ref().map(|zone| format!("*.{zone}"))
    }

    /// The records at Cloudflare that no order needs any more.
    pub fn leftover_records(&self) -> Vec<&TxtRecord> {
        let mut left = Vec::from_iter(&self.cloudflare_records);
        if !left.is_empty() {
            for needed in self.certificates.values().filter_map(ManagedCertificate::challenge_record) {
                left.retain(|record| !matches!(needed, ChallengeRecord::Cloudflare(own) if own == *record));
            }
        }
        left
    }

    /// Whether the published console's route is listed under this name.
    pub fn is_console(&self, key: &ServiceKey) -> bool {
        self.console.as_ref().is_some_and(|console| console.service == *key)
    }

    /// The route as nodes get it.
    pub fn resolve<'a>(&self, route: &'a Route) -> Cow<'a, Route> {
        if let Some(name) = self.outdated_in(route) {
            let why = format!("the middleware `{name}` is outdated, because the cluster was restored");
            return Cow::Owned(route.on_ports(&self.settings.entrypoints).refusing(why));
        }
        match route.on_ports(&self.settings.entrypoints) {
            Cow::Borrowed(route) => self.with_middlewares(route),
            Cow::Owned(route) => Cow::Owned(self.with_middlewares(&route).into_owned()),
        }
    }

    /// The route with the steps of its named middlewares. Limits count this, so that no setting can exceed them.
    pub fn with_middlewares<'a>(&self, route: &'a Route) -> Cow<'a, Route> {
        route.resolved(|name| self.steps_of(name))
    }

    pub fn expand<'a>(&'a self, steps: &'a [Middleware]) -> Expansion<'a> {
        Expansion::of(steps, &|name| self.steps_of(name))
    }

    /// An outdated middleware that the route refers to, directly or through a chain.
    pub fn outdated_in(&self, route: &Route) -> Option<String> {
        let outdated = Some(&self.outdated_middlewares).filter(|names| !names.is_empty())?;
        self.expand(&route.middlewares).names.into_iter().find(|name| outdated.contains(*name)).cloned()
    }

    /// What nodes keep of a named middleware. A doubt is passed on, so that it outlasts another restore.
    pub fn fingerprint_of(&self, name: &str) -> u64 {
        match self.outdated_middlewares.contains(name) {
            true => fingerprint::without_value(fingerprint::of_name(name)),
            false => fingerprint::of_entry(name, &self.middlewares.get(name).map(|own| own.changed)),
        }
    }

    fn steps_of(&self, name: &str) -> Option<&[Middleware]> {
        Some(&self.middlewares.get(name)?.steps)
    }

    /// What an admin can run if `resolve` refuses the route.
    pub fn remedy(&self, route: &Route) -> String {
        if self.outdated_in(route).is_some() {
            return IMPORT_AGAIN.to_owned();
        }
        let known = &self.settings.entrypoints;
        let Err(name) = known.scheme(&route.entrypoints) else { return IMPORT_MIDDLEWARES.to_owned() };
        let [https, http] = known.settings_with(name);
        format!(
            "`{}` (for plain HTTP, `{}`). That setting serves the entrypoint on all addresses of the nodes",
            command!("ctl gateway settings https-entrypoints={}", https),
            command!("http-entrypoints={}", http)
        )
    }

    /// The service that a forward-auth URL of a resolved route means, if it comes from a named middleware.
    pub fn auth_service(&self, url: &str) -> Option<&ServiceKey> {
        let (url, name) = unmarked(url)?;
        self.middlewares.get(name)?.auth_services.get(url)
    }

    /// The digests of the blobs that it needs.
    pub fn blobs(&self) -> impl Iterator<Item = &str> {
        let pairs = self.certificates.values().map(|certificate| &certificate.content).chain(&self.local_authority);
        let ordered = self.certificates.values().filter_map(|certificate| Some(&certificate.order.as_ref()?.key));
        let digests = pairs.flat_map(|pair| [&pair.key, &pair.chain]).chain(ordered).chain(&self.acme_account);
        let client_secret = self.console.iter().filter_map(|console| console.provider.as_ref()?.client_secret.as_ref());
        let of_settings = self.settings.acme.eab_key.iter().chain(&self.settings.acme.cloudflare_token);
        digests.chain(client_secret).map(|digest| &digest.0).chain(of_settings).map(String::as_str)
    }
}
