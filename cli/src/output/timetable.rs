//! The next times of a project's jobs and backups, for `ctl plan`. Pure.

use proto::spec::{Cron, ProjectSpec};
use proto_schedule::Schedule;
use serde::Serialize;

use super::style::{BOLD, paint};
use super::table::one_line;
use crate::time::rfc3339;

const TIMES_SHOWN: usize = 3;

/// One schedule. Stable: fields may be added, but never renamed or removed.
#[derive(Debug, Serialize)]
pub struct Entry {
    /// `job` or `backup`.
    kind: &'static str,
    name: String,
    cron: String,
    timezone: String,
    next: Vec<String>,
    /// `next` in the schedule's time zone.
    #[serde(skip)]
    local: Vec<String>,
}

pub fn of(spec: &ProjectSpec, now_unix_ms: u64) -> Vec<Entry> {
    let jobs = spec.services.iter().flat_map(|(name, service)| {
        service.job.iter().flat_map(|job| &job.schedules).map(move |schedule| ("job", name.as_str(), &schedule.cron))
    });
    let backups = spec
        .copies
        .iter()
        .filter_map(|(key, copies)| Some(("backup", key.as_str(), &copies.backup.as_ref()?.schedule)));
    let all = jobs.chain(backups);
    all.filter_map(|(kind, name, cron)| entry(kind, format!("{}/{name}", spec.name), cron, now_unix_ms)).collect()
}

fn entry(kind: &'static str, name: String, cron: &Cron, now_unix_ms: u64) -> Option<Entry> {
    let schedule = Schedule::parse(&cron.expression, &cron.timezone).ok()?;
    let times = std::iter::successors(schedule.next_after(now_unix_ms), |at| schedule.next_after(*at));
    let (next, local) = times.take(TIMES_SHOWN).filter_map(|at| Some((rfc3339(at)?, schedule.local(at)))).unzip();
    let timezone = if cron.timezone.is_empty() { "UTC" } else { &cron.timezone }.to_owned();
    Some(Entry { kind, name, cron: cron.expression.clone(), timezone, next, local })
}

pub fn text(entries: &[Entry]) -> String {
    let mut text = if entries.is_empty() { String::new() } else { format!("\n{}\n", paint(BOLD, "next times:")) };
    for Entry { kind, name, cron, timezone, local, .. } in entries {
        text += &format!("  {kind} {name}  {} ({timezone})\n", one_line(cron));
        text.extend(local.iter().map(|time| format!("      {time}\n")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_times_are_given_in_utc_and_shown_in_their_zone() {
        let cron = Cron { expression: "0 3 * * *".into(), timezone: "Europe/Paris".into() };
        let entry = entry("job", "shop/report".into(), &cron, 1_700_000_000_000).unwrap();
        assert_eq!(entry.next, [15, 16, 17].map(|day| format!("2023-11-{day}T02:00:00.000Z")));
        assert_eq!(text(&[entry]).matches("03:00").count(), 3);
        assert_eq!(text(&[]), "");
    }
}
