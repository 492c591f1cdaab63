//! `ctl apply SERVICE...`: reduces a project to the named services and what they need. Pure.

use std::borrow::Cow;
use std::collections::BTreeSet;

use compose::Loaded;
use proto::command;
use proto::id::ServiceName;
use proto::spec::{MountSource, ProjectSpec};

use crate::exit::Failure;

/// The services of these names, or all if there are none.
pub fn chosen<'a>(loaded: &'a Loaded, names: &[String]) -> Result<Vec<&'a ServiceName>, Failure> {
    let all = || loaded.spec.services.keys();
    if let Some(unknown) = names.iter().find(|name| all().all(|service| service.as_str() != *name)) {
        let hint = match unknown.ends_with(".yaml") || unknown.ends_with(".yml") {
            true => format!("to choose a Compose file, write `{}`", command!("-f {}", unknown)),
            false => format!(
                "the file defines these services: {}",
                Vec::from_iter(all().map(ServiceName::as_str)).join(", ")
            ),
        };
        return Err(Failure::usage(format!("the file has no service `{unknown}`")).hint(hint));
    }
    Ok(all().filter(|service| names.is_empty() || names.iter().any(|name| name == service.as_str())).collect())
}

/// The named services with their dependencies, volumes and networks, and the jobs that their labels define.
fn of_spec(whole: &Loaded, names: &[String]) -> ProjectSpec {
    let mut spec = whole.spec.clone();
    let mut others = std::mem::take(&mut spec.services);
    let mut open: Vec<ServiceName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    while let Some(name) = open.pop() {
        if let Some(service) = others.remove(&name) {
            open.extend(service.depends_on.keys().cloned());
            open.extend(whole.label_jobs.iter().filter(|(_, owner)| **owner == name).map(|(job, _)| job.clone()));
            spec.services.insert(name, service);
        }
    }
    let mounts = spec.services.values().flat_map(|service| &service.container.mounts);
    let mounted = BTreeSet::from_iter(mounts.filter_map(|mount| mount.volume()));
    spec.volumes.retain(|key, _| mounted.contains(key.as_str()));
    spec.copies.retain(|key, _| mounted.contains(key.as_str()));
    spec.networks.retain(|name| spec.services.values().any(|service| service.networks.contains(name)));
    spec
}

/// The same with their configs, secrets and relative paths. All builds stay, because one may be the base of another.
pub fn of_project<'a>(whole: &'a Loaded, names: &[String]) -> Result<Cow<'a, Loaded>, Failure> {
    if names.is_empty() {
        return Ok(Cow::Borrowed(whole));
    }
    chosen(whole, names)?;
    let mut part = whole.clone();
    part.spec = of_spec(whole, names);
    drop_unused_blobs(&mut part);
    let services = Vec::from_iter(part.spec.services.values());
    part.relative_paths.retain(|relative| {
        let mut mounts = services.iter().flat_map(|service| &service.container.mounts);
        mounts.any(|mount| matches!(&mount.source, MountSource::Bind { path, .. } if path == relative))
    });
    Ok(Cow::Owned(part))
}

/// Drops the configs and secrets that no service of the spec uses any more.
pub fn drop_unused_blobs(loaded: &mut Loaded) {
    let used = loaded.spec.services.values().flat_map(|service| service.blobs());
    let used = BTreeSet::from_iter(used.map(|(kind, name, _)| (kind, name.to_owned())));
    loaded.blobs.retain(|blob| used.contains(&(blob.kind, blob.name.clone())));
    loaded.external.retain(|key, _| used.contains(key));
}
