//! Records by time in sled, the oldest pushed out. All calls block.
//!
//! When space runs out, the largest service of the largest project loses its oldest record, so a rare job keeps its own.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

const KIND_MAX_BYTES: usize = 16 << 20;
/// sled reuses its file, but promises no bound.
const DISK_MAX_BYTES: u64 = 256 << 20;
const DAY_MS: u64 = 86_400_000;
/// Longer than the time between two runs of a monthly job.
const LOGS_KEPT_MS: u64 = 35 * DAY_MS;
/// What a record costs besides its value, which bounds the number of tiny ones.
const RECORD_BYTES: usize = 256;
/// A key begins with a time and an id. Its group follows.
const GROUP_AT: usize = 16;
/// Exists while the database is opened and read through. sled may abort on a damaged file; the next start sees this.
const OPENING: &str = "opening";

#[derive(Debug, Clone, Copy)]
pub enum RecordKind {
    Usage,
    Logs,
    HourlyUsage,
}

impl RecordKind {
    fn kept_ms(self) -> u64 {
        match self {
            RecordKind::Usage => DAY_MS,
            RecordKind::Logs => LOGS_KEPT_MS,
            RecordKind::HourlyUsage => proto::traffic::HISTORY_KEPT_MS,
        }
    }
}

#[derive(Debug)]
pub struct HistoryStore {
    dir: PathBuf,
    max_bytes: usize,
    open: Option<OpenStore>,
    /// When the history was last discarded.
    lost_at_ms: Option<u64>,
    /// Then nothing is removed for its age.
    pub doubts_clock: bool,
}

#[derive(Debug)]
struct OpenStore {
    database: sled::Db,
    /// By `RecordKind`.
    trees: [(sled::Tree, Sizes); 3],
}

/// Bytes by group.
#[derive(Debug, Default)]
struct Sizes(BTreeMap<Vec<u8>, usize>);

impl Sizes {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        *self.0.entry(group_of(key).to_vec()).or_default() += RECORD_BYTES + value.len();
    }

    fn subtract(&mut self, key: &[u8], value: &[u8]) {
        if let Some((group, bytes)) = self.0.remove_entry(group_of(key)) {
            let left = bytes.saturating_sub(RECORD_BYTES + value.len());
            self.0.extend((left > 0).then_some((group, left)));
        }
    }

    /// The group that must shrink, if all together exceed `max_bytes`.
    fn largest_beyond(&self, max_bytes: usize) -> Option<Vec<u8>> {
        let mut projects = BTreeMap::<_, usize>::new();
        self.0.iter().for_each(|(group, bytes)| *projects.entry(project_of(group)).or_default() += bytes);
        let (group, _) = self.0.iter().max_by_key(|(group, bytes)| (projects.get(project_of(group)), **bytes))?;
        (projects.values().sum::<usize>() > max_bytes).then(|| group.clone())
    }
}

impl HistoryStore {
    pub fn new(dir: PathBuf) -> HistoryStore {
        HistoryStore { dir, max_bytes: KIND_MAX_BYTES, open: None, lost_at_ms: None, doubts_clock: false }
    }

    /// Every other call does this too, if it is needed.
    pub fn open(&mut self) -> io::Result<()> {
        self.opened().map(drop)
    }

    /// `id` tells records of one millisecond apart.
    pub fn put(&mut self, kind: RecordKind, at_ms: u64, id: u64, value: Vec<u8>) -> io::Result<()> {
        self.put_in_group(kind, at_ms, id, "", value)
    }

    /// `group` is `PROJECT/SERVICE`.
    pub fn put_in_group(
        &mut self,
        kind: RecordKind,
        at_ms: u64,
        id: u64,
        group: &str,
        value: Vec<u8>,
    ) -> io::Result<()> {
        let max_bytes = self.max_bytes;
        let oldest = if self.doubts_clock { 0 } else { at_ms.saturating_sub(kind.kept_ms()) };
        let OpenStore { database, trees } = self.opened()?;
        let (tree, sizes) = &mut trees[kind as usize];
        let key = [&at_ms.to_be_bytes(), &id.to_be_bytes(), group.as_bytes()].concat();
        sizes.add(&key, &value);
        tree.insert(&key, value)?.iter().for_each(|old| sizes.subtract(&key, old));
        while let Some(key) = next_to_remove(tree, oldest, sizes.largest_beyond(max_bytes))? {
            tree.remove(&key)?.iter().for_each(|old| sizes.subtract(&key, old));
        }
        database.flush()?;
        match database.size_on_disk() {
            Ok(size) if size > DISK_MAX_BYTES => Err(io::Error::other("the history files have grown too large")),
            _ => Ok(()),
        }
    }

    /// Each record from `at_ms` on, with its time.
    pub fn since(
        &mut self,
        kind: RecordKind,
        at_ms: u64,
    ) -> io::Result<impl Iterator<Item = io::Result<(u64, Vec<u8>)>> + use<>> {
        let records = self.opened()?.trees[kind as usize].0.range(at_ms.to_be_bytes()..);
        Ok(records.map(|record| Ok(record.map(|(key, value)| (time_of(&key), value.to_vec()))?)))
    }

    /// Says so if records from `at_ms` on were lost, for a day.
    pub fn loss_since(&self, at_ms: u64) -> Option<String> {
        let age_ms = proto::peer::now_ms().saturating_sub(self.lost_at_ms.filter(|lost| *lost > at_ms)?);
        (age_ms < DAY_MS).then(|| {
            format!("lost its usage and log history {} ago; nothing else is affected", proto::duration::age(age_ms))
        })
    }

