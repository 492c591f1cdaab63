//! Which version of State a spec needs: the newest among the fields that it writes.
//!
//! A field added after State 9, the first release, is not written while it has its default, and gets a line in `ADDED`.
//! The tests below fail for a field that has none.

use serde_json::Value;

use super::ProjectSpec;
use crate::compat::versions::{
    BUILD_INPUTS, FILE_TIMES, IMAGE_UPDATES, INCIDENTS, LAST_DAY, OVERLAP, OVERLAPPING_WRITERS, SYNC_STANDBY,
    WAL_ARCHIVE,
};

/// The version that brought names of services with capitals and dots.
const NAMES: u32 = 10;
/// The version that brought the fields within routes that `ADDED` does not list.
pub(super) const NEWER_ROUTES: u32 = 11;
/// The version that brought the `monitor` of a route.
const MONITORS: u32 = 12;
pub(super) const UNLESS_STOPPED: u32 = 11;

/// Fields by their path as written, with the version that brought them. `*` is any key of a map; lists add no segment.
const ADDED: &[(&str, u32)] = &[
    ("copies", 11),
    ("copies.*.backup.after", 11),
    ("copies.*.backup.before", 11),
    ("copies.*.backup.exclude", 12),
    ("copies.*.backup.keep", 11),
    ("copies.*.backup.schedule", 11),
    ("copies.*.backup.target", 11),
    ("copies.*.backup.test", 12),
    ("copies.*.backup.wal_keep_ms", WAL_ARCHIVE),
    ("copies.*.max_pause_ms", 11),
    ("copies.*.standby.every_ms", 11),
    ("copies.*.standby.max_age_ms", 11),
    ("copies.*.standby.sync", SYNC_STANDBY),
    ("directories", 11),
    ("services.*.affinity", 11),
    ("services.*.auto_update", IMAGE_UPDATES),
    ("services.*.canary", 11),
    ("services.*.canary.each_ms", 11),
    ("services.*.canary.manual", 11),
    ("services.*.canary.reject_4xx", 12),
    ("services.*.canary.steps", 11),
    ("services.*.connectivity", 10),
    ("services.*.container.hooks", 10),
    ("services.*.container.image_digest", 10),
    ("services.*.container.isolation.device_requests", 10),
    ("services.*.container.isolation.host_network", 10),
    ("services.*.container.isolation.network_of", 10),
    ("services.*.container.mac_address", 10),
    ("services.*.container.mounts.selinux", 10),
    ("services.*.container.mounts.source.image.image_id", BUILD_INPUTS),
    ("services.*.container.mounts.source.image.reference", 10),
    ("services.*.container.mounts.source.image.subpath", 10),
    ("services.*.container.mounts.source.upload", 11),
    ("services.*.container.no_init", 10),
    ("services.*.container.sealed", 12),
    ("services.*.container.unset_environment", 10),
    ("services.*.depends_on.*.restart", 10),
    ("services.*.discovery", 11),
    ("services.*.drain_fixed", 10),
    ("services.*.health.check.probe.grpc", 10),
    ("services.*.failover", 10),
    ("services.*.job", 11),
    ("services.*.links", 10),
    ("services.*.overlap_updates", OVERLAP),
    ("services.*.overlap_writers", OVERLAPPING_WRITERS),
    ("services.*.ports.among", 10),
    ("services.*.restart.unless_complete", 10),
    ("services.*.restart.unless_stopped", UNLESS_STOPPED),
    ("services.*.rollback.rollback_on_errors", INCIDENTS),
    ("services.*.routes", 10),
    ("services.*.scale", 11),
    ("services.*.shared_storage", 11),
    ("services.*.update.rollback_on_errors", INCIDENTS),
    ("volumes.*.driver", 10),
    ("volumes.*.driver_opts", 10),
    ("volumes.*.seed", 11),
];

