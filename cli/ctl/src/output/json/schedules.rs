//! The stable JSON and YAML output of jobs, runs, standby copies and backups.

use proto::v1;
use serde::Serialize;

use crate::name::{full, runs};
use crate::time::rfc3339;

#[derive(Debug, Clone, Serialize)]
pub struct Job {
    name: String,
    state: String,
    project: String,
    job: String,
    image: String,
    schedules: Vec<Cron>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timeout_ms: Option<u64>,
    retries: u32,
    active: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_at: Option<String>,
    /// Oldest first.
    runs: Vec<Run>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Cron {
    cron: String,
    timezone: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Run {
    name: String,
    state: String,
    project: String,
    job: String,
    reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    exit_code: Option<i32>,
    node: String,
    retry: u32,
    other_command: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    scheduled_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished_at: Option<String>,
}

/// The last good standby copy or backup.
#[derive(Debug, Clone, Serialize)]
pub struct CopyStatus {
    place: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    taken_at: Option<String>,
    bytes: u64,
    pause_ms: u64,
    problem: String,
    outdated: bool,
    empty: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    in_sync: Option<bool>,
}

impl From<&v1::Service> for Job {
    fn from(service: &v1::Service) -> Job {
        let key = service.key.clone().unwrap_or_default();
        let spec = service.job.as_ref().and_then(|job| job.spec.clone()).unwrap_or_default();
        Job {
            name: full(&key),
            state: service.state.clone(),
            project: key.project,
            job: key.service,
            image: service.image.clone(),
            schedules: spec.schedules.iter().filter_map(|schedule| schedule.cron.as_ref()).map(Cron::from).collect(),
            timeout_ms: spec.timeout_ms,
            retries: spec.retries,
            active: runs::of(service).filter(runs::Run::is_active).count(),
            next_at: service.job.as_ref().and_then(|job| rfc3339(job.next_unix_ms?)),
            runs: runs::of(service).map(Run::from).collect(),
        }
    }
}

impl From<&v1::Cron> for Cron {
    fn from(cron: &v1::Cron) -> Cron {
        let timezone = if cron.timezone.is_empty() { "UTC" } else { &cron.timezone };
        Cron { cron: cron.expression.clone(), timezone: timezone.to_owned() }
    }
}

impl From<runs::Run<'_>> for Run {
    fn from(run: runs::Run<'_>) -> Run {
        let record = run.record;
        Run {
            name: full(&run.key()),
            state: record.state.clone(),
            project: run.job.project.clone(),
            job: run.job.service.clone(),
            reason: record.reason.clone(),
            exit_code: record.exit_code,
            node: record.node.clone(),
            retry: record.retry,
            other_command: record.other_command,
            scheduled_at: record.scheduled_unix_ms.and_then(rfc3339),
            created_at: rfc3339(record.created_at_unix_ms),
            started_at: record.started_at_unix_ms.and_then(rfc3339),
            finished_at: record.finished_at_unix_ms.and_then(rfc3339),
        }
    }
}

impl From<&v1::CopyStatus> for CopyStatus {
    fn from(status: &v1::CopyStatus) -> CopyStatus {
        let v1::CopyStatus { place, taken_at_unix_ms, bytes, pause_ms, problem, outdated, empty, in_sync } =
            status.clone();
        CopyStatus {
            place,
            taken_at: taken_at_unix_ms.and_then(rfc3339),
            bytes,
            pause_ms,
            problem,
            outdated,
            empty,
            in_sync,
        }
    }
}
