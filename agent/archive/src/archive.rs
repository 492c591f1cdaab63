//! A node's archive: has a writer for each container, and deletes what a sweep has chosen.
//!
//! Whoever changes the manifest of an open log holds the lock of its writer. Searches read without a lock.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fmt, fs};

use agent_export::Source;
use proto_model::id::ProjectName;
use proto_model::sync::Mutex;

use crate::block::{DAY_NS, Period};
use crate::gap::{Cause, Gap, moment};
use crate::manifest::{self, Manifest, change_project_gaps, is_lost, subdirectories};
use crate::query::Query;
use crate::search::{Coverage, Search};
use crate::sweep::{Limits, Sweep, disk_shortage};
use crate::writer::Writer;

const SWEEP_EVERY_NS: u64 = DAY_NS / 24;
/// Holds the time at which the archive was begun, or 0 if the node had no containers before.
const BEGUN: &str = "begun.json";

pub struct Archive {
    dir: PathBuf,
    limits: Limits,
    /// By the log's directory. This lock also guards the projects' directories and gaps.
    writers: Mutex<BTreeMap<PathBuf, Arc<Mutex<Writer>>>>,
    last_sweep: Mutex<LastSweep>,
    /// Those of the cluster. Empty if they are unknown.
    projects: Mutex<BTreeSet<ProjectName>>,
    doubts_clock: AtomicBool,
}

#[derive(Default)]
struct LastSweep {
    at_ns: u64,
    may_hold_logs: bool,
    written_since_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Progress {
    /// No log is open.
    Unused,
    Idle,
    CaughtUp,
    Behind,
}

impl Archive {
    pub fn new(dir: PathBuf, limits: Limits) -> Archive {
        let (writers, last_sweep, projects, doubts_clock) = Default::default();
        Archive { dir, limits, writers, last_sweep, projects, doubts_clock }
    }

    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// While the clock is doubted, nothing is deleted for its age. The budget still holds.
    pub fn doubt_clock(&self, doubts: bool) {
        self.doubts_clock.store(doubts, Ordering::Relaxed);
    }

    /// Other projects have been deleted. That only decides whose logs give way when the budget is used up.
    pub fn set_projects(&self, projects: BTreeSet<ProjectName>) {
        *self.projects.lock() = projects;
    }

    /// Continues the logs that were open when the agent stopped.
    pub fn resume(&self, is_new_node: bool, now_ns: u64) -> io::Result<()> {
        if self.limits.is_disabled() {
            return if self.dir.exists() { fs::remove_dir_all(&self.dir) } else { Ok(()) };
        }
        for project in subdirectories(&self.dir)? {
            for dir in subdirectories(&project)? {
                if let Some(writer) = Manifest::load(&dir).ok().and_then(|manifest| Writer::resume(&dir, &manifest)) {
                    self.writers.lock().entry(dir).or_insert_with(|| Arc::new(Mutex::new(writer)));
                }
            }
        }
        if self.dir.join(BEGUN).exists() {
            return Ok(());
        }
        manifest::write(&self.dir, BEGUN, &if is_new_node { 0 } else { now_ns })
    }

    /// Follows a container's log until the container is removed.
    pub fn follow(&self, source: &Source) -> io::Result<()> {
        self.writer_of(source).map(drop)
    }

    /// When this returns, the container can be removed without a loss.
    pub fn save(&self, source: &Source, now_ns: u64) -> io::Result<()> {
        if source.files.is_err() {
            let gap = Manifest::new(source).gap(Period { from: 0, to: now_ns }, Cause::Driver);
            return self.record(&self.dir.join(&gap.project), vec![gap]);
        }
        self.writer_of(source)?.map_or(Ok(()), |writer| writer.lock().save(now_ns))
    }

    /// The names of the projects that it has logs of.
    pub fn stored_projects(&self) -> io::Result<Vec<String>> {
        Ok(subdirectories(&self.dir)?.filter_map(|dir| Some(dir.file_name()?.to_str()?.to_owned())).collect())
    }

    /// Deletes all logs of a project, unless one of them is still followed.
    pub fn forget(&self, project: &ProjectName) -> io::Result<()> {
        // A sweep would take the half-deleted logs for damaged ones.
        let (_sweep, writers, dir) = (self.last_sweep.lock(), self.writers.lock(), self.dir.join(project.as_str()));
        if dir.exists() && !writers.keys().any(|log| log.starts_with(&dir)) { fs::remove_dir_all(dir) } else { Ok(()) }
    }

