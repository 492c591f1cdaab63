//! The tables of jobs and of their runs. Pure.

use proto::v1;

use super::table::{Cell, Table};
use crate::name::full;
use crate::name::runs::{self, Run};
use crate::time::{age, ago};

pub fn cron_text(cron: &v1::Cron) -> String {
    match cron.timezone.as_str() {
        "" => cron.expression.clone(),
        zone => format!("{} ({zone})", cron.expression),
    }
}

pub fn schedule(job: &v1::Job) -> String {
    let crons = job.spec.iter().flat_map(|spec| &spec.schedules).filter_map(|schedule| schedule.cron.as_ref());
    let texts = Vec::from_iter(crons.map(cron_text));
    if texts.is_empty() { "manual".to_owned() } else { texts.join("; ") }
}

/// When the job runs next, or why it does not.
pub fn next(service: &v1::Service, now_unix_ms: u64) -> String {
    match service.job.as_ref().and_then(|job| job.next_unix_ms) {
        Some(at) if at > now_unix_ms => format!("in {}", age(at - now_unix_ms)),
        Some(_) => "now".to_owned(),
        None if service.state() == Some(proto::states::ServiceState::Running) => "-".to_owned(),
        None => service.state.clone(),
    }
}

pub fn table(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let mut table = Table::new(&["NAME", "SCHEDULE", "LAST RUN", "ENDED", "ACTIVE", "NEXT", "IMAGE", "REASON"]);
    let end = |run: &Run<'_>| run.record.finished_at_unix_ms.unwrap_or(run.record.created_at_unix_ms);
    for service in runs::jobs(snapshot) {
        let last = runs::of(service).filter(|run| !run.is_active() && !run.record.other_command).max_by_key(end);
        let told = runs::of(service).rfind(|run| run.is_active() && !run.record.reason.is_empty()).or(last);
        table.row(vec![
            service.key.as_ref().map(full).unwrap_or_default().into(),
            service.job.as_ref().map(schedule).unwrap_or_default().into(),
            last.map_or("-".into(), |run| Cell::state(&run.record.state)),
            last.map_or("-".into(), |run| ago(snapshot.at_unix_ms, end(&run)).into()),
            runs::of(service).filter(Run::is_active).count().to_string().into(),
            next(service, snapshot.at_unix_ms).into(),
            Cell::image(if wide { &service.image } else { "" }),
            told.map_or("", |run| run.record.reason.as_str()).into(),
        ]);
    }
    table
}

pub fn runs_table<'a>(runs: impl Iterator<Item = Run<'a>>, now_unix_ms: u64) -> Table {
    let mut table = Table::new(&["NAME", "STATE", "EXIT CODE", "NODE", "RETRY", "AGE", "DURATION", "REASON"]);
    for run in runs {
        let record = run.record;
        let end = record.finished_at_unix_ms.unwrap_or(now_unix_ms);
        table.row(vec![
            full(&run.key()).into(),
            Cell::state(&record.state),
            record.exit_code.map(|code| code.to_string()).unwrap_or_default().into(),
            record.node.as_str().into(),
            if record.retry > 0 { record.retry.to_string().into() } else { "".into() },
            age(now_unix_ms.saturating_sub(record.created_at_unix_ms)).into(),
            record.started_at_unix_ms.map(|start| age(end.saturating_sub(start))).unwrap_or_default().into(),
            if record.other_command && record.reason.is_empty() { "ran another command" } else { &record.reason }
                .into(),
        ]);
    }
    table
}
