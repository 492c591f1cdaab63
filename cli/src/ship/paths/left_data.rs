//! Stops an apply that would take a service away from its data because of how a relative path was decided. Pure.
//!
//! A path has another key when it is spelt differently or the Compose file moves, and a rollback restores mounts but not
//! what the project remembers. Whatever the cause, only `--leave-data` with the name of that data lets such a change
//! through. `--directory` does not, because a pipeline passes it with every apply.

use std::collections::BTreeSet;
use std::path::Path;

use proto::spec::{DirectoryMode, Mount, MountSource, ProjectSpec};

use super::decide::Decision;
use super::mapping::Mapping;
use crate::exit::Failure;
use crate::output::shell_word;
use crate::ship::Shipment;
use crate::ship::cluster::Deployment;

/// `written` is the spec of the Compose file, and `rewritten` what its mappings make of it.
pub fn refuse(
    shipment: Shipment<'_>,
    mappings: &[Mapping],
    written: &ProjectSpec,
    rewritten: &ProjectSpec,
) -> Result<(), Failure> {
    let (cluster, dropped) = (shipment.cluster, dropped(shipment.cluster, written, rewritten));
    for mapping in mappings {
        let is_new = matches!(mapping.decision, Decision::StartsEmpty | Decision::Becomes(_) | Decision::Ask)
            && mapping.answer != Some(DirectoryMode::Send);
        let mut left = replaced(cluster, mapping, written, rewritten);
        left.extend(dropped.iter().filter(|_| is_new));
        left.retain(|name| !shipment.args.leaves(name));
        if left.is_empty() {
            continue;
        }
        let key = &mapping.path.key;
        let place = |name: &&str| if name.starts_with('/') { (*name).to_owned() } else { format!("the volume {name}") };
        let places = Vec::from_iter(left.iter().map(place)).join(" and ");
        let flags = Vec::from_iter(left.iter().map(|name| format!("--leave-data {}", shell_word(name)))).join(" ");
        let back = match (&mapping.decision, mapping.answer) {
            (_, Some(_)) => format!("leave out --directory for {key}, and write the path as it was before"),
            (Decision::Keep(_), _) => {
                "name the mode that it runs with: host for a path, empty for its volume as it is".to_owned()
            }
            _ => "write the path as it was before".to_owned(),
        };
        return Err(Failure::refused(format!("{key} would not have the data in {places}; nothing was applied"))
            .hint(format!("to go on with that data, {back}"))
            .hint(format!("to go on without it, or if you have moved it yourself, add {flags}; nothing is deleted")));
    }
    Ok(())
}

/// The data that services have now where they mount this path, if they would get other data there.
fn replaced<'a>(
    cluster: &'a Deployment,
    mapping: &Mapping,
    written: &ProjectSpec,
    rewritten: &ProjectSpec,
) -> BTreeSet<&'a str> {
    let Some(release) = &cluster.release else { return BTreeSet::new() };
    let of_services = written.services.iter().flat_map(|(name, service)| {
        let is_this_path =
            |mount: &&Mount| mount.host_path().is_some_and(|path| Path::new(path) == mapping.path.absolute);
        service.container.mounts.iter().filter(is_this_path).filter_map(move |mount| {
            let is_there = |other: &&Mount| other.target == mount.target;
            let old = release.services.get(name)?.container.mounts.iter().find(is_there)?;
            let new = rewritten.services.get(name)?.container.mounts.iter().find(is_there)?;
            data_of(cluster, written, old).filter(|_| place(old) != place(new))
        })
    });
    of_services.collect()
}

/// Data that the present release mounts, or that a deleted project has left, and that the new release does not mount.
fn dropped<'a>(cluster: &'a Deployment, written: &ProjectSpec, rewritten: &ProjectSpec) -> Vec<&'a str> {
    let mounted: BTreeSet<&str> = mounts(rewritten).filter_map(place).collect();
    let had: Vec<&str> = match &cluster.release {
        Some(release) => mounts(release).filter_map(|mount| data_of(cluster, written, mount)).collect(),
        None => cluster.volumes.iter().map(String::as_str).filter(|name| is_of_a_path(written, name)).collect(),
    };
    had.into_iter().filter(|name| !mounted.contains(name)).collect()
}

fn mounts(spec: &ProjectSpec) -> impl Iterator<Item = &Mount> {
    spec.services.values().flat_map(|service| &service.container.mounts)
}

fn place(mount: &Mount) -> Option<&str> {
    match &mount.source {
        MountSource::Volume { name, .. } => Some(name),
        _ => mount.host_path(),
    }
}

/// The host path, or the volume of a relative path, in which the cluster knows of data.
fn data_of<'a>(cluster: &Deployment, written: &ProjectSpec, mount: &'a Mount) -> Option<&'a str> {
    place(mount).filter(|name| cluster.volumes.contains(*name) && is_of_a_path(written, name))
}

fn is_of_a_path(written: &ProjectSpec, name: &str) -> bool {
    ["/", "dir-", "file-"].iter().any(|start| name.starts_with(start)) && !written.volumes.contains_key(name)
}
