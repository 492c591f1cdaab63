//! Rewrites a spec's bind mounts of relative paths into uploads, volumes and paths of a node. Pure.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use proto::spec::{
    Constraint, Directory, DirectoryMode, Mount, MountSource, ProjectSpec, ServiceSpec, Upload, VolumeSpec,
};
use shipping::platform::with_slashes;

use super::decide::Decision;
use super::mapping::Mapping;

type Directories = BTreeMap<String, Directory>;

pub fn rewrite(
    spec: &ProjectSpec,
    mappings: &[Mapping],
    directories: &Directories,
    uploads: &BTreeMap<String, Upload>,
) -> ProjectSpec {
    let mut spec = ProjectSpec { directories: directories.clone(), ..spec.clone() };
    let by_path: BTreeMap<&Path, &Mapping> =
        mappings.iter().map(|mapping| (mapping.path.absolute.as_path(), mapping)).collect();
    for service in spec.services.values_mut() {
        let (mut used, mut nested) = (Vec::new(), Vec::new());
        for mount in &mut Arc::make_mut(&mut service.container).mounts {
            let MountSource::Bind { path, .. } = &mount.source else { continue };
            let Some(mapping) = by_path.get(Path::new(path)) else { continue };
            // Under Compose, a directory shows what other services write below it.
            for below in mappings.iter().filter(|below| below.mode().is_some_and(|mode| mode != DirectoryMode::Send)) {
                let within = below
                    .path
                    .absolute
                    .strip_prefix(&mapping.path.absolute)
                    .ok()
                    .filter(|_| below.path.key != mapping.path.key);
                if let Some(within) = within.filter(|_| !is_on_host(mapping, directories)) {
                    let target = with_slashes(&Path::new(&mount.target).join(within));
                    nested.push((Mount { target, ..mount.clone() }, below));
                }
            }
            used.extend(redirect(mount, mapping, directories, uploads));
        }
        let container = Arc::make_mut(&mut service.container);
        for (mut mount, mapping) in nested {
            if !container.mounts.iter().any(|own| own.target.trim_end_matches('/') == mount.target) {
                used.extend(redirect(&mut mount, mapping, directories, uploads));
                container.mounts.push(mount);
            }
        }
        for (key, directory) in used {
            match directory.mode {
                DirectoryMode::Host => pin_to_node(service, &directory.node),
                _ => {
                    _ = spec.volumes.insert(
                        directory.volume(key),
                        VolumeSpec { seed: directory.seed.clone(), ..Default::default() },
                    )
                }
            }
        }
        // `shared_storage` names host paths, and says nothing about what they have become.
        let mounts = &service.container.mounts;
        service.shared_storage.retain(|name| {
            !by_path.contains_key(Path::new(name)) || mounts.iter().any(|mount| mount.host_path() == Some(name))
        });
    }
    spec
}

/// The volume or host path that a mapping leads to, with its key.
fn holder<'a>(mapping: &'a Mapping, directories: &'a Directories) -> Option<(&'a String, &'a Directory)> {
    let key = mapping.inside.as_ref().map_or(&mapping.path.key, |(key, _)| key);
    directories.get_key_value(key).filter(|(_, known)| known.mode != DirectoryMode::Send)
}

fn is_on_host(mapping: &Mapping, directories: &Directories) -> bool {
    holder(mapping, directories).is_some_and(|(_, known)| known.mode == DirectoryMode::Host)
}

/// Gives a bind mount its new source. Returns the volume or host path that it now uses.
fn redirect<'a>(
    mount: &mut Mount,
    mapping: &'a Mapping,
    directories: &'a Directories,
    uploads: &BTreeMap<String, Upload>,
) -> Option<(&'a String, &'a Directory)> {
    let within = mapping.inside.as_ref().map(|(_, within)| with_slashes(within));
    let Some((key, directory)) = holder(mapping, directories) else {
        let unsent = || Upload::new(mapping.path.key.clone(), String::new());
        mount.source = MountSource::Upload(uploads.get(&mapping.path.key).cloned().unwrap_or_else(unsent));
        (mount.read_only, mount.selinux) = (mount.read_only || mapping.decision == Decision::ReadOnly, None);
        return None;
    };
    match &mut mount.source {
        MountSource::Bind { path, .. } if directory.mode == DirectoryMode::Host => {
            *path = within.map_or(directory.path.clone(), |within| format!("{}/{within}", directory.path));
        }
        source => {
            // A file lies in its volume under its own name.
            let subpath = within.or_else(|| Some(directory.path.clone()).filter(|name| !name.is_empty()));
            // Like a bind mount, it hides the image's files. Docker labels a volume for all containers by itself.
            (*source, mount.selinux) =
                (MountSource::Volume { name: directory.volume(key), nocopy: true, subpath }, None);
        }
    }
    Some((key, directory))
}

fn pin_to_node(service: &mut ServiceSpec, node: &str) {
    let constraint = Constraint { attribute: "node.hostname".to_owned(), equal: true, value: node.to_owned() };
    if !node.is_empty() && !service.placement.constraints.contains(&constraint) {
        service.placement.constraints.push(constraint);
    }
}
