//! Durable storage of the Raft log and vote, in redb.
//!
//! # Guarantees
//! Each write from openraft is one transaction, acknowledged only after `fdatasync`. All page checksums are verified on
//! open. After the first error nothing more is written. `sync_marker` detects a log that has lost its tail.
//!
//! # Caveats
//! The commit index is persisted with the next write, so after a crash it may be behind, but never ahead.
//!
//! A corrupt log is refused, never repaired.

mod storage;

use std::fmt::Debug;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use proto::id::ServerId;
use proto::sync::Mutex;
use redb::{Database, DatabaseError, KeyRange, ReadableDatabase, ReadableTable, Table, TableDefinition};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::codec;
use super::data_dir::DirectoryLock;
use super::error::RaftError;
use super::fault::Fault;
use super::meter::Meter;
use super::recent::Recent;
use super::record::{self, Position, VoteRecord};
use super::sync_marker::{SyncMarker, SyncedPosition};
use super::type_config::{Entry, LogId, StorageError, StorageIoError};
use crate::disk;

/// Bytes of the page cache: the log is read from memory (`recent`), so it may be small.
const CACHE_BYTES: usize = 2 << 20;
/// How long to wait for a previous `LogStore` in this process to release the database.
const LOCK_PATIENCE: Duration = Duration::from_secs(3);

const DATABASE_FILE: &str = "log.redb";
/// Entries by index, as frames.
const LOG: TableDefinition<u64, &[u8]> = TableDefinition::new("log");
/// Metadata records, such as the vote, by name.
const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const VOTE: &str = "vote";
const COMMITTED: &str = "committed";
const PURGED: &str = "purged";
const SERVER_ID: &str = "server-id";

/// Vote and log of this server. Clones share one store.
#[derive(Debug, Clone)]
pub(super) struct LogStore {
    store: Arc<Store>,
    fault: Fault,
    meter: Arc<Meter>,
    /// First index that no durable snapshot covers; only entries below it may be purged.
    snapshots_reach: Option<watch::Receiver<u64>>,
    /// Whether the saved vote is read as that of an election that has not been won.
    hides_leadership: bool,
}

struct Store {
    database: Database,
    mark: SyncMarker,
    dir: PathBuf,
    bounds: Mutex<Bounds>,
    recent: Mutex<Recent>,
    /// Dropped last, so that the files are closed before the directory is unlocked.
    guard: Option<Arc<DirectoryLock>>,
}

impl Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").field("dir", &self.dir).field("bounds", &self.bounds).finish_non_exhaustive()
    }
}

/// Where the log begins and ends.
#[derive(Debug, Clone, Copy, Default)]
struct Bounds {
    purged: Option<LogId>,
    last: Option<LogId>,
    committed: Option<LogId>,
    committed_is_written: bool,
}

// === Opening ===

impl LogStore {
    /// Whether a log is there at all.
    pub(super) fn exists(dir: &Path) -> bool {
        fs::metadata(dir.join(DATABASE_FILE)).is_ok_and(|file| file.len() > 0)
    }

    /// Opens or creates the store and verifies every entry. Corruption is an error and is not repaired. Blocks.
    pub(super) fn open(dir: &Path, fault: Fault, meter: Arc<Meter>) -> Result<LogStore, RaftError> {
        disk::create_private_dir(dir).map_err(RaftError::io("create", dir))?;
        let (mark, reached) = SyncMarker::open(dir).map_err(RaftError::io("open the log's sync marker in", dir))?;
        prepare(dir)?;
        disk::drop_cached_pages(&dir.join(DATABASE_FILE)).map_err(RaftError::io("sync the log in", dir))?;
        let store = Store {
            database: open_database(dir)?,
            mark,
            dir: dir.to_owned(),
            bounds: Mutex::default(),
            recent: Mutex::default(),
            guard: None,
        };
        let bounds = store.read_through(&meter)?;
        store.compare(reached, bounds)?;
        *store.bounds.lock() = bounds;
        Ok(LogStore { store: Arc::new(store), fault, meter, snapshots_reach: None, hides_leadership: false })
    }

