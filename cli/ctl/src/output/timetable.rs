//! A project's schedules in words, with their next times, for `ctl check`, `plan` and `apply`. Pure.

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
    /// `job`, `backup` or `restore-test`.
    kind: &'static str,
    name: String,
    cron: String,
    timezone: String,
    /// For people; the wording may change.
    description: String,
    next: Vec<String>,
    /// `next` in the schedule's time zone.
    #[serde(skip)]
    local: Vec<String>,
}

impl Entry {
    pub fn line(&self) -> String {
        let Entry { kind, name, description, timezone, .. } = self;
        format!("{} {kind} {name} runs {description} ({timezone})", paint(BOLD, "schedule:"))
    }
}

pub fn of(spec: &ProjectSpec, now_unix_ms: u64) -> Vec<Entry> {
    let all = spec.schedules().into_iter();
    all.filter_map(|(kind, name, cron)| entry(kind, format!("{}/{name}", spec.name), cron, now_unix_ms)).collect()
}

pub fn entry(kind: &'static str, name: String, cron: &Cron, now_unix_ms: u64) -> Option<Entry> {
    let schedule = Schedule::parse(&cron.expression, &cron.timezone).ok()?;
    let times = std::iter::successors(schedule.next_after(now_unix_ms), |at| schedule.next_after(*at));
    let (next, local) = times.take(TIMES_SHOWN).filter_map(|at| Some((rfc3339(at)?, schedule.local(at)))).unzip();
    let timezone = if cron.timezone.is_empty() { "UTC" } else { &cron.timezone }.to_owned();
    Some(Entry { kind, name, cron: cron.expression.clone(), timezone, description: schedule.in_words(), next, local })
}

pub fn text(entries: &[Entry]) -> String {
    let mut text = if entries.is_empty() { String::new() } else { format!("\n{}\n", paint(BOLD, "next times:")) };
    for Entry { kind, name, cron, timezone, description, local, .. } in entries {
        text += &format!("  {kind} {name}  {} ({timezone}): {description}\n", one_line(cron));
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
        let shown = text(&[entry]);
        assert_eq!(shown.matches("03:00 CET").count(), 3);
        assert!(shown.contains("(Europe/Paris): at 03:00 every day\n"), "{shown}");
        assert_eq!(text(&[]), "");
    }
}
