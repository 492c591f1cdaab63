//! Adds up the nodes' paths and charts, and marks a chart with what State knows of its period. Pure.

use proto::route::traffic::{PathLimits, RequestCounts, RouteTraffic};
use proto::traffic::{PATHS_IN_RESPONSE, PATHS_WHILE_ADDING, counts_from, keep_within};
use proto::v1;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use crate::access::ProjectSet;
use crate::engine::State;
use crate::engine::model::{Event, EventKind};

const STEP_MIN_MS: u64 = 60_000;
/// Of each kind. Marks that are closer together are joined.
const MARKS_MAX: u64 = 300;

#[derive(Debug)]
pub(super) struct PathSum {
    period: Range<u64>,
    /// By project, service and route.
    routes: BTreeMap<(String, String, String), RouteTraffic>,
}

impl PathSum {
    pub(super) fn new(period: Range<u64>) -> PathSum {
        PathSum { period, routes: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, report: v1::PathReport) {
        if !report.rows.is_empty() {
            self.period = self.period.start.min(report.since_unix_ms)..self.period.end.max(report.until_unix_ms);
        }
        for row in report.rows {
            let key = row.service.unwrap_or_default();
            let route = self.routes.entry((key.project, key.service, row.route)).or_default();
            route.add_path(&row.path, &counts_from(row.counts));
        }
        self.keep(PATHS_WHILE_ADDING);
    }

    pub(super) fn report(mut self, now_ms: u64) -> v1::PathReport {
        self.keep(PATHS_IN_RESPONSE);
        let mut rows = Vec::new();
        for ((project, service, route), traffic) in self.routes {
            let service = Some(v1::ServiceKey { project, service });
            for (path, counts) in traffic.paths {
                let counts = Some(v1::RequestCounts::with_percentiles(&counts));
                rows.push(v1::PathTraffic { service: service.clone(), route: route.clone(), path, counts });
            }
        }
        rows.sort_by_key(|row| {
            Reverse(row.counts.as_ref().map(|counts| (counts.errors, counts.stalled, counts.requests)))
        });
        v1::PathReport { since_unix_ms: self.period.start, until_unix_ms: self.period.end.min(now_ms), rows }
    }

    fn keep(&mut self, limits: PathLimits) {
        keep_within(limits, self.routes.iter_mut().map(|((project, ..), traffic)| (project, traffic)));
    }
}

/// By the start and the length of an interval.
#[derive(Debug, Default)]
pub(super) struct ChartSum(BTreeMap<(u64, u64), Point>);

#[derive(Debug, Default)]
struct Point {
    /// CPU and memory.
    levels: [Option<u64>; 2],
    counts: RequestCounts,
}

impl Point {
    fn add(&mut self, levels: [Option<u64>; 2], counts: &RequestCounts) {
        for (sum, level) in self.levels.iter_mut().zip(levels) {
            *sum = sum.iter().copied().chain(level).reduce(u64::saturating_add);
        }
        self.counts.add(counts);
    }
}

impl ChartSum {
    pub(super) fn add(&mut self, chart: v1::Chart) {
        for point in chart.points {
            let sum = self.0.entry((point.at_unix_ms, point.span_ms.max(STEP_MIN_MS))).or_default();
            sum.add([point.cpu_us_per_second, point.memory_bytes], &counts_from(point.counts));
        }
    }