/// `None` if every release can read the spec.
pub(super) fn needed(spec: &ProjectSpec) -> Option<u32> {
    let written = serde_json::to_value(spec).ok();
    let fields = ADDED.iter().filter(|(path, _)| written.as_ref().is_none_or(|spec| has_field(spec, path)));
    let mut names = spec.services.iter().flat_map(|(name, service)| service.depends_on.keys().chain([name]));
    let mut routes = spec.services.values().flat_map(|service| &service.routes);
    let of_monitors = routes.clone().any(|route| route.monitor.is_some()).then_some(MONITORS);
    let of_thresholds = routes.clone().any(|route| route.error_percent.is_some()).then_some(INCIDENTS);
    let of_routes = routes.any(|route| route.needs_state_11()).then_some(NEWER_ROUTES);
    let mounted = spec.services.values().flat_map(|service| service.container.uploads());
    let has_times = mounted.chain(spec.initial_contents()).any(|upload| !upload.times.is_empty());
    fields
        .map(|(_, version)| *version)
        .chain(names.any(|name| !name.is_plain()).then_some(NAMES))
        .chain(of_routes)
        .chain(has_times.then_some(FILE_TIMES))
        .chain(of_monitors)
        .chain(of_thresholds)
        .chain(spec.schedules().iter().any(|(_, _, cron)| cron.has_last_day()).then_some(LAST_DAY))
        .max()
}

