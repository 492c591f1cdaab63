//! Snapshot storage: one file per snapshot, written atomically; the newest two are retained.
//!
//! Files are named `NEXT-TERM.snap`: the first index not covered, and the term of the last entry covered. A snapshot
//! found corrupt at startup is set aside, and the previous one is used if the log reaches back to it; one found corrupt
//! later is rewritten from State. Checksums are verified before sending and after receiving. Called by `state_machine`
//! (write, install), `opening` (open) and `log_compaction`, which decides when to take one.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proto::revision::Revision;
use proto::sync::Mutex;
use tokio::sync::watch;

use super::codec::{self, CodecError};
use super::data_dir::DirectoryLock;
use super::error::RaftError;
use super::record::{self, SnapshotRecord};
use super::snapshot_file::SnapshotFile;
use super::type_config::{Snapshot, SnapshotMeta};
use crate::disk;

const SUFFIX: &str = ".snap";
/// Extension given to a corrupt snapshot, which is kept only for diagnosis.
const DAMAGED: &str = "damaged";
const KEPT: usize = 2;

/// The snapshots of this server. Clones share one list.
#[derive(Debug, Clone)]
pub(super) struct Snapshots {
    dir: Arc<PathBuf>,
    kept: Arc<Mutex<CurrentSnapshot>>,
    reach: Arc<watch::Sender<u64>>,
    saved: Arc<watch::Sender<Revision>>,
    /// Serializes writes: two snapshots at the same index would share a temporary file.
    writing: Arc<Mutex<()>>,
    guard: Option<Arc<DirectoryLock>>,
}

#[derive(Debug, Default)]
struct CurrentSnapshot {
    /// (next index, term), newest last.
    files: Vec<(u64, u64)>,
    newest: Option<SnapshotMeta>,
}

impl Snapshots {
    /// Opens the directory and reads the newest usable snapshot. `purged` is the last index purged from the log.
    pub(super) fn open(dir: &Path, purged: Option<u64>) -> Result<(Snapshots, Option<SnapshotRecord>), RaftError> {
        disk::create_private_dir(dir).map_err(RaftError::io("create", dir))?;
        let mut files = Vec::new();
        for name in disk::names(dir).map_err(RaftError::io("read", dir))? {
            if name.ends_with(disk::UNFINISHED) {
                fs::remove_file(dir.join(&name)).map_err(RaftError::io("remove", &dir.join(&name)))?;
            }
            files.extend(parse_name(&name));
        }
        files.sort_unstable();
        let newest = newest_usable(dir, &mut files, purged.map_or(0, |index| index + 1))?;
        let reach = files.last().map_or(0, |(next, _)| *next);
        let saved = newest.as_ref().map_or(Revision(0), |record| record.state.revision());
        let kept = CurrentSnapshot { files, newest: newest.as_ref().map(SnapshotRecord::meta) };
        let snapshots = Snapshots {
            dir: Arc::new(dir.to_owned()),
            kept: Arc::new(Mutex::new(kept)),
            reach: Arc::new(watch::Sender::new(reach)),
            saved: Arc::new(watch::Sender::new(saved)),
            writing: Arc::default(),
            guard: None,
        };
        Ok((snapshots, newest))
    }

    /// Keeps the data directory locked while any clone lives, even one that is still writing. Call before cloning.
    pub(super) fn hold(&mut self, guard: Arc<DirectoryLock>) {
        self.guard = Some(guard);
    }

    /// The first index that no durable snapshot covers.
    pub(super) fn reach(&self) -> watch::Receiver<u64> {
        self.reach.subscribe()
    }

    /// The revision of the newest durable snapshot. After a restart, State is never older than this.
    pub(super) fn saved(&self) -> watch::Receiver<Revision> {
        self.saved.subscribe()
    }

    /// For each snapshot, oldest first, the first index that it does not cover.
    pub(super) fn next_indexes(&self) -> Vec<u64> {
        self.kept.lock().files.iter().map(|(next, _)| *next).collect()
    }

    /// Writes a snapshot, durably, and removes those that are no longer needed. Blocks.
    pub(super) fn write(&self, record: &SnapshotRecord) -> io::Result<SnapshotMeta> {
        let frame = codec::seal(record.state.version(), record).map_err(io::Error::other)?;
        self.store(record, &frame)
    }

    /// Checks a snapshot that another server sent and keeps it as our own. Blocks.
    pub(super) fn install(&self, meta: &SnapshotMeta, sent: &SnapshotFile) -> io::Result<SnapshotRecord> {
        let frame = sent.read_all()?;
        let record = record::open_snapshot(&frame).map_err(io::Error::other)?;
        if record.meta() != *meta {
            let text = format!("protocol error: the leader sent snapshot {}, but announced {meta}", record.meta());
            return Err(io::Error::other(text));
        }
        self.store(&record, &frame)?;
        Ok(record)
    }