    /// All points become as long as the longest, since one node may have given up more detail than another.
    pub(super) fn chart(self, period: Range<u64>, marks: Vec<v1::ChartMark>) -> v1::Chart {
        let step_ms = self.0.keys().map(|(_, span_ms)| *span_ms).max().unwrap_or(STEP_MIN_MS);
        let (mut steps, mut total) = (BTreeMap::<u64, Point>::new(), RequestCounts::default());
        for ((at_ms, span_ms), point) in self.0 {
            let levels = point.levels.map(|level| level.map(|level| level / (step_ms / span_ms)));
            steps.entry(at_ms - at_ms % step_ms).or_default().add(levels, &point.counts);
            total.add(&point.counts);
        }
        let points = steps.into_iter().map(|(at_unix_ms, Point { levels, counts })| v1::ChartPoint {
            at_unix_ms,
            span_ms: step_ms,
            cpu_us_per_second: levels[0],
            memory_bytes: levels[1],
            counts: (counts.requests > 0).then(|| v1::RequestCounts::with_percentiles(&counts)),
        });
        let total = Some(v1::RequestCounts::with_percentiles(&total));
        v1::Chart { since_unix_ms: period.start, until_unix_ms: period.end, points: points.collect(), total, marks }
    }
}

/// The releases, restarts and alerts of a service, or the alerts of a host.
pub(super) fn marks(
    state: &State,
    request: &v1::GetUsageRequest,
    shown: &ProjectSet,
    period: &Range<u64>,
) -> Vec<v1::ChartMark> {
    let project = state.projects().find(|project| !request.nodes_only && project.name.as_str() == request.project);
    let host = state.nodes().find(|node| matches!(shown, ProjectSet::All) && node.info.id.to_string() == request.node);
    let service = format!("{}/{}", request.project, request.service);
    let is_about_it = |event: &Event| match state.project_of_event(event) {
        None => host.is_some_and(|node| node.info.hostname == event.subject),
        Some(name) => {
            project.is_some_and(|project| project.name.as_str() == name && event.at >= project.created_at)
                && (event.subject == name || is_in_service(&event.subject, &service))
        }
    };
    // Events reach further back than the releases that are kept, unless there were very many.
    let releases = project.map_or(&[][..], |project| &project.releases[..]);
    // An incident is marked when it begins, also without a channel. The alert that follows is the same one.
    let mut awaits_alert = false;
    let events = state.events().filter(|event| is_about_it(event)).filter_map(|event| {
        if matches!(event.kind, EventKind::ErrorsBegan | EventKind::ErrorsEnded) {
            awaits_alert = event.kind == EventKind::ErrorsBegan;
        }
        let (kind, text) = match event.kind {
            EventKind::ProjectApplied if releases.first().is_none_or(|kept| event.at < kept.at) => {
                ("release", event.message.clone())
            }
            EventKind::TaskRestarted => ("restart", format!("{}: {}", event.subject, event.message)),
            EventKind::AlertFired if event.subject == service && std::mem::take(&mut awaits_alert) => return None,
            EventKind::AlertFired | EventKind::ErrorsBegan => ("alert", event.message.clone()),
            _ => return None,
        };
        Some((event.at.0, kind, text))
    });
    let kept = releases
        .iter()
        .filter_map(|release| Some((release.at.0, "release", project?.release_in_words(release.number))));
    joined(events.chain(kept), period)
}

fn is_in_service(subject: &str, service: &str) -> bool {
    subject == service
        || subject.rsplit_once('.').is_some_and(|(of, slot)| of == service && slot.parse::<u32>().is_ok())
}

fn joined(marks: impl Iterator<Item = (u64, &'static str, String)>, period: &Range<u64>) -> Vec<v1::ChartMark> {
    let (width_ms, mut joined) = ((period.end - period.start).div_ceil(MARKS_MAX), BTreeMap::new());
    for (at_unix_ms, kind, text) in marks.filter(|mark| period.contains(&mark.0)) {
        let first = v1::ChartMark { at_unix_ms, kind: kind.to_owned(), text, count: 0 };
        joined.entry(((at_unix_ms - period.start) / width_ms, kind)).or_insert(first).count += 1;
    }
    let mut marks = Vec::from_iter(joined.into_values());
    marks.sort_by_key(|mark| mark.at_unix_ms);
    marks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_with_different_detail_make_one_chart() {
        let point = |minute: u64, minutes: u64, duration_us| {
            let mut counts = RequestCounts::default();
            counts.count(500, duration_us);
            let (at_unix_ms, span_ms) = (minute * STEP_MIN_MS, minutes * STEP_MIN_MS);
            let counts = Some(v1::RequestCounts::with_histogram(&counts));
            v1::ChartPoint { at_unix_ms, span_ms, cpu_us_per_second: None, memory_bytes: Some(100), counts }
        };
        let mut sum = ChartSum::default();
        sum.add(v1::Chart { points: (5..10).map(|minute| point(minute, 1, 24_000)).collect(), ..Default::default() });
        sum.add(v1::Chart { points: vec![point(5, 5, 1_300_000)], ..Default::default() });
        let points = sum.chart(0..600_000, Vec::new()).points;
        assert_eq!((points.len(), points[0].memory_bytes, points[0].cpu_us_per_second), (1, Some(200), None));
        let counts = points[0].counts.as_ref().unwrap();
        assert_eq!((counts.errors, counts.p50_us / 1000, counts.p95_us / 1000), (6, 23, 1245));
    }

    #[test]
    fn a_crash_loop_hides_no_release() {
        let restarts = (0..9_000).map(|at| (at, "restart", String::new()));
        let marks = joined(restarts.chain([(5, "release", String::new())]), &(0..6_000));
        assert_eq!((marks.len() as u64, marks[0].count, &*marks[1].kind), (MARKS_MAX + 1, 20, "release"));
    }
}
