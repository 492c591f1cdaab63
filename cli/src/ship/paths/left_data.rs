//! Stops an apply that would take a service away from its data because of how a relative path was decided. Pure.
//!
//! A path has another key when it is spelt differently or the Compose file moves, and a rollback restores mounts but not
//! what the project remembers. Whatever the cause, only `--directory PATH=MODE` lets such a change through.

use std::collections::BTreeSet;
use std::path::Path;

use proto::spec::{Mount, MountSource, ProjectSpec};

use super::decide::Decision;
use super::route::Route;
use crate::exit::Failure;
use crate::ship::cluster::Deployment;

/// `written` is the spec of the Compose file, and `rewritten` what its routes make of it.
pub fn refuse(
    cluster: &Deployment,
    routes: &[Route],
    written: &ProjectSpec,
    rewritten: &ProjectSpec,
) -> Result<(), Failure> {
    let is_answered = |route: &Route| {
        let holder = |other: &&Route| route.inside.as_ref().is_some_and(|(key, _)| *key == other.path.key);
        routes.iter().find(holder).unwrap_or(route).answer.is_some()
    };
    for route in routes.iter().filter(|route| !is_answered(route)) {
        let is_new = matches!(route.decision, Decision::StartsEmpty | Decision::Becomes(_) | Decision::Ask);
        let replaced = replaced(cluster, route, written, rewritten);
        let Some(old) = replaced.or_else(|| dropped(cluster, written, rewritten).filter(|_| is_new)) else { continue };
        let key = &route.path.key;
        let what = if old.starts_with('/') { old.to_owned() } else { format!("the volume {old}") };
        let back = match route.decision {
            Decision::Keep(_) => "name the mode that it runs with: host for a path, empty for its volume as it is",
            _ => "write the path as it was before",
        };
        return Err(Failure::refused(format!("{key} would not have the data in {what}; nothing was applied"))
            .hint(format!("to go on with that data, {back}"))
            .hint(format!(
                "to go on without it, add --directory {key}=MODE with send, fill, empty or host; it is kept"
            )));
    }
    Ok(())
}

/// The data that a service has now where it mounts this path, if it would get other data there.
fn replaced<'a>(
    cluster: &'a Deployment,
    route: &Route,
    written: &ProjectSpec,
    rewritten: &ProjectSpec,
) -> Option<&'a str> {
    let release = cluster.release.as_ref()?;
    written.services.iter().find_map(|(name, service)| {
        let is_route = |mount: &&Mount| mount.host_path().is_some_and(|path| Path::new(path) == route.path.absolute);
        service.container.mounts.iter().filter(is_route).find_map(|mount| {
            let is_there = |other: &&Mount| other.target == mount.target;
            let old = release.services.get(name)?.container.mounts.iter().find(is_there)?;
            let new = rewritten.services.get(name)?.container.mounts.iter().find(is_there)?;
            data_of(cluster, written, old).filter(|_| place(old) != place(new))
        })
    })
}

/// Data that the present release mounts, or that a deleted project has left, and that the new release does not mount.
fn dropped<'a>(cluster: &'a Deployment, written: &ProjectSpec, rewritten: &ProjectSpec) -> Option<&'a str> {
    let mounted: BTreeSet<&str> = mounts(rewritten).filter_map(place).collect();
    let had: Vec<&str> = match &cluster.release {
        Some(release) => mounts(release).filter_map(|mount| data_of(cluster, written, mount)).collect(),
        None => cluster.volumes.iter().map(String::as_str).filter(|name| is_of_a_path(written, name)).collect(),
    };
    had.into_iter().find(|name| !mounted.contains(name))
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
