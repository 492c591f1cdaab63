//! Finds jobs and their runs in a snapshot. A run keeps its name after its one-off service is gone.

use proto::states::RunState;
use proto::v1;

/// One run of a job.
#[derive(Debug, Clone, Copy)]
pub struct Run<'a> {
    pub job: &'a v1::ServiceKey,
    pub record: &'a v1::JobRun,
}

impl Run<'_> {
    pub fn key(&self) -> v1::ServiceKey {
        v1::ServiceKey { project: self.job.project.clone(), service: self.record.name.clone() }
    }

    pub fn is_active(&self) -> bool {
        self.record.state().map_or(self.record.finished_at_unix_ms.is_none(), RunState::is_active)
    }

    pub fn had_container(&self) -> bool {
        self.record.started_at_unix_ms.is_some() || self.record.exit_code.is_some()
    }

    /// Its state, and the reason if there is one.
    pub fn status(&self) -> String {
        match self.record.reason.as_str() {
            "" => self.record.state.clone(),
            reason => format!("{}: {reason}", self.record.state),
        }
    }
}

pub fn jobs(snapshot: &v1::Snapshot) -> impl Iterator<Item = &v1::Service> {
    snapshot.services.iter().filter(|service| service.job.is_some())
}

pub fn job<'a>(snapshot: &'a v1::Snapshot, key: &v1::ServiceKey) -> Option<&'a v1::Service> {
    jobs(snapshot).find(|service| service.key.as_ref() == Some(key))
}

/// Oldest first.
pub fn of(service: &v1::Service) -> impl DoubleEndedIterator<Item = Run<'_>> {
    let records = service.job.iter().flat_map(|job| &job.runs);
    records.filter_map(|record| Some(Run { job: service.key.as_ref()?, record }))
}

pub fn all(snapshot: &v1::Snapshot) -> impl Iterator<Item = Run<'_>> {
    snapshot.services.iter().flat_map(of)
}

/// The newest run of this name, unless a service has taken the name since.
pub fn find<'a>(snapshot: &'a v1::Snapshot, key: &v1::ServiceKey) -> Option<Run<'a>> {
    let named = all(snapshot).filter(|run| run.job.project == key.project && run.record.name == key.service);
    let run = named.max_by_key(|run| run.record.created_at_unix_ms)?;
    let is_other =
        |s: &v1::Service| !s.one_off || run.record.finished_at_unix_ms.is_some_and(|end| s.created_at_unix_ms > end);
    (!snapshot.services.iter().any(|s| s.key.as_ref() == Some(key) && is_other(s))).then_some(run)
}
