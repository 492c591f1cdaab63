//! The data that a service needs: its named volumes and host paths, and how closely each ties it to a node.

use proto_model::id::ProjectName;
use proto_model::inventory::is_path;
use proto_model::spec::{ContainerSpec, Mount, OnLost, ServiceMode, ServiceSpec, VolumeSpec};
use std::collections::BTreeMap;
use std::fmt;

/// One volume or host path that a container mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Need {
    /// Its identity on a node: the volume's name in Docker, or the path.
    pub name: String,
    /// What the manifest calls it: the volume's key, or the path.
    pub key: String,
    pub external: bool,
    pub writes: bool,
    pub tie: Tie,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tie {
    /// The data is on one node, and tasks run only there.
    Node,
    /// A host path that the service does not keep data in, though another may. A node that has it is preferred.
    Preferred,
    /// `on_lost`, or the volume's driver, says that other nodes have the same data.
    Portable,
    /// It is declared as `shared_storage`.
    Shared,
}

impl Need {
    pub fn is_path(&self) -> bool {
        is_path(&self.name)
    }

    /// Whether no foreign container may write to it at the same time.
    pub fn is_exclusive(&self) -> bool {
        self.writes && self.tie != Tie::Shared
    }
}

impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&proto_model::inventory::describe(&self.key))
    }
}

/// The name of the data behind a mount; `None` for an anonymous volume and for what holds no data.
pub fn name_of(project: &ProjectName, mount: &Mount, volumes: &BTreeMap<String, VolumeSpec>) -> Option<String> {
    match mount.volume() {
        Some(key) => Some(volumes.get(key)?.name_in_docker(project, key)),
        None => mount.host_path().map(str::to_owned),
    }
}

/// What `container` mounts, each name once. `spec` gives the settings of its service, which may be newer.
pub fn needs(
    project: &ProjectName,
    container: &ContainerSpec,
    volumes: &BTreeMap<String, VolumeSpec>,
    spec: &ServiceSpec,
) -> Vec<Need> {
    let moves_on = matches!(spec.failover.on_lost, Some(OnLost::Replace | OnLost::Fence));
    let mut needs: BTreeMap<String, Need> = BTreeMap::new();
    for mount in &container.mounts {
        let Some(name) = name_of(project, mount, volumes) else { continue };
        let key = mount.volume().unwrap_or(&name).to_owned();
        let external = volumes.get(&key).is_some_and(|volume| volume.external);
        let writes = if is_path(&name) { mount.data_path().is_some() } else { !mount.read_only };
        let tie = match is_path(&name) {
            _ if spec.is_shared_storage(&key) => Tie::Shared,
            is_path if moves_on && (is_path || external) => Tie::Portable,
            true if !writes => Tie::Preferred,
            _ => Tie::Node,
        };
        if needs.get(&name).is_none_or(|known| writes && !known.writes) {
            needs.insert(name.clone(), Need { name, key, external, writes, tie });
        }
    }
    needs.into_values().collect()
}

/// How many copies of its data a service has: one, unless the manifest asks for tasks on several nodes.
pub fn copies_wanted(spec: &ServiceSpec) -> usize {
    match (spec.mode, spec.placement.max_per_node) {
        (ServiceMode::Global, _) => usize::MAX,
        (ServiceMode::Replicated, 0) => 1,
        (ServiceMode::Replicated, most) => spec.replicas.div_ceil(most).max(1) as usize,
    }
}
