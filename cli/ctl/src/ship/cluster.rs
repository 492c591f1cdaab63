//! What the cluster has for one project, and what its nodes can do.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, UdpSocket};

use proto::artifact::{ArtifactOrigin, Manifest};
use proto::id::{ProjectName, ServiceName};
use proto::needs::{Ability, Grants, NodePolicy};
use proto::spec::{ContainerSpec, Mount, MountSource, ProjectSpec};
use proto::v1;

use crate::client::Client;
use crate::exit::Failure;

#[derive(Debug, Clone)]
pub struct Deployment {
    pub project: ProjectName,
    /// A cluster of `ctl dev`, which shares this machine's engine and files.
    pub is_dev: bool,
    /// All its servers are of 0.3.0 or later.
    pub is_recent: bool,
    /// 0 if the server does not tell.
    pub state_version: u32,
    /// Its servers and some agent know how to ship, and there is a need to.
    pub can_ship: bool,
    /// The present release, as far as it is about images, mounts and permissions.
    pub release: Option<ProjectSpec>,
    /// The keys of the project's volumes that exist.
    pub volumes: BTreeSet<String>,
    /// Without their layers; the newest first.
    pub artifacts: Vec<Manifest>,
    /// The names of the images that `ctl pull` has fetched for the next release.
    pub pulled: BTreeSet<String>,
    pub nodes: Vec<DeploymentNode>,
    pub granted: Grants,
    /// The digests of stored secrets, by name.
    pub secrets: BTreeMap<String, String>,
    pub is_admin: bool,
    pub is_preview: bool,
    /// The name for which its secrets and logins are stored: its own, or that of its group of previews.
    pub settings_owner: String,
    /// A release with more bytes of configs and secrets is refused.
    pub files_max_bytes: Option<u64>,
    /// The hashes of the notices that came with the last release.
    pub known_notices: BTreeSet<u64>,
}

#[derive(Debug, Clone)]
pub struct DeploymentNode {
    pub name: String,
    /// As images name it.
    pub arch: String,
    pub engine_version: String,
    pub features: BTreeSet<String>,
    pub is_up: bool,
    /// ctl runs on its host.
    pub is_here: bool,
}

impl Deployment {
    pub async fn of(client: &Client, project: &ProjectName) -> Result<Deployment, Failure> {
        let is_dev = client.socket().is_some() && client.version().await?.dev;
        Deployment::from_answer(project, is_dev, client.deployment(project.as_str()).await?)
    }

    /// An old cluster gives none.
    pub fn from_answer(
        project: &ProjectName,
        is_dev: bool,
        answer: Option<v1::GetDeploymentResponse>,
    ) -> Result<Deployment, Failure> {
        let (is_recent, answer) = (answer.is_some(), answer.unwrap_or_default());
        let nodes = Vec::from_iter(answer.nodes.into_iter().map(DeploymentNode::from));
        let settings = answer.settings.unwrap_or_default();
        // To take a release for absent would turn its host paths into empty volumes.
        let unreadable = |error| {
            Failure::refused(format!("the server sent a release that ctl cannot read: {error}"))
                .hint("check for a version mismatch with `ctl version`")
        };
        Ok(Deployment {
            project: project.clone(),
            is_dev,
            is_recent,
            state_version: answer.state_version,
            can_ship: is_recent && !is_dev && (nodes.is_empty() || nodes.iter().any(DeploymentNode::can_ship)),
            release: answer.release.map(ProjectSpec::try_from).transpose().map_err(unreadable)?,
            volumes: answer.volumes.into_iter().collect(),
            artifacts: answer.artifacts.into_iter().filter_map(|artifact| artifact.manifest?.try_into().ok()).collect(),
            pulled: answer.pulled.into_iter().collect(),
            nodes,
            granted: settings.permissions.iter().filter_map(|word| word.parse().ok()).collect(),
            secrets: settings.secrets.into_iter().map(|(name, secret)| (name, secret.digest)).collect(),
            is_admin: answer.is_admin,
            is_preview: answer.preview.is_some(),
            settings_owner: if answer.preview.is_some() { settings.project } else { project.to_string() },
            files_max_bytes: Some(answer.files_max_bytes).filter(|bytes| *bytes > 0),
            known_notices: answer.known_notices.into_iter().collect(),
        })
    }