    /// Closes the store, and discards it if it is damaged. The text reads on from "node NAME".
    pub fn after_failure(&mut self, error: &io::Error) -> String {
        if !is_damage(error) {
            self.open = None;
            return format!("cannot use its usage and log history at the moment: {error}");
        }
        self.discard(error);
        format!("has lost its usage and log history: {error}")
    }

    fn discard(&mut self, cause: &io::Error) {
        tracing::warn!(%cause, "discarding this node's resource usage history and old logs; nothing else is affected");
        (self.open, self.lost_at_ms) = (None, Some(proto::peer::now_ms()));
        let _ = fs::remove_dir_all(&self.dir);
    }

    fn opened(&mut self) -> io::Result<&mut OpenStore> {
        let open = self.open.take().map_or_else(|| self.load(), Ok).or_else(|error| {
            if !is_damage(&error) {
                let _ = fs::remove_file(self.dir.join(OPENING));
                return Err(error);
            }
            self.discard(&error);
            self.load()
        })?;
        Ok(self.open.insert(open))
    }

    fn load(&self) -> io::Result<OpenStore> {
        if !self.dir.exists() {
            fs::DirBuilder::new().mode(0o700).create(&self.dir)?;
        }
        fs::File::create_new(self.dir.join(OPENING))?;
        let config = sled::Config::new().path(&self.dir).cache_capacity(256 << 10).segment_size(64 << 10);
        let database = config.flush_every_ms(None).open()?;
        let tree = |name| {
            let tree = database.open_tree(name)?;
            let mut sizes = Sizes::default();
            tree.iter().try_for_each(|record| record.map(|(key, value)| sizes.add(&key, &value)))?;
            io::Result::Ok((tree, sizes))
        };
        let trees = [tree("usage")?, tree("logs")?, tree("hourly-usage")?];
        fs::remove_file(self.dir.join(OPENING))?;
        Ok(OpenStore { database, trees })
    }
}

/// Whether the files are at fault, and not a full disk, a failed read or a lack of file descriptors.
fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{AlreadyExists, InvalidData, InvalidInput, NotFound, Other, UnexpectedEof};
    // sled's threads hold its lock for a moment after it is closed.
    matches!(error.kind(), AlreadyExists | InvalidData | InvalidInput | NotFound | Other | UnexpectedEof)
        && !error.to_string().contains("WouldBlock")
}

fn next_to_remove(tree: &sled::Tree, oldest_ms: u64, too_large: Option<Vec<u8>>) -> io::Result<Option<sled::IVec>> {
    for key in tree.iter().keys().take(if too_large.is_some() { usize::MAX } else { 1 }) {
        let key = key?;
        if time_of(&key) < oldest_ms || too_large.as_deref() == Some(group_of(&key)) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

fn group_of(key: &[u8]) -> &[u8] {
    key.get(GROUP_AT..).unwrap_or_default()
}

fn project_of(group: &[u8]) -> &[u8] {
    group.split(|byte| *byte == b'/').next().unwrap_or_default()
}

fn time_of(key: &[u8]) -> u64 {
    key.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(store: &mut HistoryStore, kind: RecordKind) -> Vec<u64> {
        store.since(kind, 0).unwrap().map(|record| record.unwrap().0).collect()
    }

    #[test]
    fn size_and_age_push_out_the_oldest_of_their_own_kind() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = HistoryStore { max_bytes: 200_000, ..HistoryStore::new(dir.path().join("history")) };
        [1, 5, DAY_MS + 2].into_iter().for_each(|at| store.put(RecordKind::Usage, at, 0, vec![1]).unwrap());
        (1..=200).for_each(|at| store.put(RecordKind::Logs, at, 0, vec![1; 64_000]).unwrap());
        assert_eq!(times(&mut store, RecordKind::Usage), [5, DAY_MS + 2]);
        assert_eq!(times(&mut store, RecordKind::Logs), [198, 199, 200]);
        assert_eq!(store.loss_since(0), None);
    }

    #[test]
    fn a_rare_log_outlasts_frequent_ones_for_35_days() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = HistoryStore { max_bytes: 20_000, ..HistoryStore::new(dir.path().join("history")) };
        let mut oldest_after = |at, group: &str, bytes| {
            store.put_in_group(RecordKind::Logs, at, 0, group, vec![1; bytes]).unwrap();
            times(&mut store, RecordKind::Logs)[0]
        };
        oldest_after(1, "shop/nightly", 2_000);
        (2..30).for_each(|at| assert_eq!(oldest_after(at, "shop/often", 1_000), 1));
        (30..60).for_each(|at| assert_eq!(oldest_after(at, &format!("chatty/{at}"), 1_000), 1));
        assert_eq!(oldest_after(35 * DAY_MS, "shop/often", 1), 1);
        assert_eq!(oldest_after(36 * DAY_MS, "shop/often", 1), 35 * DAY_MS);
    }

    #[test]
    fn what_cannot_be_opened_is_discarded_and_said() {
        for file in [OPENING, "conf"] {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join(file), "not what sled wrote").unwrap();
            let mut store = HistoryStore::new(dir.path().to_owned());
            store.put(RecordKind::Logs, 1, 0, vec![1]).unwrap();
            assert_eq!(times(&mut store, RecordKind::Logs), [1]);
            assert!(store.loss_since(0).is_some(), "{file}");
        }
    }

    #[test]
    fn an_error_of_the_system_discards_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let mut store = HistoryStore::new(dir.path().to_owned());
        store.put(RecordKind::Logs, 1, 0, vec![1]).unwrap();
        assert!(HistoryStore::new(dir.path().to_owned()).opened().is_err(), "the files are locked");
        store.after_failure(&io::ErrorKind::StorageFull.into());
        while store.opened().is_err() {
            std::thread::yield_now();
        }
        assert_eq!((times(&mut store, RecordKind::Logs), store.loss_since(0)), (vec![1], None));
    }
}