    fn writer_of(&self, source: &Source) -> io::Result<Option<Arc<Mutex<Writer>>>> {
        let dir = self.dir.join(source.origin.service.project.as_str()).join(&source.origin.container);
        let mut writers = self.writers.lock();
        if source.files.is_ok() && !writers.contains_key(&dir) {
            let manifest = match Manifest::load(&dir) {
                Err(error) if is_lost(&error) => {
                    let (_, manifest) = (fs::remove_dir_all(&dir), Manifest::new(source));
                    manifest.store(&dir)?;
                    manifest
                }
                other => other?,
            };
            writers.extend(Writer::resume(&dir, &manifest).map(|writer| (dir.clone(), Arc::new(Mutex::new(writer)))));
        }
        Ok(writers.get(&dir).cloned())
    }

    /// Gives a turn to each log that is due, and keeps the limits. A log that fails does not hold up the others.
    pub fn work(&self, now_ns: u64) -> (Progress, Option<io::Error>) {
        let (mut progress, mut failure) = (Progress::Unused, self.sweep_if_due(0, now_ns).err());
        let writers = self.writers.lock().clone();
        for (dir, writer) in writers {
            let mut writer = writer.lock();
            match archive_if_due(&mut writer, now_ns) {
                Ok(own) => progress = progress.max(own),
                Err(error) => {
                    writer.is_closed |= Manifest::load(&dir).is_err_and(|error| is_lost(&error));
                    (progress, failure) = (progress.max(Progress::Idle), Some(error));
                }
            }
            let (is_closed, written_bytes) = (writer.is_closed, std::mem::take(&mut writer.written_bytes));
            drop(writer);
            if is_closed {
                self.writers.lock().remove(&dir);
            }
            if written_bytes > 0 {
                failure = self.sweep_if_due(written_bytes, now_ns).err().or(failure);
            }
        }
        (progress, failure)
    }

    fn sweep_if_due(&self, written_bytes: u64, now_ns: u64) -> io::Result<()> {
        let (mut last, shortage_bytes) = (self.last_sweep.lock(), disk_shortage(&self.dir));
        last.written_since_bytes += written_bytes;
        if last.at_ns.abs_diff(now_ns) >= SWEEP_EVERY_NS
            || last.written_since_bytes >= self.limits.headroom_bytes()
            || shortage_bytes > 0 && (last.may_hold_logs || last.written_since_bytes > 0)
        {
            // A sweep that fails counts too, or one unreadable file would have all manifests read in every turn.
            *last = LastSweep { at_ns: now_ns, may_hold_logs: true, written_since_bytes: 0 };
            last.may_hold_logs = self.sweep(shortage_bytes, now_ns)? > 0;
        }
        Ok(())
    }

    /// Returns the bytes that are left.
    pub(crate) fn sweep(&self, shortage_bytes: u64, now_ns: u64) -> io::Result<u64> {
        // The clock has no say if the archive is turned off.
        let keeps_all = self.doubts_clock.load(Ordering::Relaxed) && !self.limits.is_disabled();
        let oldest_ns = if keeps_all { 0 } else { self.limits.oldest_ns(now_ns) };
        let (mut sweep, mut outcome) = (Sweep::default(), Ok(()));
        let existing = self.projects.lock().clone();
        let is_deleted = |of: &Manifest| !existing.is_empty() && !existing.contains(&of.origin.service.project);
        for project in subdirectories(&self.dir)? {
            for dir in subdirectories(&project)? {
                match Manifest::load(&dir) {
                    Ok(manifest) => sweep.count(&dir, &manifest, (oldest_ns, now_ns), is_deleted(&manifest)),
                    Err(error) => outcome = outcome.and(self.delete_unreadable(&project, &dir, error, now_ns)),
                }
            }
            let _guard = self.writers.lock();
            outcome = outcome.and(change_project_gaps(&project, |gaps| gaps.retain(|gap| gap.period.to >= oldest_ns)));
            // This succeeds only if nothing is left of the project.
            let _ = fs::remove_dir(&project);
        }
        sweep.make_room(self.limits, shortage_bytes);
        for (dir, causes) in &sweep.deletions {
            outcome = outcome.and(self.delete_chunks(dir, causes));
        }
        outcome.map(|()| sweep.bytes)
    }

