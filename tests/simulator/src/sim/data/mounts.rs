//! Reads from a spec which data it mounts. The rules use this, so that they do not depend on the engine's own reading.

use orchestrator::engine::State;
use orchestrator::engine::model::Service;
use proto::id::ProjectName;
use proto::spec::{ContainerSpec, MountSource, VolumeSpec};
use std::collections::BTreeMap;

/// One volume or host path of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mounted {
    /// The volume's name in Docker, or the path.
    pub name: String,
    pub target: String,
    pub writes: bool,
    pub external: bool,
}

pub fn of(project: &ProjectName, container: &ContainerSpec, volumes: &BTreeMap<String, VolumeSpec>) -> Vec<Mounted> {
    let mounted = container.mounts.iter().filter_map(|mount| {
        let (name, external) = match &mount.source {
            MountSource::Volume { name, .. } => (volumes[name].name_in_docker(project, name), volumes[name].external),
            MountSource::Bind { path, .. } => (path.clone(), false),
            _ => return None,
        };
        Some(Mounted { name, target: mount.target.clone(), writes: !mount.read_only, external })
    });
    mounted.collect()
}

pub fn of_service(service: &Service) -> Vec<Mounted> {
    of(&service.key.project, &service.spec.container, &service.volumes)
}

/// What the files in effect mount: those that were applied last, or that a rollback has restored.
pub fn named(state: &State) -> Vec<(&Service, Mounted)> {
    let services = state.services().filter(|service| !service.removing);
    services.flat_map(|service| of_service(service).into_iter().map(|mounted| (&**service, mounted))).collect()
}