    pub(super) fn hide_leadership(&mut self) {
        self.hides_leadership = true;
    }

    /// The id stored beside the log.
    pub(super) fn server_id(&self) -> Option<ServerId> {
        self.store.get::<u64>(SERVER_ID).ok().flatten().map(ServerId)
    }

    /// Writes the id, durably. Blocks.
    pub(super) fn set_server_id(&self, id: ServerId) -> Result<(), RaftError> {
        self.store.write(|tables| tables.put(SERVER_ID, &id.0)).map_err(RaftError::io("write", &self.store.dir))
    }

    /// All entries from this index on, committed or not. Blocks.
    pub(super) fn entries_from(&self, index: u64) -> Result<Vec<Entry>, RaftError> {
        self.store.read(index, u64::MAX, usize::MAX)
    }

    /// Blocks.
    pub(super) fn entry(&self, index: u64) -> Result<Option<Entry>, RaftError> {
        Ok(self.store.read(index, index + 1, usize::MAX)?.pop())
    }

    /// Index of the last entry removed by compaction.
    pub(super) fn purged_index(&self) -> Option<u64> {
        self.store.bounds.lock().purged.map(|id| id.index)
    }

    /// Restricts purging to entries that a durable snapshot covers.
    pub(super) fn cut_only_below(&mut self, snapshots_reach: watch::Receiver<u64>) {
        self.snapshots_reach = Some(snapshots_reach);
    }

    /// Keeps the directory locked as long as any clone lives. To be called before it is shared.
    pub(super) fn hold(&mut self, guard: Arc<DirectoryLock>) {
        if let Some(store) = Arc::get_mut(&mut self.store) {
            store.guard = Some(guard);
        }
    }

    /// Persists the deferred commit index before shutdown.
    #[expect(clippy::result_large_err, reason = "the error is openraft's")]
    pub(super) async fn finish(self) -> Result<(), StorageError> {
        self.durably(|_| Ok(())).await.map_err(|e| StorageIoError::write_logs(e).into())
    }
}

/// Atomically creates the database if it is missing.
fn prepare(dir: &Path) -> Result<(), RaftError> {
    let path = dir.join(DATABASE_FILE);
    let unfinished = dir.join(format!("{DATABASE_FILE}{}", disk::UNFINISHED));
    match fs::remove_file(&unfinished) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(RaftError::io("remove", &unfinished)(e)),
        _ => {}
    }
    if !path.exists() {
        let make = || {
            let database = Database::create(&unfinished).map_err(io::Error::other)?;
            write(&database, |_| Ok(()))?;
            drop(database);
            File::open(&unfinished)?.sync_all()?;
            fs::rename(&unfinished, &path)?;
            disk::sync_dir(dir)
        };
        make().map_err(RaftError::io("make", &path))?;
    }
    Ok(())
}

