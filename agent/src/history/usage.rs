//! Samples the usage of the node and its tasks and the gateway's requests, and answers with series of samples.

use agent_dataplane::client::gateway_traffic;
use prost::Message;
use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use proto::peer::now_ms;
use proto::traffic::HISTORY_KEPT_MS;
use proto::v1;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::sleep;

use super::store::{HistoryStore, RecordKind};
use super::{NodeHistory, kernel};
use crate::view::View;

const SAMPLE_EVERY: Duration = Duration::from_secs(15);
/// One sample a minute goes to disk.
const STORE_EVERY: u64 = 4;
/// One sample an hour is kept for two weeks.
const KEEP_EVERY: u64 = 60 * STORE_EVERY;
/// Earlier samples in an answer, and samples in memory.
const SAMPLES: u64 = 20;
const RATE_OVER: Duration = Duration::from_secs(1);

/// The node and each running task, with one sample each.
type Frame = v1::GetUsageResponse;

#[derive(Debug, Clone)]
pub struct Sampler {
    pub history: NodeHistory,
    pub sets: watch::Receiver<Option<Arc<AssignmentSet>>>,
    pub views: watch::Receiver<View>,
    pub tables: watch::Receiver<Arc<EndpointTable>>,
    pub data_dir: PathBuf,
}

impl Sampler {
    pub async fn run(self) {
        // sled asks for 25 MiB of zeros and hardly touches them. On a heap that was in use, they would all be written.
        let _ = self.history.with_store(HistoryStore::open).await;
        for round in 1..=u64::MAX {
            let (at_ms, frame) = (now_ms(), self.sample().await);
            if round % STORE_EVERY == 0 {
                let bytes = frame.encode_to_vec();
                let _ = self.history.with_store(move |store| store.put(RecordKind::Usage, at_ms, 0, bytes)).await;
            }
            if round % KEEP_EVERY == STORE_EVERY {
                let bytes = frame.encode_to_vec();
                let _ = self.history.with_store(move |store| store.put(RecordKind::HourlyUsage, at_ms, 0, bytes)).await;
            }
            {
                let mut recent = self.history.recent.lock();
                let before = recent.front().map_or(&[][..], |(_, frame)| &frame.series[..]);
                self.history.timeline.count_usage(before, &frame.series);
                recent.truncate(SAMPLES as usize - 1);
                recent.push_front((at_ms, frame));
            }
            sleep(SAMPLE_EVERY).await;
        }
    }

    pub async fn usage(&self, request: &v1::GetUsageRequest) -> v1::GetUsageResponse {
        if self.history.store.is_none() {
            return Frame { kept_ms: HISTORY_KEPT_MS, ..Frame::default() };
        }
        let (mut frames, mut problems) = self.history.earlier(request.span_ms).await;
        if request.rate {
            frames.push(self.sample().await);
            sleep(RATE_OVER).await;
        }
        let mut now = self.sample().await;
        now.series.iter_mut().for_each(|series| series.running = true);
        problems.append(&mut now.problems);
        let is_wanted = |key: &v1::ServiceKey| {
            !request.nodes_only
                && (request.project.is_empty() || request.project == key.project)
                && (request.service.is_empty() || request.service == key.service)
        };
        frames.push(now);
        let traffic = joined_traffic(&frames, |key| request.traffic && is_wanted(key));
        let mut joined: BTreeMap<u64, v1::UsageSeries> = BTreeMap::new();
        for mut series in frames.into_iter().flat_map(|frame| frame.series) {
            if series.service.as_ref().is_none_or(is_wanted) {
                series.samples.splice(..0, joined.remove(&series.task).unwrap_or_default().samples);
                joined.insert(series.task, series);
            }
        }
        let notes = Vec::from_iter(lacks_memory_cgroup(&self.views.borrow()).then(|| {
            "its kernel has no memory cgroup, so the memory of tasks is neither measured nor limited; see `ctl doctor`".to_owned()
        }));
        let mut past = Arc::clone(&self.history.timeline).read(request.clone()).await;
        problems.append(&mut past.problems);
        let series = joined.into_values().collect();
        v1::GetUsageResponse { series, traffic, problems, notes, kept_ms: HISTORY_KEPT_MS, ..past }
    }

    /// One sample of the node and of each running task.
    pub(crate) async fn of_kernel(&self) -> Frame {
        let (set, view) = (self.sets.borrow().clone(), self.views.borrow().clone());
        tokio::task::spawn_blocking(move || frame(set.as_deref(), &view)).await.unwrap_or_default()
    }

