//! Intermediate types shared within `lower`: the top-level declarations and partly converted services.

use std::collections::{BTreeMap, BTreeSet};

use proto_model::build::BuildSpec;
use proto_model::id::{ProjectName, ServiceName};
use proto_model::spec::{BlobKind, Hook, NetworkAttachment, PortSpec, ServiceSpec};
use std::net::IpAddr;
use zeroize::Zeroizing;

use super::super::tree::Mark;

/// What the top level declares, for the services to refer to.
pub struct Declared<'a> {
    pub project: Option<&'a ProjectName>,
    /// All names under `services:` and `jobs:`, including invalid ones.
    pub services: BTreeSet<&'a str>,
    /// The service that has each `container_name`.
    pub containers: BTreeMap<&'a str, &'a str>,
    pub volumes: BTreeSet<&'a str>,
    pub networks: BTreeSet<&'a str>,
    /// Names under `configs:` and `secrets:`.
    pub blobs: BTreeMap<BlobKind, BTreeSet<&'a str>>,
    /// The content source of each config and secret.
    pub origins: &'a Origins,
    /// What the top level says about networks, by their keys.
    pub network_settings: BTreeMap<String, NetworkAttachment>,
}

/// The content source of each config and secret, by kind and name.
pub type Origins = BTreeMap<(BlobKind, String), (ContentSource, Mark)>;

/// Where a config or secret gets its content.
pub enum ContentSource {
    /// A file path, as written in the manifest.
    File(String),
    Content(Zeroizing<String>),
    Variable(String),
    /// The name under which `ctl secret create` has stored it.
    External(String),
}

/// A service with what the checks between services need to know.
pub struct Service {
    pub name: ServiceName,
    pub at: Mark,
    pub spec: ServiceSpec,
    pub build: Option<BuildSpec>,
    /// Published ports with their source positions.
    pub ports: Vec<(PortSpec, Mark)>,
    /// Where each dependency is written.
    pub dependencies: BTreeMap<ServiceName, Mark>,
    /// The rule of `scale.monitor`. It becomes a part of each route, once those from labels are known.
    pub monitor: Option<(String, Mark)>,
    pub restart_at: Option<Mark>,
    pub container_name_at: Option<Mark>,
    /// Resolved once all services are converted.
    pub volumes_from: Vec<VolumesFrom>,
    /// The services in its `links`, which it waits for.
    pub linked: Vec<(ServiceName, Mark)>,
    /// Init containers, turned into services once all services are converted.
    pub pre_start: Vec<Step>,
    /// Static IP addresses that the manifest requests.
    pub addresses: Vec<FixedAddress>,
    /// `x-wherry.scheduler_labels: false`.
    pub ignores_scheduler_labels: bool,
}

impl Service {
    /// One that the manifest does not list, but implies at `at`.
    pub fn implied(name: ServiceName, at: Mark, spec: ServiceSpec, build: Option<BuildSpec>) -> Self {
        Service {
            name,
            at,
            dependencies: spec.depends_on.keys().map(|name| (name.clone(), at)).collect(),
            spec,
            build,
            ports: Vec::new(),
            monitor: None,
            restart_at: Some(at),
            container_name_at: None,
            volumes_from: Vec::new(),
            linked: Vec::new(),
            pre_start: Vec::new(),
            addresses: Vec::new(),
            ignores_scheduler_labels: false,
        }
    }
}

/// A `pre_start` step: an init container that must complete before the service starts.
pub struct Step {
    pub hook: Hook,
    pub image: Option<String>,
    pub entrypoint: Option<Vec<String>>,
    pub at: Mark,
}

/// One entry of `volumes_from`.
pub struct VolumesFrom {
    pub service: ServiceName,
    pub read_only: bool,
    pub at: Mark,
}

/// A static IP address from the manifest. It is not honoured: the cluster assigns addresses.
pub struct FixedAddress {
    pub ip: IpAddr,
    /// Such as `services.web.networks.front.ipv6_address`.
    pub path: String,
    pub at: Mark,
}