    /// The service's container in the present release, if its image has this name.
    pub fn present(&self, service: &ServiceName, image: &str) -> Option<&ContainerSpec> {
        Some(&*self.release.as_ref()?.services.get(service)?.container).filter(|container| container.image == image)
    }

    /// Whether the present release mounts this volume or host path.
    pub fn is_mounted(&self, name: &str) -> bool {
        let services = self.release.iter().flat_map(|release| release.services.values());
        services.flat_map(|service| &service.container.mounts).any(|mount| place(mount) == Some(name))
    }

    pub fn artifact(&self, id: &str) -> Option<&Manifest> {
        self.artifacts.iter().find(|manifest| manifest.id == id)
    }

    /// Whether the cluster has an image of this name that ctl has built.
    pub fn was_built(&self, name: &str) -> bool {
        self.artifacts.iter().any(|known| known.name == name && known.origin == ArtifactOrigin::Built)
    }

    /// The artifact that has an engine's image. One that the present release uses comes first, so that nothing changes.
    pub fn artifact_with(&self, image_id: &str) -> Option<&Manifest> {
        self.artifacts_in_use_first().find(|manifest| manifest.has_image(image_id))
    }

    pub fn artifacts_in_use_first(&self) -> impl Iterator<Item = &Manifest> {
        let services = self.release.iter().flat_map(|release| release.services.values());
        services.filter_map(|service| self.artifact(&service.container.image_id)).chain(&self.artifacts)
    }

    /// The node on this very host.
    pub fn here(&self) -> Option<&DeploymentNode> {
        self.nodes.iter().find(|node| node.is_here)
    }

    /// Whether some node can mount a single file of a volume, or there are no nodes yet.
    pub fn can_mount_subpaths(&self) -> bool {
        self.nodes.is_empty() || self.nodes.iter().any(|node| node.features.contains(Ability::VolumeSubpath.feature()))
    }
}

impl DeploymentNode {
    pub fn can_ship(&self) -> bool {
        self.features.contains(Ability::Artifacts.feature())
    }

    pub fn policy(&self) -> NodePolicy<'_> {
        NodePolicy(&self.features)
    }
}

impl From<v1::DeploymentNode> for DeploymentNode {
    fn from(node: v1::DeploymentNode) -> DeploymentNode {
        DeploymentNode {
            is_here: is_own_bridge(&node.bridge, &node.gateway).unwrap_or(false),
            name: node.name,
            arch: node.arch,
            engine_version: node.engine_version,
            features: node.features.into_iter().collect(),
            is_up: node.up,
        }
    }
}

/// A mount's volume or host path, as `Deployment::volumes` names it.
pub fn place(mount: &Mount) -> Option<&str> {
    match &mount.source {
        MountSource::Volume { name, .. } => Some(name),
        _ => mount.host_path(),
    }
}

/// A bridge is named after its cluster, and has an address of its node alone. Connecting a UDP socket sends nothing.
fn is_own_bridge(name: &str, address: &str) -> Option<bool> {
    let (socket, address): (_, IpAddr) = (UdpSocket::bind("0.0.0.0:0").ok()?, address.parse().ok()?);
    socket.connect((address, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip() == address && has_interface(&socket, name))
}

#[cfg(target_os = "linux")]
fn has_interface(socket: &UdpSocket, name: &str) -> bool {
    rustix::net::netdevice::name_to_index(socket, name).is_ok()
}

#[cfg(not(target_os = "linux"))]
fn has_interface(_: &UdpSocket, _: &str) -> bool {
    false
}
