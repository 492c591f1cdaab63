//! The rows of `ctl top paths`. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use proto::v1;
use serde::Serialize;

use super::style;
use super::table::{Cell, Table};
use crate::name::full;

const STATUSES_SHOWN: usize = 3;

/// An item of a `PathList`.
#[derive(Debug, Serialize)]
pub struct PathRow {
    service: String,
    route: String,
    pub path: String,
    requests: u64,
    errors: u64,
    stalled: u64,
    /// Those from 400.
    statuses: BTreeMap<String, u64>,
    mean_ms: f64,
    p50_ms: f64,
    p95_ms: f64,
    p99_ms: f64,
}

impl PathRow {
    pub fn new(row: v1::PathTraffic) -> PathRow {
        let (counts, ms) = (row.counts.unwrap_or_default(), |us: u64| us as f64 / 1000.0);
        PathRow {
            service: row.service.as_ref().map(full).unwrap_or_default(),
            route: row.route,
            path: row.path,
            requests: counts.requests,
            errors: counts.errors,
            stalled: counts.stalled,
            statuses: counts.statuses.iter().map(|(status, count)| (status.to_string(), *count)).collect(),
            mean_ms: ms(counts.duration_us / counts.requests.max(1)),
            p50_ms: ms(counts.p50_us),
            p95_ms: ms(counts.p95_us),
            p99_ms: ms(counts.p99_us),
        }
    }

    /// Errors come first.
    fn main_statuses(&self) -> String {
        let mut all = Vec::from_iter(&self.statuses);
        all.sort_by_key(|(status, count)| (status.starts_with('4'), Reverse(**count)));
        let shown = all.iter().take(STATUSES_SHOWN).map(|(status, count)| format!("{status} ({count})"));
        Vec::from_iter(shown.chain((all.len() > STATUSES_SHOWN).then(|| "...".to_owned()))).join(", ")
    }
}

/// The route is named only where a service has several, and stalled requests only if there are any.
pub fn table(rows: &[PathRow]) -> Table {
    let mut table =
        Table::new(&["SERVICE", "ROUTE", "PATH", "REQUESTS", "ERRORS", "STALLED", "P50", "P95", "P99", "STATUSES"]);
    let routes = BTreeMap::from_iter(rows.iter().map(|row| (&row.service, &row.route)));
    let has_several = rows.iter().any(|row| *routes[&row.service] != row.route);
    let has_stalled = rows.iter().any(|row| row.stalled > 0);
    for row in rows {
        table.row(vec![
            row.service.as_str().into(),
            if has_several { row.route.as_str() } else { "" }.into(),
            row.path.as_str().into(),
            row.requests.to_string().into(),
            Cell::styled(row.errors.to_string(), if row.errors > 0 { style::BAD } else { style::PLAIN }),
            if has_stalled { row.stalled.to_string() } else { String::new() }.into(),
            latency(row.p50_ms).into(),
            latency(row.p95_ms).into(),
            latency(row.p99_ms).into(),
            row.main_statuses().into(),
        ]);
    }
    table
}

/// With two digits, since the histogram knows no more.
fn latency(ms: f64) -> String {
    let (value, unit) = if ms < 995.0 { (ms, "ms") } else { (ms / 1000.0, "s") };
    match value {
        ..9.95 => format!("{value:.1}{unit}"),
        100.0.. => format!("{:.0}0{unit}", value / 10.0),
        _ => format!("{value:.0}{unit}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_latency_has_two_digits() {
        assert_eq!(
            [0.43, 23.552, 311.3, 999.0, 1245.2].map(super::latency),
            ["0.4ms", "24ms", "310ms", "1.0s", "1.2s"]
        );
    }
}
