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

/// The named services with their dependencies, volumes and networks, and the jobs that their labels define. With
/// `no_deps`, the only dependencies that are kept are their own `pre_start` steps.
fn of_spec(whole: &Loaded, names: &[String], no_deps: bool) -> ProjectSpec {
    let mut spec = whole.spec.clone();
    let mut others = std::mem::take(&mut spec.services);
    let mut open: Vec<ServiceName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    while let Some(name) = open.pop() {
        if let Some(service) = others.remove(&name) {
            let is_kept = |other: &&ServiceName| !no_deps || names.iter().any(|named| is_pre_start_step(other, named));
            open.extend(service.depends_on.keys().filter(is_kept).cloned());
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

fn is_pre_start_step(name: &ServiceName, of: &str) -> bool {
    let number = name.as_str().strip_prefix(of).and_then(|rest| rest.strip_prefix("-pre-start-"));
    number.is_some_and(|number| number.parse::<u32>().is_ok())
}

/// Fails if `part` requires a service that is neither in it nor in the `deployed` release.
pub fn check_dependencies(part: &ProjectSpec, deployed: Option<&ProjectSpec>) -> Result<(), Failure> {
    let exists = |name: &ServiceName| deployed.into_iter().chain([part]).any(|spec| spec.services.contains_key(name));
    for (name, service) in &part.services {
        if let Some((absent, _)) = service.depends_on.iter().find(|(other, how)| how.required && !exists(other)) {
            let message = format!("`{name}` depends on `{absent}`, which is not deployed; nothing was sent");
            let hint = format!("add {absent} to the services that you apply, or omit --no-deps");
            return Err(Failure::refused(message).hint(hint));
        }
    }
    Ok(())
}

/// `of_spec` with its configs, secrets and relative paths. All builds stay, because one may be the base of another.
pub fn of_project<'a>(whole: &'a Loaded, names: &[String], no_deps: bool) -> Result<Cow<'a, Loaded>, Failure> {
    if names.is_empty() {
        return Ok(Cow::Borrowed(whole));
    }
    chosen(whole, names)?;
    let mut part = whole.clone();
    part.spec = of_spec(whole, names, no_deps);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_dependencies_a_service_keeps_only_its_own_steps() {
        let text = "
name: shop
services:
  db: {image: a, volumes: ['data:/data']}
  cache: {image: a}
  web:
    image: a
    depends_on: {db: {condition: service_started}, cache: {condition: service_started, required: false}}
    pre_start: [{command: one}, {command: two}]
volumes: {data: {}}
";
        let options = compose::LoadOptions {
            inputs: vec![compose::Input::Text { name: "-".to_owned(), bytes: text.into() }],
            profiles: Vec::new(),
            project_name: None,
            env: Default::default(),
            working_dir: "/nowhere".into(),
        };
        let whole = compose::load(&options, &compose::Disk).expect("loads");
        let part = |name: &str, no_deps| of_spec(&whole, &[name.to_owned()], no_deps);
        assert_eq!(part("web", false).services.len(), 5);
        let alone = part("web", true);
        let names = Vec::from_iter(alone.services.keys().map(ServiceName::as_str));
        assert_eq!(names, ["web", "web-pre-start-1", "web-pre-start-2"]);
        assert!(alone.volumes.is_empty());
        assert_eq!(check_dependencies(&alone, Some(&part("db", false))), Ok(()));
        for deployed in [None, Some(&part("cache", false))] {
            let message = check_dependencies(&alone, deployed).expect_err("db is absent").message;
            assert!(message.contains("`web` depends on `db`, which is not deployed"), "{message}");
        }
    }
}
