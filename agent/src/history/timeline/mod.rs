//! Two weeks of each service's usage, requests and paths on this node.
//!
//! The present minute is in memory, and the rest in `files`. Every record says what happened within its interval, so
//! records can be added up in any way, and a restart of a container or the gateway needs no care.

mod files;
mod segment;
mod sums;
#[cfg(test)]
mod tests;

use proto::id::{ProjectName, ServiceKey};
use proto::peer::now_ms;
use proto::route::traffic::{PathLimits, RouteTraffic};
use proto::sync::Mutex;
use proto::traffic::PATHS_IN_RESPONSE;
use proto::v1;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

use files::{COARSE_TOTALS_MS, DISK_MAX_BYTES, TimelineFiles};
use segment::{Detail, Kind};
use sums::{Interval, Measured, Sums};

const MINUTE_MS: u64 = 60_000;
/// The gateway's last counts of a minute arrive after its end.
const SAVE_AFTER_MS: u64 = 10_000;
const TIDY_EVERY_MINUTES: u64 = 10;
/// A longer chart has a point for every five minutes.
const CHART_OF_MINUTES_MAX_MS: u64 = 25 * 60 * MINUTE_MS;
const PATHS_IN_MINUTE: PathLimits = PathLimits { route: 30, project: 300, sum: 1_500 };
/// Takes the place of a project for the node's own usage.
const NODE: &str = "@node";

#[derive(Debug, Default)]
pub struct Timeline {
    /// Is locked before `unsaved`, so that a reader sees each minute once.
    files: Mutex<TimelineFiles>,
    unsaved: Mutex<Sums>,
    /// Requests wait here, where they hold no thread and can be cancelled, so a save waits for one scan at most.
    reader: Arc<tokio::sync::Mutex<()>>,
}

impl Timeline {
    pub fn new(dir: PathBuf) -> Timeline {
        Timeline { files: Mutex::new(TimelineFiles::new(dir)), ..Timeline::default() }
    }

    pub fn count_requests(&self, key: &ServiceKey, route: &str, first_ms: u64, traffic: &RouteTraffic) {
        let routes = [(route.to_owned(), traffic.clone())].into();
        let measured = Measured { first_ms, requests: traffic.total(), routes, ..Measured::default() };
        self.add(key.project.as_str(), key.service.as_str(), &measured);
    }

    /// Takes two successive samples of the node and its tasks.
    pub fn count_usage(&self, before: &[v1::UsageSeries], after: &[v1::UsageSeries]) {
        let before = BTreeMap::from_iter(before.iter().filter_map(|of| Some((of.task, of.samples.first()?))));
        let mut services = BTreeMap::<(&str, &str), Measured>::new();
        for series in after {
            let Some(sample) = series.samples.first() else { continue };
            let key = series.service.as_ref().map_or((NODE, ""), |key| (key.project.as_str(), key.service.as_str()));
            let sum = services.entry(key).or_default();
            sum.first_ms = sample.at_unix_ms;
            sum.memory_bytes += sample.memory_bytes;
            if let Some(earlier) = before.get(&series.task) {
                // A counter that has fallen has begun again at 0.
                sum.cpu_us += sample.cpu_us.checked_sub(earlier.cpu_us).unwrap_or(sample.cpu_us);
                sum.sampled_ms = sample.at_unix_ms.saturating_sub(earlier.at_unix_ms);
            }
        }
        services.iter().for_each(|((project, service), measured)| self.add(project, service, measured));
    }

    fn add(&self, project: &str, service: &str, measured: &Measured) {
        let moment =
            Interval { project: project.into(), service: service.into(), at_ms: measured.first_ms, span_ms: 0 };
        self.unsaved.lock().add(moment.widened(MINUTE_MS), measured);
    }

    /// Saves each minute when it has ended, and the unfinished one at `stop`.
    pub async fn save_each_minute(self: Arc<Self>, stop: CancellationToken) {
        for round in 0_u64.. {
            let pause = Duration::from_millis(MINUTE_MS + SAVE_AFTER_MS - now_ms() % MINUTE_MS);
            let is_last = stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none();
            let timeline = Arc::clone(&self);
            let saved = tokio::task::spawn_blocking(move || {
                let saved = timeline.save(if is_last { u64::MAX } else { now_ms() });
                if round.is_multiple_of(TIDY_EVERY_MINUTES) && !is_last {
                    let (files, now_ms) = (timeline.files.lock(), now_ms());
                    match crate::clock::is_wall_trusted() {
                        true => files.tidy(now_ms, DISK_MAX_BYTES)?,
                        false => files.fit(now_ms, DISK_MAX_BYTES)?,
                    }
                }
                saved
            });
            if let Ok(Err(error)) = saved.await {
                tracing::warn!(%error, "cannot save this minute's usage and requests; nothing else is affected");
            }
            if is_last {
                return;
            }
        }
    }

    /// The names of the projects that it has files of. It blocks.
    pub(super) fn stored_projects(&self) -> io::Result<Vec<String>> {
        self.files.lock().projects()
    }

    /// Deletes the files of a project. It blocks.
    pub(super) fn forget(&self, project: &ProjectName) -> io::Result<()> {
        let files = self.files.lock();
        let dir = files.dir.join(project.as_str());
        if dir.exists() { std::fs::remove_dir_all(dir) } else { Ok(()) }
    }

    fn save(&self, ended_by_ms: u64) -> io::Result<()> {
        let mut files = self.files.lock();
        let mut ended = self.unsaved.lock().take_ended(ended_by_ms);
        ended.keep(PATHS_IN_MINUTE);
        files.append(&ended)
    }

