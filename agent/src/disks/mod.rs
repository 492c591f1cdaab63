//! How full the node's disks are, what takes the space, and what can be deleted.
//!
//! The free space is what the host checks read anyway. A survey of the contents is expensive, so it starts only when
//! somebody asks or a disk runs short. One runs at a time, and all who ask share its result.

pub(crate) mod diagnosis;
mod docker_usage;
pub(crate) mod file_systems;
mod survey;
pub(crate) mod walk;

use proto::disk::PRUNE_BUILD_CACHE;
use proto::sync::Mutex;
use proto::v1;
use shipping::engine::Engine;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

use file_systems::{Directories, FileSystem};
use survey::Survey;

/// The host checks read the disks every two seconds, unless something hangs.
const READING_VALID_FOR: Duration = Duration::from_secs(30);
/// Less than a server waits for the answer.
const WAIT_FOR_SURVEY: Duration = Duration::from_secs(4);
/// The pause after a survey is this many times as long as the survey, within the two limits below.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The pause while no disk has gained or lost a thousandth of its size.
const PAUSE_WHILE_STEADY: Duration = Duration::from_secs(300);
/// After this, a survey's figures are unknown.
const SURVEY_VALID_FOR: Duration = Duration::from_secs(900);
/// Less is not worth a command.
const ADVICE_MIN_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Disks {
    engine: Option<Engine>,
    reading: Mutex<Option<Reading>>,
    /// The volumes, host paths and containers that the last report was about.
    asked: Mutex<BTreeSet<String>>,
    surveys: watch::Sender<Surveys>,
}

#[derive(Debug, Clone)]
struct Reading {
    at: Instant,
    dirs: Directories,
    file_systems: Vec<Option<FileSystem>>,
}

#[derive(Debug, Default)]
struct Surveys {
    latest: Option<Arc<Survey>>,
    is_running: bool,
}

impl Disks {
    pub(crate) fn new(engine: Option<Engine>) -> Arc<Disks> {
        let surveys = watch::Sender::new(Surveys::default());
        Arc::new(Disks { engine, reading: Mutex::default(), asked: Mutex::default(), surveys })
    }

    /// Reads the file systems, keeps the figures for reports, and returns those that are known.
    pub(crate) fn read(&self, dirs: &Directories) -> Vec<FileSystem> {
        let file_systems = dirs.file_systems();
        let known = file_systems.iter().flatten().cloned().collect();
        *self.reading.lock() = Some(Reading { at: Instant::now(), dirs: dirs.clone(), file_systems });
        known
    }

    fn reading(&self) -> Option<Reading> {
        self.reading.lock().clone().filter(|reading| reading.at.elapsed() < READING_VALID_FOR)
    }

    fn latest(&self) -> Option<Arc<Survey>> {
        self.surveys.borrow().latest.clone().filter(|survey| survey.ended.elapsed() < SURVEY_VALID_FOR)
    }

    /// Starts a survey, unless one runs or the last one will do.
    fn refresh(self: &Arc<Self>) {
        let Some(Reading { dirs, file_systems, .. }) = self.reading() else { return };
        let asked = self.asked.lock().clone();
        let starts = self.surveys.send_if_modified(|surveys| {
            let is_due = surveys.latest.as_ref().is_none_or(|last| is_due(last, &file_systems, &asked));
            let starts = is_due && !surveys.is_running;
            surveys.is_running |= starts;
            starts
        });
        if starts {
            let disks = Arc::clone(self);
            tokio::spawn(async move {
                let survey = Box::pin(survey::take(disks.engine.clone(), dirs, asked)).await;
                disks.surveys.send_replace(Surveys { latest: survey.map(Arc::new), is_running: false });
            });
        }
    }