    fn store(&self, record: &SnapshotRecord, frame: &[u8]) -> io::Result<SnapshotMeta> {
        let (meta, revision) = (record.meta(), record.state.revision());
        let file = name_parts(&meta);
        let _alone = self.writing.lock();
        disk::write_whole(&self.dir, &file_name(file), frame)?;
        let mut kept = self.kept.lock();
        if !kept.files.contains(&file) {
            kept.files.push(file);
            kept.files.sort_unstable();
        }
        if kept.files.last() == Some(&file) {
            kept.newest = Some(meta.clone());
        }
        let surplus = kept.files.len().saturating_sub(KEPT);
        for old in kept.files.drain(..surplus) {
            fs::remove_file(self.dir.join(file_name(old)))?;
        }
        drop(kept);
        self.reach.send_if_modified(|reach| std::mem::replace(reach, file.0.max(*reach)) < file.0);
        self.saved.send_if_modified(|saved| std::mem::replace(saved, revision.max(*saved)) < revision);
        Ok(meta)
    }

    /// The newest snapshot, opened. Blocks.
    pub(super) fn newest(&self) -> io::Result<Option<Snapshot>> {
        let kept = self.kept.lock();
        let Some(meta) = kept.newest.clone() else { return Ok(None) };
        let file = SnapshotFile::open(&self.path(&meta))?;
        Ok(Some(Snapshot { meta, snapshot: Box::new(file) }))
    }

    /// Like `newest`, but verifies the file first and replaces a corrupt one with `now`. Blocks.
    pub(super) fn newest_sound(&self, now: &SnapshotRecord) -> io::Result<Option<Snapshot>> {
        let Some(meta) = self.kept.lock().newest.clone() else { return Ok(None) };
        let path = self.path(&meta);
        if let Err(error) = SnapshotFile::open(&path).and_then(|file| file.check()) {
            tracing::error!(
                path = %path.display(), %error,
                "the cluster state's snapshot is damaged; writing a new snapshot"
            );
            self.replace(&meta, now)?;
        }
        self.newest()
    }

    /// Writes `now` before setting the corrupt file aside, because the log may not reach back to the older snapshot.
    fn replace(&self, damaged: &SnapshotMeta, now: &SnapshotRecord) -> io::Result<()> {
        let file = name_parts(damaged);
        self.kept.lock().files.retain(|kept| *kept != file);
        self.write(now)?;
        if file == name_parts(&now.meta()) {
            return Ok(());
        }
        let path = self.path(damaged);
        match fs::rename(&path, path.with_extension(DAMAGED)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn path(&self, meta: &SnapshotMeta) -> PathBuf {
        self.dir.join(file_name(name_parts(meta)))
    }

    /// An empty file for a snapshot that another server sends; gone if this process ends. Blocks.
    pub(super) fn receive(&self) -> io::Result<SnapshotFile> {
        let path = self.dir.join(format!("receiving{}", disk::UNFINISHED));
        let file = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        fs::remove_file(&path)?;
        Ok(SnapshotFile::of(file))
    }
}

fn name_parts(meta: &SnapshotMeta) -> (u64, u64) {
    meta.last_log_id.map_or((0, 0), |id| (id.index + 1, id.leader_id.term))
}

fn file_name((next, term): (u64, u64)) -> String {
    format!("{next:020}-{term:020}{SUFFIX}")
}

fn parse_name(name: &str) -> Option<(u64, u64)> {
    let (next, term) = name.strip_suffix(SUFFIX)?.split_once('-')?;
    Some((next.parse().ok()?, term.parse().ok()?))
}

/// Reads the newest snapshot; goes back to an older one only past damaged ones, and only as far as the log reaches.
fn newest_usable(
    dir: &Path,
    files: &mut Vec<(u64, u64)>,
    log_begins: u64,
) -> Result<Option<SnapshotRecord>, RaftError> {
    let mut damaged = Vec::new();
    let (mut blamed, mut cause) = (dir.to_owned(), "no snapshot exists".to_owned());
    while let Some(file) = files.last().filter(|(next, _)| *next >= log_begins).copied() {
        let path = dir.join(file_name(file));
        let frame = fs::read(&path).map_err(RaftError::io("read", &path))?;
        match record::open_snapshot(&frame) {
            Ok(record) => {
                set_aside(&damaged)?;
                return Ok(Some(record));
            }
            Err(error) if error.is_damage() => {
                files.pop();
                (blamed, cause) = note_damage(&path, &error);
                damaged.push(path);
            }
            Err(source) => return Err(RaftError::undecodable(&path, "the snapshot".to_owned(), source)),
        }
    }
    if log_begins > 0 {
        return Err(RaftError::SnapshotLost { path: blamed, cause });
    }
    set_aside(&damaged)?;
    Ok(None)
}

fn note_damage(path: &Path, error: &CodecError) -> (PathBuf, String) {
    tracing::error!(
        path = %path.display(), %error,
        "the cluster state's snapshot is damaged; trying to recover automatically from older data"
    );
    (path.to_owned(), error.to_string())
}

fn set_aside(damaged: &[PathBuf]) -> Result<(), RaftError> {
    for path in damaged {
        fs::rename(path, path.with_extension(DAMAGED)).map_err(RaftError::io("rename", path))?;
    }
    Ok(())
}