    async fn sample(&self) -> Frame {
        let mut frame = self.of_kernel().await;
        let has_routes = !self.tables.borrow().gateway.is_empty();
        if has_routes {
            // A data plane that is away is a condition of the node, and answers no requests.
            frame.traffic = gateway_traffic(&self.data_dir).await.unwrap_or_default();
        }
        frame
    }
}

impl NodeHistory {
    /// The first frame from each of `SAMPLES` moments on, and what is missing.
    async fn earlier(&self, span_ms: u64) -> (Vec<Frame>, Vec<String>) {
        let span_ms = span_ms.min(HISTORY_KEPT_MS);
        let from = now_ms().saturating_sub(span_ms);
        let moments = move || (0..SAMPLES).map(move |step| from + span_ms * step / SAMPLES);
        let (mut frames, mut problem) = (BTreeMap::new(), None);
        if Duration::from_millis(span_ms) > SAMPLE_EVERY * SAMPLES as u32 {
            let stored = self.with_store(move |store| {
                let mut frames = BTreeMap::new();
                for (kind, moment) in moments().flat_map(|at| [(RecordKind::Usage, at), (RecordKind::HourlyUsage, at)])
                {
                    // A clock that was ahead may have left records in the future.
                    let first = store.since(kind, moment)?.next().transpose()?;
                    if let Some((at_ms, bytes)) = first.filter(|(at_ms, _)| *at_ms <= now_ms()) {
                        frames.insert(at_ms, Frame::decode(&bytes[..])?);
                    }
                }
                Ok((frames, store.loss_since(from)))
            });
            (frames, problem) = stored.await.unwrap_or_else(|problem| (BTreeMap::new(), Some(problem)));
        }
        let recent = self.recent.lock();
        frames.extend(recent.iter().filter(|(at_ms, _)| *at_ms >= from).cloned());
        let chosen: Vec<u64> = moments().filter_map(|moment| Some(*frames.range(moment..).next()?.0)).collect();
        (chosen.iter().filter_map(|at_ms| frames.remove(at_ms)).collect(), Vec::from_iter(problem))
    }
}

fn joined_traffic(frames: &[Frame], is_wanted: impl Fn(&v1::ServiceKey) -> bool) -> Vec<v1::TrafficSeries> {
    let mut joined = BTreeMap::<_, v1::TrafficSeries>::new();
    for series in frames.iter().flat_map(|frame| &frame.traffic) {
        if let Some(key) = series.service.as_ref().filter(|key| is_wanted(key)) {
            let entry = joined.entry((&key.project, &key.service));
            entry.and_modify(|all| all.samples.extend_from_slice(&series.samples)).or_insert_with(|| series.clone());
        }
    }
    joined.into_values().collect()
}

fn frame(set: Option<&AssignmentSet>, view: &View) -> Frame {
    let root = Path::new("/");
    let series = |sample| v1::UsageSeries {
        samples: vec![v1::UsageSample { at_unix_ms: now_ms(), ..sample }],
        ..Default::default()
    };
    let tasks = view.pids.iter().flatten().filter_map(|(id, pid)| {
        let task = set?.tasks.get(id)?;
        let sample = kernel::of_container(root, *pid, &view.containers.get(id)?.0, task.own_address().is_some())?;
        let limit = task.container.limits.memory_bytes.filter(|_| !lacks_memory_cgroup(view));
        let sample = v1::UsageSample { memory_limit_bytes: limit.unwrap_or(0), ..sample };
        Some(v1::UsageSeries { service: Some((&task.service).into()), slot: task.slot.0, task: id.0, ..series(sample) })
    });
    let problem = view.pids.is_none().then(|| "cannot get the list of running containers from Docker".to_owned());
    Frame {
        series: kernel::of_node(root).map(series).into_iter().chain(tasks).collect(),
        problems: Vec::from_iter(problem),
        ..Frame::default()
    }
}

fn lacks_memory_cgroup(view: &View) -> bool {
    view.engine.as_ref().is_some_and(|engine| engine.features.contains(proto::node::FEATURE_NO_MEMORY_CGROUP))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hourly_samples_reach_back_two_weeks() {
        let dir = tempfile::tempdir().unwrap();
        let history = NodeHistory::of(dir.path());
        for hours in [400, 300, 100, 20] {
            let kind = if hours > 24 { RecordKind::HourlyUsage } else { RecordKind::Usage };
            let bytes = Frame { notes: vec![hours.to_string()], ..Frame::default() }.encode_to_vec();
            history.with_store(move |store| store.put(kind, now_ms() - hours * 3_600_000, 0, bytes)).await.unwrap();
        }
        let (frames, _) = history.earlier(u64::MAX).await;
        assert_eq!(Vec::from_iter(frames.into_iter().flat_map(|frame| frame.notes)), ["300", "100", "20"]);
    }
}
