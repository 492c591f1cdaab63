//! Writes Compose files at random, and edits them as people do.

use proto::id::{ProjectName, ServiceName};
use proto::spec::{Constraint, ContainerSpec, Mount, MountSource, ProjectSpec, ServiceSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::trouble::Trouble;
use crate::sim::rng::Rng;

pub const PROJECTS: [&str; 2] = ["shop", "blog"];
/// What `name:` may say. The first two are also the default names of the projects' key `data`.
pub const DOCKER_NAMES: [&str; 4] = ["shop_data", "blog_data", "legacy", "store"];
const KEYS: [&str; 3] = ["data", "files", "cache"];
const SERVICES: [&str; 4] = ["a", "b", "c", "d"];
const TARGETS: [&str; 2] = ["/data", "/more"];

/// One of a list that is not empty.
pub fn one<T: Clone>(rng: &mut Rng, of: &[T]) -> T {
    rng.pick(of).expect("the list is not empty").clone()
}

/// A host path of a project.
pub fn path(rng: &mut Rng, project: &str) -> String {
    format!("/srv/{project}/{}", one(rng, &["db", "uploads"]))
}

pub fn new_file(rng: &mut Rng, name: ProjectName) -> ProjectSpec {
    let mut file = ProjectSpec {
        name,
        services: BTreeMap::new(),
        volumes: BTreeMap::new(),
        networks: BTreeSet::new(),
        directories: Default::default(),
        copies: Default::default(),
    };
    for service in &SERVICES[..rng.range(1, 3) as usize] {
        let container = Arc::new(ContainerSpec { image: "app:0".to_owned(), ..ContainerSpec::default() });
        let mut spec = ServiceSpec { container, drain_ms: rng.range(0, 2) * 1_000, ..ServiceSpec::default() };
        (spec.update.monitor_ms, spec.update.deadline_ms) = (1_000, 20_000);
        spec.rollback = spec.update.clone();
        let service: ServiceName = service.parse().expect("a name");
        file.services.insert(service.clone(), spec);
        let source = if rng.chance(250) { bind(rng, &file) } else { volume(rng, &mut file) };
        mount(rng, &mut file, &service, source);
    }
    file
}

/// Makes one edit and returns its kind; `None` if the file offers no occasion for the edit that was drawn.
pub fn edit(rng: &mut Rng, file: &mut ProjectSpec, hostnames: &[String]) -> Option<Trouble> {
    let service = rng.pick(&Vec::from_iter(file.services.keys().cloned()))?.clone();
    let key = rng.pick(&Vec::from_iter(file.volumes.keys().cloned())).cloned();
    Some(match rng.range(0, 11) {
        0 => rename_key(file, &key?, one(rng, &KEYS))?,
        1 => {
            file.volumes.get_mut(&key?)?.docker_name = rng.chance(800).then(|| one(rng, &DOCKER_NAMES).to_owned());
            Trouble::NameChanged
        }
        2 => {
            let key = key?;
            let volume = file.volumes.get_mut(&key)?;
            volume.docker_name = Some(volume.name_in_docker(&file.name, &key));
            volume.external = !volume.external;
            Trouble::MadeExternal
        }
        3 => {
            let source = volume(rng, file);
            mount(rng, file, &service, source);
            Trouble::MountAdded
        }
        4 => {
            container(file, &service).mounts.pop()?;
            if rng.chance(500) {
                let mounts = Vec::from_iter(file.services.values().flat_map(|s| &s.container.mounts));
                file.volumes.retain(|key, _| mounts.iter().any(|mount| mount.volume() == Some(key.as_str())));
            }
            Trouble::MountDropped
        }
        5 | 6 => {
            let others = file.services.iter().filter(|(name, _)| **name != service);
            let source = rng.pick(&Vec::from_iter(others.flat_map(|(_, s)| &s.container.mounts)))?.source.clone();
            mount(rng, file, &service, source);
            Trouble::MountShared
        }
        7 => {
            let source = bind(rng, file);
            mount(rng, file, &service, source);
            Trouble::PathMounted
        }
        8 => {
            let name = one(rng, &SERVICES).parse().ok().filter(|name| !file.services.contains_key(name))?;
            let spec = file.services.remove(&service)?;
            file.services.insert(name, spec);
            Trouble::ServiceRenamed
        }
        9 => {
            let constraint = Constraint { attribute: "node.hostname".into(), equal: true, value: one(rng, hostnames) };
            let constraints = &mut file.services.get_mut(&service)?.placement.constraints;
            *constraints = Vec::from_iter(constraints.is_empty().then_some(constraint));
            Trouble::Constrained
        }
        _ => {
            let version = rng.range(1, 999);
            container(file, &service).image = format!("app:{version}");
            file.services.get_mut(&service)?.overlap_writers = version.is_multiple_of(3);
            Trouble::ImageChanged
        }
    })
}

/// Gives a volume another key, and keeps its name in Docker.
fn rename_key(file: &mut ProjectSpec, old: &str, new: &str) -> Option<Trouble> {
    if file.volumes.contains_key(new) {
        return None;
    }
    let volume = file.volumes.remove(old)?;
    let docker_name = Some(volume.name_in_docker(&file.name, old));
    file.volumes.insert(new.to_owned(), VolumeSpec { docker_name, ..volume });
    for mount in file.services.values_mut().flat_map(|service| &mut Arc::make_mut(&mut service.container).mounts) {
        if mount.volume() == Some(old) {
            mount.source = MountSource::Volume { name: new.to_owned(), nocopy: false, subpath: None };
        }
    }
    Some(Trouble::KeyRenamed)
}

/// Declares a volume, unless the file has that key.
fn volume(rng: &mut Rng, file: &mut ProjectSpec) -> MountSource {
    let name = one(rng, &KEYS).to_owned();
    let docker_name = rng.chance(300).then(|| one(rng, &DOCKER_NAMES).to_owned());
    let external = docker_name.is_some() && rng.chance(250);
    file.volumes.entry(name.clone()).or_insert(VolumeSpec { docker_name, external, ..VolumeSpec::default() });
    MountSource::Volume { name, nocopy: false, subpath: None }
}

fn bind(rng: &mut Rng, file: &ProjectSpec) -> MountSource {
    MountSource::Bind { path: path(rng, file.name.as_str()), create: true, propagation: None }
}

/// Adds a mount, or replaces the one with the same target.
fn mount(rng: &mut Rng, file: &mut ProjectSpec, service: &ServiceName, source: MountSource) {
    let (target, read_only) = (one(rng, &TARGETS).to_owned(), rng.chance(150));
    let mounts = &mut container(file, service).mounts;
    mounts.retain(|mount| mount.target != target);
    mounts.push(Mount { source, target, read_only, selinux: None });
}

fn container<'a>(file: &'a mut ProjectSpec, service: &ServiceName) -> &'a mut ContainerSpec {
    Arc::make_mut(&mut file.services.get_mut(service).expect("the file has the service").container)
}