fn has_field(value: &Value, path: &str) -> bool {
    match (value, path.split_once('.')) {
        (Value::Array(elements), _) => elements.iter().any(|element| has_field(element, path)),
        (Value::Object(map), Some(("*", rest))) => map.values().any(|inner| has_field(inner, rest)),
        (_, Some((field, rest))) => has_field(&value[field], rest),
        (_, None) => value.get(path).is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::samples::{check, first_container, project};
    use crate::spec::{BackupPolicy, Cron, HealthSpec, JobSchedule, JobSpec, Probe, RestartPolicy};
    use std::sync::Arc;

    /// One with every field, one with what the first version knew, and one for each way to write a field.
    fn samples() -> Vec<ProjectSpec> {
        let whole = project();
        let with = |restart: RestartPolicy, health: HealthSpec| {
            let mut spec = ProjectSpec { directories: Default::default(), copies: Default::default(), ..whole.clone() };
            for volume in spec.volumes.values_mut() {
                *volume = super::super::VolumeSpec { labels: volume.labels.clone(), ..Default::default() };
            }
            for service in spec.services.values_mut() {
                *service = super::super::ServiceSpec {
                    container: Arc::new(first_container()),
                    restart,
                    health: health.clone(),
                    ..super::super::ServiceSpec::default()
                };
            }
            spec
        };
        let exec = Probe::Exec { argv: vec!["/check".to_owned()] };
        vec![
            whole.clone(),
            with(RestartPolicy::No, HealthSpec::FromImage),
            with(RestartPolicy::UnlessComplete {}, HealthSpec::FromImage),
            with(RestartPolicy::UnlessStopped {}, HealthSpec::FromImage),
            with(RestartPolicy::Always, check(exec)),
            with(RestartPolicy::Always, check(Probe::Tcp { port: 1 })),
            with(RestartPolicy::Always, check(Probe::Grpc { port: 1, service: String::new() })),
        ]
    }

    fn written() -> Value {
        serde_json::to_value(samples()).expect("a spec can be written")
    }

    /// Panics at a field that none of `paths` leads to. What is below the end of a path is not looked at.
    fn assert_listed(value: &Value, at: &str, paths: &[&str]) {
        match value {
            Value::Array(elements) => elements.iter().for_each(|element| assert_listed(element, at, paths)),
            Value::Object(fields) if paths.iter().any(|path| !path.is_empty()) => {
                for (key, inner) in fields {
                    let split = paths.iter().map(|path| path.split_once('.').unwrap_or((path, "")));
                    let below: Vec<&str> = split.filter(|(head, _)| head == key || *head == "*").map(|p| p.1).collect();
                    assert!(!below.is_empty(), "say in ADDED which version brought {at}.{key}");
                    assert_listed(inner, &format!("{at}.{key}"), &below);
                }
            }
            _ => {}
        }
    }

    #[test]
    fn every_field_was_released_with_state_9_or_has_a_version() {
        let released = include_str!("../../fixtures/spec-fields-9.txt").lines();
        let paths: Vec<&str> = released.chain(ADDED.iter().map(|(path, _)| *path)).collect();
        let written = written();
        assert_listed(&written, "", &paths);
        let stale: Vec<&&str> = paths.iter().filter(|path| !has_field(&written, path)).collect();
        assert!(stale.is_empty(), "nobody writes them: {stale:#?}");
    }

    /// The samples would not write a field that nobody gave them.
    #[test]
    fn the_samples_write_every_field_that_is_declared() {
        let written = written().to_string();
        let sources = [
            include_str!("mod.rs"),
            include_str!("auto_update.rs"),
            include_str!("connectivity.rs"),
            include_str!("container.rs"),
            include_str!("failover.rs"),
            include_str!("hooks.rs"),
            include_str!("copies.rs"),
            include_str!("job.rs"),
            include_str!("isolation.rs"),
            include_str!("kernel.rs"),
            include_str!("placement.rs"),
            include_str!("ports.rs"),
            include_str!("scale.rs"),
            include_str!("update.rs"),
            include_str!("upload.rs"),
        ];
        let declared: Vec<&str> = sources.iter().flat_map(|text| fields(text)).collect();
        assert!(declared.len() > 100, "only {} fields were found", declared.len());
        let missing: Vec<&&str> = declared.iter().filter(|name| !written.contains(&format!("\"{name}\":"))).collect();
        assert!(missing.is_empty(), "give them to spec/samples.rs: {missing:?}");
    }

    /// The names of fields in the declarations of a source.
    fn fields(text: &str) -> Vec<&str> {
        let mut names = Vec::new();
        let mut inside = false;
        for line in text.lines() {
            match line {
                _ if line.starts_with("pub struct ") || line.starts_with("pub enum ") => inside = line.ends_with('{'),
                "}" => inside = false,
                _ => {}
            }
            let line = line.trim();
            let line = line.strip_prefix("pub ").unwrap_or(line);
            if let Some((name, _)) = line.split_once(": ").filter(|_| inside && line.ends_with(','))
                && name.chars().all(|c| c.is_ascii_lowercase() || c == '_' || c.is_ascii_digit())
            {
                names.push(name);
            }
        }
        names
    }

    #[test]
    fn what_is_inside_counts() {
        let all = samples();
        assert_eq!((needed(&all[0]), needed(&all[1])), (Some(BUILD_INPUTS), None));
        assert_eq!(needed(&all[2]), Some(10), "a variant of the restart policy");
    }

    #[test]
    fn the_times_of_an_upload_need_a_newer_version() {
        let mut spec = ProjectSpec { directories: project().directories, ..samples().swap_remove(1) };
        assert_eq!(needed(&spec), Some(FILE_TIMES));
        spec.directories.values_mut().flat_map(|known| &mut known.seed).for_each(|seed| seed.times.clear());
        assert_eq!(needed(&spec), Some(11));
    }

    #[test]
    fn a_monitor_needs_a_newer_version() {
        let mut spec = samples().swap_remove(1);
        let route = crate::route::Route { monitor: Some("Path(`/up`)".to_owned()), ..Default::default() };
        spec.services.values_mut().next().expect("it has one").routes.push(route);
        assert_eq!(needed(&spec), Some(MONITORS));
    }

    #[test]
    fn the_last_day_of_the_month_needs_a_newer_version() {
        for (expression, version) in [("0 4 1 JUL *", 11), ("0 4 L * *", LAST_DAY), ("0 4 1,l\t* *", LAST_DAY)] {
            let cron = Cron { expression: expression.to_owned(), ..Cron::default() };
            let (mut job, mut backup) = (samples().swap_remove(1), samples().swap_remove(1));
            let schedules = vec![JobSchedule { cron: cron.clone(), ..JobSchedule::default() }];
            job.services.values_mut().next().expect("it has one").job =
                Some(JobSpec { schedules, ..JobSpec::default() });
            backup.copies.entry("db".to_owned()).or_default().backup =
                Some(BackupPolicy { schedule: cron, ..BackupPolicy::default() });
            assert_eq!([needed(&job), needed(&backup)], [Some(version); 2], "{expression}");
        }
    }

    #[test]
    fn names_with_capitals_need_a_newer_version() {
        let mut spec = samples().swap_remove(1);
        let (_, service) = spec.services.pop_first().expect("it has one");
        spec.services.insert("Web.App".parse().expect("a name"), service);
        assert_eq!(needed(&spec), Some(NAMES));
    }
}
