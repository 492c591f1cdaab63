//! Checks a project's jobs, copies and update schedules, for programs that do not come through the Compose loader.

use proto::spec::{
    BACKUP_EXCLUDES_MAX, BACKUP_HOOKS_MAX, CopyPolicy, Cron, JOB_RETRIES_MAX, JOB_SCHEDULES_MAX, MAX_PAUSE_MS,
    ProjectSpec, STANDBY_EVERY_MS, ServiceMode, ServiceSpec, WAL_KEEP_MS, copy_problems, is_path_in_volume,
};
use proto::v1;
use proto_schedule::Schedule;

use crate::engine::State;
use crate::engine::placement::filter::check_eligible;
use crate::errors;

pub(super) fn check(spec: &ProjectSpec) -> Vec<v1::FieldProblem> {
    let jobs = spec
        .services
        .iter()
        .filter_map(|(name, s)| Some((format!("project.services.{name}.job"), of_service(spec, s)?)));
    let copies =
        spec.copies.iter().filter_map(|(key, policy)| Some((format!("project.copies.{key:.80}"), of_copies(policy)?)));
    let updates = spec.services.iter().filter_map(|(name, service)| {
        Some((format!("project.services.{name}.auto_update"), of_cron(&service.auto_update.as_ref()?.schedule)?))
    });
    let own = jobs.chain(copies).chain(updates).map(|(path, message)| errors::problem(&path, &message, ""));
    let shared = copy_problems(spec).into_iter();
    own.chain(
        shared.map(|p| v1::FieldProblem { field: p.field, ..errors::problem("project.copies", &p.message, &p.hint) }),
    )
    .collect()
}

/// A service that fits no node fails its apply. A job would only fail at its time.
pub(super) fn without_node(spec: &ProjectSpec, state: &State) -> Vec<String> {
    let jobs = spec.services.iter().filter(|(_, service)| service.job.is_some());
    let homeless = jobs.filter(|(_, job)| state.nodes().all(|node| check_eligible(job, node).is_err()));
    homeless
        .map(|(name, _)| format!("no node meets the constraints of the job `{name}`, so the job cannot run"))
        .collect()
}

/// Only ctl finds out that an image is in no registry, and `ctl dev` may run the same file with a local image.
pub(super) fn without_registry(spec: &ProjectSpec) -> Vec<String> {
    let local = spec.services.iter().filter(|(_, it)| it.auto_update.is_some() && !it.container.image_id.is_empty());
    local
        .map(|(name, _)| format!("`auto_update` of `{name}` has no effect, because its image is in no registry"))
        .collect()
}

fn of_cron(cron: &Cron) -> Option<String> {
    Schedule::parse(&cron.expression, &cron.timezone).err().map(|error| error.to_string())
}

fn of_service(spec: &ProjectSpec, service: &ServiceSpec) -> Option<String> {
    let Some(job) = &service.job else {
        let job = service.depends_on.keys().find(|name| spec.services.get(*name).is_some_and(|s| s.job.is_some()))?;
        return Some(format!(
            "this service is not a job, and only a job can depend on the job `{job}`; remove that dependency"
        ));
    };
    if service.replicas > 0
        || service.mode == ServiceMode::Global
        || !service.ports.is_empty()
        || !service.routes.is_empty()
    {
        Some("can be set only for a replicated service with 0 replicas, no published ports and no routes".to_owned())
    } else if job.schedules.len() > JOB_SCHEDULES_MAX || job.retries > JOB_RETRIES_MAX || job.timeout_ms == Some(0) {
        Some(format!(
            "can have at most {JOB_SCHEDULES_MAX} schedules and {JOB_RETRIES_MAX} retries, and the timeout must \
             not be 0"
        ))
    } else {
        job.schedules.iter().find_map(|schedule| of_cron(&schedule.cron))
    }
}

fn of_copies(policy: &CopyPolicy) -> Option<String> {
    if policy.max_pause_ms.is_some_and(|ms| !MAX_PAUSE_MS.contains(&ms)) {
        return Some(format!("needs a `max_pause_ms` in the range {MAX_PAUSE_MS:?}"));
    } else if policy.standby.is_some_and(|s| !STANDBY_EVERY_MS.contains(&s.every_ms) || s.max_age_ms() <= s.every_ms) {
        return Some(format!(
            "needs an `every_ms` in the range {STANDBY_EVERY_MS:?}, and a `max_age_ms` that is larger than `every_ms`"
        ));
    }
    let backup = policy.backup.as_ref()?;
    let mut lists = [&backup.before, &backup.after].into_iter();
    if lists.any(|hooks| hooks.len() > BACKUP_HOOKS_MAX) || backup.hooks().any(|hook| hook.command.is_empty()) {
        return Some(format!("can have at most {BACKUP_HOOKS_MAX} hooks of each kind, and each hook needs a command"));
    } else if backup.exclude.len() > BACKUP_EXCLUDES_MAX || !backup.exclude.iter().all(|path| is_path_in_volume(path)) {
        return Some(format!("can exclude at most {BACKUP_EXCLUDES_MAX} paths, each relative and without wildcards"));
    } else if backup.wal_keep_ms.is_some_and(|ms| !WAL_KEEP_MS.contains(&ms)) {
        return Some(format!("needs a `wal_keep_ms` in the range {WAL_KEEP_MS:?}"));
    } else if !proto::syntax::is_docker_name(&backup.target) {
        return Some("needs the name of a backup target".to_owned());
    }
    of_cron(&backup.schedule).or_else(|| of_cron(&backup.test.as_ref()?.schedule))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::spec::BackupPolicy;

    #[test]
    fn excluded_paths_are_limited_in_number_and_length() {
        let is_accepted = |count: usize, path: &str| {
            let schedule = Cron { expression: "0 3 * * *".to_owned(), ..Cron::default() };
            let (target, exclude) = ("far".to_owned(), vec![path.to_owned(); count]);
            let backup = Some(BackupPolicy { schedule, target, exclude, ..BackupPolicy::default() });
            of_copies(&CopyPolicy { backup, ..CopyPolicy::default() }).is_none()
        };
        assert!(is_accepted(BACKUP_EXCLUDES_MAX, &"a".repeat(1024)));
        assert!(!is_accepted(BACKUP_EXCLUDES_MAX + 1, "a"));
        assert!(!is_accepted(1, &"a".repeat(1025)) && !is_accepted(1, "../other"));
    }
}
