//! Which volumes can have standby copies and backups. `ctl check` and the server both ask here.

use super::{BackupPolicy, OnLost, ProjectSpec, ServiceMode, ServiceSpec, postgres_rules};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyProblem {
    /// A path in the Compose file.
    pub field: String,
    pub message: String,
    pub hint: String,
}

pub fn copy_problems(spec: &ProjectSpec) -> Vec<CopyProblem> {
    let problem = |key: &String| {
        let (message, hint) =
            of_volume(spec, key).or_else(|| of_services(spec, key)).or_else(|| postgres_rules::obstacle(spec, key))?;
        Some(CopyProblem { field: format!("volumes.{key}.x-wherry"), message, hint: hint.to_owned() })
    };
    spec.copies.keys().filter_map(problem).collect()
}

fn of_volume(spec: &ProjectSpec, key: &str) -> Option<(String, &'static str)> {
    let Some(volume) = spec.volumes.get(key) else {
        return Some((format!("volume `{key}` is not defined"), "declare the volume under the top-level `volumes:`"));
    };
    let name = volume.name_in_docker(&spec.name, key);
    let mut others = spec.volumes.iter().filter(|(other, _)| *other != key);
    if volume.external {
        Some((
            "Wherry makes no backups or standby copies of an external volume".to_owned(),
            "replace `external: true` with `name:`, set to the volume's name in Docker",
        ))
    } else if volume.driver.as_deref().is_some_and(|driver| driver != "local") || !volume.driver_opts.is_empty() {
        Some((
            "Wherry makes no backups or standby copies of a volume with a driver or driver options".to_owned(),
            "use the storage system's own tools to copy or back up the volume",
        ))
    } else {
        let (twin, _) = others.find(|(other, volume)| volume.name_in_docker(&spec.name, other) == name)?;
        Some((
            format!("the entry `{twin}` under `volumes:` refers to the same Docker volume"),
            "declare the volume only once",
        ))
    }
}

fn of_services(spec: &ProjectSpec, key: &str) -> Option<(String, &'static str)> {
    let policy = &spec.copies[key];
    let mounts = |service: &ServiceSpec| service.container.mounts.iter().any(|mount| mount.volume() == Some(key));
    for (name, service) in spec.services.iter().filter(|(_, service)| mounts(service)) {
        let is_spread = (1..service.replicas).contains(&service.placement.max_per_node);
        if service.mode == ServiceMode::Global || is_spread || service.is_shared_storage(key) {
            let message = format!(
                "service `{name}` uses this volume on several nodes, but Wherry can only copy a volume \
                     that is on a single node"
            );
            return Some((message, "define a separate service, with its own volume, for each replica"));
        }
        if service.failover.on_lost == Some(OnLost::Replace) && policy.standby.is_some() {
            let message = format!(
                "with `on_lost: replace`, `{name}` would start with an empty volume instead of the standby copy"
            );
            return Some((message, "write `on_lost: fence`, or remove `on_lost`"));
        }
    }
    let mut hooks = policy.backup.iter().flat_map(BackupPolicy::hooks);
    let stray = hooks.find(|hook| spec.services.get(&hook.service).is_some_and(|s| !mounts(s) || s.job.is_some()))?;
    Some((
        format!("a backup hook cannot run in `{}`, which is a job or does not mount this volume", stray.service),
        "specify a long-running service that mounts this volume",
    ))
}