    fn delete_unreadable(&self, project: &Path, dir: &Path, error: io::Error, now_ns: u64) -> io::Result<()> {
        if !is_lost(&error) {
            return Err(error);
        }
        if self.writers.lock().contains_key(dir) {
            return Ok(());
        }
        fs::remove_dir_all(dir)?;
        // Without a manifest, it was being created or deleted.
        if error.kind() == ErrorKind::NotFound {
            return Ok(());
        }
        tracing::warn!(dir = %dir.display(), %error, "deleted a damaged log from the archive");
        self.record(
            project,
            vec![Gap::of_unknown_log(&project.file_name().unwrap_or_default().to_string_lossy(), now_ns)],
        )
    }

    /// The files go first, because a full disk has no room for a new manifest.
    fn delete_chunks(&self, dir: &Path, causes: &[Option<Cause>]) -> io::Result<()> {
        let writer = self.writers.lock().get(dir).cloned();
        let _guard = writer.as_deref().map(Mutex::lock);
        let mut manifest = Manifest::load(dir)?;
        let count = causes.len().min(manifest.chunks.len());
        let deleted = Vec::from_iter(manifest.chunks.drain(..count));
        for (chunk, cause) in deleted.iter().zip(causes) {
            fs::remove_file(chunk.path(dir)).or_else(|error| if is_lost(&error) { Ok(()) } else { Err(error) })?;
            if let Some(cause) = cause {
                manifest.gap(chunk.period, *cause).add_to(&mut manifest.gaps);
            }
        }
        if manifest.files.is_some() || !manifest.chunks.is_empty() {
            return manifest.store(dir);
        }
        self.record(dir.parent().unwrap_or(dir), manifest.gaps)?;
        fs::remove_dir_all(dir)
    }

    fn record(&self, project: &Path, new: Vec<Gap>) -> io::Result<()> {
        let _guard = self.writers.lock();
        change_project_gaps(project, |gaps| new.into_iter().for_each(|gap| gap.add_to(gaps)))
    }

    pub fn search(&self, query: Query) -> io::Result<(Search, Coverage)> {
        // A writer may hold the only handle of a file that Docker has just deleted.
        let writers = self.writers.lock().clone();
        for (dir, writer) in writers {
            if query.targets.iter().any(|target| dir.starts_with(self.dir.join(target.project.as_str()))) {
                // `work` reports the error.
                let _ = archive_if_due(&mut writer.lock(), query.now_ns);
            }
        }
        let note = self.retention_note(&query);
        Search::new(&self.dir, query).map(|(search, coverage)| (search, Coverage { note, ..coverage }))
    }

    /// Says so if the period begins before the archive does.
    fn retention_note(&self, query: &Query) -> Option<String> {
        if self.limits.is_disabled() {
            return Some(
                "rotated logs and those of removed containers are not kept, by the agent's settings".to_owned(),
            );
        }
        let since_ns = query.targets.iter().map(|target| target.created_ns).min()?.max(query.since_ns);
        let (begun_ns, days) = (manifest::read(&self.dir.join(BEGUN)).unwrap_or(0_u64), self.limits.days);
        // A minute is left for a client that has asked for exactly as many days.
        let oldest_ns = self.limits.oldest_ns(query.now_ns).saturating_sub(DAY_NS / 1440);
        (since_ns < begun_ns.max(oldest_ns)).then(|| match begun_ns > oldest_ns {
            true => format!("lines before {} may be missing: the agent began to keep logs then", moment(begun_ns)),
            false => format!("lines older than {days}d may be missing: logs are kept for that long (WHERRY_LOG_DAYS)"),
        })
    }
}

fn archive_if_due(writer: &mut Writer, now_ns: u64) -> io::Result<Progress> {
    if !writer.is_due()? {
        return Ok(Progress::Idle);
    }
    writer.archive_new_lines(now_ns)?;
    Ok(if writer.is_behind { Progress::Behind } else { Progress::CaughtUp })
}

impl fmt::Debug for Archive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Archive").field("dir", &self.dir).finish_non_exhaustive()
    }
}