    /// `containers` has the project of each task's container.
    pub(crate) async fn report(
        self: &Arc<Self>,
        request: &v1::GetUsageRequest,
        containers: &BTreeMap<String, String>,
    ) -> v1::NodeDisks {
        let mut report = v1::NodeDisks::default();
        if request.disk_contents {
            *self.asked.lock() = request.data_owners.keys().chain(containers.keys()).cloned().collect();
            self.refresh();
            let mut surveys = self.surveys.subscribe();
            let ended = async { surveys.wait_for(|surveys| !surveys.is_running).await.is_ok() };
            let _ = tokio::time::timeout(WAIT_FOR_SURVEY, ended).await;
        }
        let Some(reading) = self.reading() else {
            report.problems.push("the agent has no recent measurement of its disks".to_owned());
            return report;
        };
        let survey = self.latest().filter(|_| request.disk_contents);
        let disk = |known: &FileSystem| v1::Disk {
            path: known.dir.display().to_string(),
            size_bytes: Some(known.size_bytes),
            free_bytes: Some(known.free_bytes),
            parts: survey.as_ref().map(|survey| survey.parts(known.device)).unwrap_or_default(),
        };
        report.disks = reading.file_systems.iter().map(|one| one.as_ref().map(disk).unwrap_or_default()).collect();
        report.disks.sort_by_key(|disk| {
            disk.free_bytes.zip(disk.size_bytes).map(|(free, size)| u128::from(free) * 10_000 / u128::from(size.max(1)))
        });
        if reading.dirs.docker.is_none() {
            report.problems.push("Docker has not told where it keeps its data".to_owned());
        }
        match survey {
            Some(survey) => {
                report.parts_age_ms = Some(survey.ended.elapsed().as_millis() as u64);
                report.problems.extend_from_slice(&survey.problems);
                report.projects = survey.projects(&request.data_owners, containers);
                report.spare_images.clone_from(&survey.spare_images);
                report.advice.extend((survey.idle_cache_bytes >= ADVICE_MIN_BYTES).then(|| v1::DiskAdvice {
                    what: "the build cache".to_owned(),
                    bytes: survey.idle_cache_bytes,
                    command: PRUNE_BUILD_CACHE.to_owned(),
                    safe: true,
                }));
            }
            None if request.disk_contents => {
                report.problems.push("the agent is still measuring what takes the space; ask again in a minute".into());
            }
            None => {}
        }
        report
    }
}

fn is_due(last: &Survey, now: &[Option<FileSystem>], asked: &BTreeSet<String>) -> bool {
    let age = last.ended.elapsed();
    let is_steady = last.problems.is_empty()
        && asked.is_subset(&last.asked)
        && now.iter().flatten().all(|disk| is_like(last, disk, 1_000));
    age >= (last.took * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX) && (!is_steady || age >= PAUSE_WHILE_STEADY)
}

/// Whether the disk has changed by less than one part in so many since the survey.
fn is_like(survey: &Survey, disk: &FileSystem, parts: u64) -> bool {
    survey.used_bytes(disk.device).is_some_and(|used| used.abs_diff(disk.used_bytes) <= disk.size_bytes / parts)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    pub(super) fn survey_of(disk: FileSystem, sizes: &[(&'static str, Option<u64>)]) -> Survey {
        let item = |&(kind, bytes): &(&'static str, Option<u64>)| survey::Item {
            kind,
            owner: survey::Owner::Nobody,
            device: Some(disk.device),
            size: bytes.map(|bytes| v1::DataSize { bytes, partial: false }),
        };
        Survey {
            ended: Instant::now(),
            took: Duration::ZERO,
            asked: BTreeSet::new(),
            items: sizes.iter().map(item).collect(),
            file_systems: vec![disk],
            idle_cache_bytes: ADVICE_MIN_BYTES,
            spare_images: Vec::new(),
            problems: Vec::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn nothing_is_surveyed_unasked_and_old_figures_are_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let disks = Disks::new(None);
        let dirs = Directories { agent: dir.path().join("agent"), docker: Some(dir.path().into()), containerd: None };
        std::fs::create_dir(&dirs.agent).unwrap();
        disks.read(&dirs);
        let ask = async |disk_contents| {
            disks.report(&v1::GetUsageRequest { disk_contents, ..Default::default() }, &BTreeMap::new()).await
        };
        assert!(ask(false).await.free_and_size().is_some());
        assert!(!disks.surveys.borrow().is_running && disks.latest().is_none());
        assert!(ask(true).await.parts_age_ms.is_some());
        let first = disks.latest().unwrap();
        ask(true).await;
        assert!(Arc::ptr_eq(&first, &disks.latest().unwrap()), "the second question shares the survey");

        advance(READING_VALID_FOR).await;
        assert_eq!(ask(false).await.free_and_size(), None);
        advance(SURVEY_VALID_FOR).await;
        assert!(disks.latest().is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_survey_is_repeated_rarely_if_it_is_slow_or_nothing_changes() {
        let disk = |used_bytes| FileSystem { size_bytes: 10_000, used_bytes, ..Default::default() };
        let [quick, slow] = [0, 20].map(|s| Survey { took: Duration::from_secs(s), ..survey_of(disk(500), &[]) });
        let due = || {
            [(&quick, 900), (&quick, 505), (&slow, 900)]
                .map(|(last, used)| is_due(last, &[Some(disk(used))], &BTreeSet::new()))
        };
        assert_eq!(due(), [false; 3]);
        advance(PAUSE_MIN).await;
        assert_eq!(due(), [true, false, false]);
        assert!(is_due(&quick, &[Some(disk(500))], &["a-new-volume".to_owned()].into()));
        advance(PAUSE_WHILE_STEADY).await;
        assert_eq!(due(), [true, true, false]);
        advance(PAUSE_MAX).await;
        assert_eq!(due(), [true; 3]);
    }
}