    /// The paths and the chart that are asked for.
    pub async fn read(self: Arc<Self>, request: v1::GetUsageRequest) -> v1::GetUsageResponse {
        if !request.paths && !request.chart {
            return v1::GetUsageResponse::default();
        }
        let turn = Arc::clone(&self.reader).lock_owned().await;
        let scan = move || {
            let _turn = turn;
            self.answer(&request, now_ms())
        };
        tokio::task::spawn_blocking(scan).await.unwrap_or_default()
    }

    fn answer(&self, request: &v1::GetUsageRequest, now_ms: u64) -> v1::GetUsageResponse {
        let mut query = Query { timeline: self, request, period: request.period(now_ms), problem: None };
        let (paths, chart) = (request.paths.then(|| query.paths()), request.chart.then(|| query.chart()));
        v1::GetUsageResponse { paths, chart, problems: Vec::from_iter(query.problem), ..Default::default() }
    }
}

struct Query<'a> {
    timeline: &'a Timeline,
    request: &'a v1::GetUsageRequest,
    period: Range<u64>,
    /// Reads on from "node NAME".
    problem: Option<String>,
}

impl Query<'_> {
    fn paths(&mut self) -> v1::PathReport {
        let (mut sums, mut covered) = (Sums::default(), self.period.clone());
        self.scan(Kind::Paths, |interval, measured| {
            covered = covered.start.min(interval.at_ms)..covered.end.max(interval.end_ms());
            sums.add(Interval { at_ms: 0, span_ms: 0, ..interval }, measured);
        });
        sums.keep(PATHS_IN_RESPONSE);
        let rows = sums.intervals.iter().flat_map(|(of, measured)| {
            let key = v1::ServiceKey { project: of.project.clone(), service: of.service.clone() };
            measured.path_rows().map(move |row| v1::PathTraffic { service: Some(key.clone()), ..row })
        });
        v1::PathReport { since_unix_ms: covered.start, until_unix_ms: covered.end, rows: rows.collect() }
    }

    fn chart(&mut self) -> v1::Chart {
        let is_long = self.period.end - self.period.start > CHART_OF_MINUTES_MAX_MS;
        let (mut sums, span_ms) = (Sums::default(), if is_long { COARSE_TOTALS_MS } else { MINUTE_MS });
        self.scan(Kind::Totals, |interval, measured| sums.add(interval.widened(span_ms), measured));
        let points = sums.intervals.into_iter().map(|(interval, measured)| v1::ChartPoint {
            at_unix_ms: interval.at_ms,
            span_ms: interval.span_ms,
            cpu_us_per_second: (measured.cpu_us * 1000).checked_div(measured.sampled_ms),
            memory_bytes: Some(measured.memory_bytes).filter(|bytes| *bytes > 0),
            counts: Some(v1::RequestCounts::with_histogram(&measured.requests)),
        });
        v1::Chart { points: points.collect(), ..v1::Chart::default() }
    }

    /// Visits what is asked for, unless it began before its project did.
    fn scan(&mut self, kind: Kind, mut visit: impl FnMut(Interval, &Measured)) {
        let mut visit = |interval: Interval, measured: &Measured| {
            if measured.first_ms >= self.created_ms(&interval.project) {
                visit(interval, measured);
            }
        };
        let files = self.timeline.files.lock();
        let problem = match self.scan_files(&files, kind, &mut visit) {
            Ok(loss) => loss.map(|why| format!("lacks part of this period, because {why}")),
            Err(error) => Some(format!("cannot read its history in {}: {error}", files.dir.display())),
        };
        for (interval, measured) in self.timeline.unsaved.lock().intervals.iter().filter(|(of, _)| self.wants(of)) {
            visit(interval.clone(), measured);
        }
        self.problem = problem.or(self.problem.take());
    }

    /// Returns why records are missing.
    fn scan_files(
        &self,
        files: &TimelineFiles,
        kind: Kind,
        mut visit: impl FnMut(Interval, &Measured),
    ) -> io::Result<Option<&'static str>> {
        let mut loss = None;
        for project in files.projects()?.iter().filter(|project| self.wants_project(project)) {
            for (segment, length) in files.segments(project)? {
                let start_ms = segment.start_ms.max(self.created_ms(project));
                if segment.kind != kind || !self.overlaps(start_ms, segment.end_ms()) {
                    continue;
                }
                if segment.detail == Detail::Dropped {
                    loss = Some("its history reached its size limit");
                } else if segment.read(&files.dir, |interval| self.wants(interval), &mut visit)? < length {
                    loss = Some("a file of its history is damaged");
                }
            }
        }
        Ok(loss)
    }

    fn wants(&self, interval: &Interval) -> bool {
        self.wants_project(&interval.project)
            && (self.request.service.is_empty() || self.request.service == interval.service)
            && self.overlaps(interval.at_ms, interval.end_ms())
    }

    fn wants_project(&self, project: &str) -> bool {
        match project {
            NODE => self.request.nodes_only,
            _ => !self.request.nodes_only && (self.request.project.is_empty() || self.request.project == project),
        }
    }

    fn overlaps(&self, start_ms: u64, end_ms: u64) -> bool {
        start_ms.max(self.period.start) < end_ms.min(self.period.end)
    }

    /// A deleted project has no history, since whoever asks may be about to create another with its name.
    fn created_ms(&self, project: &str) -> u64 {
        let unlisted = if project == NODE { 0 } else { u64::MAX };
        self.request.projects_created_unix_ms.get(project).copied().unwrap_or(unlisted)
    }
}