fn open_database(dir: &Path) -> Result<Database, RaftError> {
    let deadline = Instant::now() + LOCK_PATIENCE;
    loop {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
        let error = match builder.create(dir.join(DATABASE_FILE)) {
            Ok(database) => return Ok(database),
            Err(error) => error,
        };
        // We hold the directory lock, so "already open" can only be our own previous store, still closing.
        if !matches!(error, DatabaseError::DatabaseAlreadyOpen) {
            return Err(RaftError::Database { path: dir.to_owned(), cause: error.to_string() });
        }
        if Instant::now() > deadline {
            return Err(RaftError::InUse { dir: dir.to_owned() });
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

// === The store, blocking ===

/// The tables of one write transaction.
struct WriteTables<'t> {
    log: Table<'t, u64, &'static [u8]>,
    meta: Table<'t, &'static str, &'static [u8]>,
}

/// One transaction, durable when this returns.
fn write(database: &Database, act: impl FnOnce(&mut WriteTables<'_>) -> io::Result<()>) -> io::Result<()> {
    let transaction = database.begin_write().map_err(io::Error::other)?;
    {
        let mut tables = WriteTables {
            log: transaction.open_table(LOG).map_err(io::Error::other)?,
            meta: transaction.open_table(META).map_err(io::Error::other)?,
        };
        act(&mut tables)?;
    }
    transaction.commit().map_err(io::Error::other)
}

// === impl WriteTables ===

impl WriteTables<'_> {
    fn put<T: Serialize>(&mut self, key: &str, value: &T) -> io::Result<()> {
        let frame = codec::seal(0, value).map_err(io::Error::other)?;
        self.meta.insert(key, frame.as_slice()).map_err(io::Error::other)?;
        Ok(())
    }

    fn append(&mut self, frames: &[(u64, Vec<u8>)]) -> io::Result<()> {
        for (index, frame) in frames {
            self.log.insert(index, frame.as_slice()).map_err(io::Error::other)?;
        }
        Ok(())
    }

    fn remove(&mut self, range: impl KeyRange<u64>) -> io::Result<()> {
        self.log.retain_in(range, |_, _| false).map_err(io::Error::other)
    }
}

impl Store {
    fn write(&self, act: impl FnOnce(&mut WriteTables<'_>) -> io::Result<()>) -> io::Result<()> {
        write(&self.database, act)
    }

    fn unusable(&self, cause: &dyn std::error::Error) -> RaftError {
        RaftError::Database { path: self.dir.clone(), cause: cause.to_string() }
    }

    fn get<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, RaftError> {
        let transaction = self.database.begin_read().map_err(|e| self.unusable(&e))?;
        let meta = transaction.open_table(META).map_err(|e| self.unusable(&e))?;
        let stored = meta.get(key).map_err(|e| self.unusable(&e))?;
        let decoded = stored.map(|frame| codec::open(frame.value())).transpose();
        decoded.map_err(|e| RaftError::undecodable(&self.dir, format!("record `{key}`"), e))
    }

    /// Verifies every entry and finds the log's bounds. Entries that an older release's interrupted purge left behind
    /// are ignored until the next purge.
    fn read_through(&self, meter: &Meter) -> Result<Bounds, RaftError> {
        self.get::<u64>(SERVER_ID)?;
        self.get::<VoteRecord>(VOTE)?;
        let purged = self.get::<Position>(PURGED)?.map(LogId::from);
        let first = purged.map_or(0, |id| id.index + 1);
        let mut last = purged;
        for (next, found) in (first..).zip(self.entries(first, u64::MAX)?) {
            let (entry, bytes) = found?;
            if entry.log_id.index != next {
                let cause = format!("found entry {} where entry {next} was expected", entry.log_id.index);
                return Err(RaftError::Damaged { path: self.dir.clone(), what: format!("entry {next}"), cause });
            }
            last = Some(entry.log_id);
            meter.count_bytes(bytes as u64);
            self.recent.lock().push(entry, bytes);
        }
        let committed = self.get::<Position>(COMMITTED)?.map(LogId::from);
        // The commit index is past the log's end only after a crash during snapshot install; the snapshot then wins.
        let committed = committed.filter(|id| last.is_some_and(|last| id.index <= last.index));
        Ok(Bounds { purged, last, committed, committed_is_written: true })
    }

    /// The entries `from..to` in order, each with the bytes it takes.
    fn entries(
        &self,
        from: u64,
        to: u64,
    ) -> Result<impl Iterator<Item = Result<(Entry, usize), RaftError>> + '_, RaftError> {
        let transaction = self.database.begin_read().map_err(|e| self.unusable(&e))?;
        let log = transaction.open_table(LOG).map_err(|e| self.unusable(&e))?;
        let found = log.range_owned(from..to).map_err(|e| self.unusable(&e))?;
        Ok(found.map(|found| {
            let (index, frame) = found.map_err(|e| self.unusable(&e))?;
            let entry = record::open_entry(frame.value());
            let entry = entry.map_err(|e| RaftError::undecodable(&self.dir, format!("entry {}", index.value()), e))?;
            Ok((entry, frame.value().len()))
        }))
    }

    /// Fails if the log is behind its sync marker; otherwise brings the marker up to date.
    fn compare(&self, marked: Option<SyncedPosition>, bounds: Bounds) -> Result<(), RaftError> {
        let vote = self.get::<VoteRecord>(VOTE)?;
        let last = bounds.last.map(Position::from);
        let term_at = |index| {
            let entry = self.entries(index, index + 1).ok()?.next()?.ok()?;
            Some(entry.0.log_id.leader_id.term)
        };
        if let Some(cause) = marked.and_then(|marked| marked.missing(last, vote, term_at)) {
            return Err(RaftError::Damaged { path: self.dir.clone(), what: "the end".to_owned(), cause });
        }
        let reached = SyncedPosition { last, vote };
        if marked == Some(reached) {
            return Ok(());
        }
        self.mark.begin(&self.dir, reached).map_err(RaftError::io("write the log's sync marker in", &self.dir))
    }

    /// Runs a write transaction that also persists the commit index, if it has changed.
    fn write_with_committed(&self, act: impl FnOnce(&mut WriteTables<'_>) -> io::Result<()>) -> io::Result<()> {
        let committed = {
            let mut bounds = self.bounds.lock();
            let moved = bounds.committed.filter(|_| !bounds.committed_is_written);
            bounds.committed_is_written = true;
            moved
        };
        self.write(|tables| {
            act(tables)?;
            committed.map_or(Ok(()), |committed| tables.put(COMMITTED, &Position::from(committed)))
        })
    }

    fn read(&self, from: u64, to: u64, max_bytes: usize) -> Result<Vec<Entry>, RaftError> {
        let mut found = Vec::new();
        let mut total = 0;
        for entry in self.entries(from, to)? {
            let (entry, bytes) = entry?;
            total += bytes;
            if total > max_bytes && !found.is_empty() {
                break;
            }
            found.push(entry);
        }
        Ok(found)
    }
}

/// A weak handle for reading the id of the last log entry. Does not keep the files open.
#[derive(Clone)]
pub(super) struct Reach(Weak<Store>);

impl Reach {
    /// The last entry; `None` also when the log was closed.
    pub(super) fn last(&self) -> Option<LogId> {
        self.0.upgrade()?.bounds.lock().last
    }
}

impl LogStore {
    /// A handle that tracks the id of the last log entry.
    pub(super) fn reach(&self) -> Reach {
        Reach(Arc::downgrade(&self.store))
    }
}

#[cfg(test)]
impl LogStore {
    /// Flips one bit of a stored entry to simulate disk corruption. A second call restores it. Blocks.
    pub(super) fn damage(dir: &Path, index: u64) {
        Self::tamper(dir, |tables| {
            let mut frame = tables.log.get(index).unwrap().expect("there is such an entry").value().to_vec();
            *frame.last_mut().unwrap() ^= 1;
            tables.log.insert(index, frame.as_slice()).unwrap();
        });
    }

    /// Removes an entry from the middle, as no correct program would. Blocks.
    pub(super) fn tear_out(dir: &Path, index: u64) {
        Self::tamper(dir, |tables| drop(tables.log.remove(index).unwrap().expect("there is such an entry")));
    }

    fn tamper(dir: &Path, change: impl FnOnce(&mut WriteTables<'_>)) {
        let database = open_database(dir).unwrap();
        write(&database, |tables| {
            change(tables);
            Ok(())
        })
        .unwrap();
    }
}
