//! Records by time in sled, the oldest pushed out. Opens at first use. All calls block.

use std::fs;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

const KIND_MAX_BYTES: usize = 16 << 20;
/// sled reuses its file, but promises no bound.
const DISK_MAX_BYTES: u64 = 256 << 20;
const DAY_MS: u64 = 86_400_000;
/// Exists while the database is opened and read through. sled may abort on a damaged file; the next start sees this.
const OPENING: &str = "opening";

#[derive(Debug, Clone, Copy)]
pub enum RecordKind {
    Usage,
    Logs,
}

#[derive(Debug)]
pub struct HistoryStore {
    dir: PathBuf,
    max_bytes: usize,
    open: Option<OpenStore>,
    /// When the history was last discarded.
    lost_at_ms: Option<u64>,
}

#[derive(Debug)]
struct OpenStore {
    database: sled::Db,
    /// By `RecordKind`, each with the size of its values.
    trees: [(sled::Tree, usize); 2],
}

impl HistoryStore {
    pub fn new(dir: PathBuf) -> HistoryStore {
        HistoryStore { dir, max_bytes: KIND_MAX_BYTES, open: None, lost_at_ms: None }
    }

    /// `id` tells records of one millisecond apart.
    pub fn put(&mut self, kind: RecordKind, at_ms: u64, id: u64, value: Vec<u8>) -> io::Result<()> {
        let max_bytes = self.max_bytes;
        let OpenStore { database, trees } = self.opened()?;
        let (tree, bytes) = &mut trees[kind as usize];
        *bytes += value.len();
        *bytes -= tree.insert([at_ms.to_be_bytes(), id.to_be_bytes()].concat(), value)?.map_or(0, |old| old.len());
        let oldest = at_ms.saturating_sub(if matches!(kind, RecordKind::Usage) { DAY_MS } else { 7 * DAY_MS });
        while let Some((key, value)) = tree.first()?.filter(|(key, _)| *bytes > max_bytes || time_of(key) < oldest) {
            tree.remove(key)?;
            *bytes -= value.len();
        }
        database.flush()?;
        match database.size_on_disk() {
            Ok(size) if size > DISK_MAX_BYTES => Err(io::Error::other("its files have grown too large")),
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
        (age_ms < DAY_MS)
            .then(|| format!("lost its history {} ago; nothing else is affected", proto::duration::age(age_ms)))
    }

    pub fn discard(&mut self, cause: &io::Error) {
        tracing::warn!(%cause, "discarding this node's history of usage and old logs; nothing else is affected");
        (self.open, self.lost_at_ms) = (None, Some(proto::peer::now_ms()));
        let _ = fs::remove_dir_all(&self.dir);
    }

    fn opened(&mut self) -> io::Result<&mut OpenStore> {
        let open = self.open.take().map_or_else(|| self.load(), Ok).or_else(|error| {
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
            let bytes = tree.iter().values().map(|value| Ok(value?.len())).sum::<io::Result<usize>>()?;
            io::Result::Ok((tree, bytes))
        };
        let trees = [tree("usage")?, tree("logs")?];
        fs::remove_file(self.dir.join(OPENING))?;
        Ok(OpenStore { database, trees })
    }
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
}
