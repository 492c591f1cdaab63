//! The newest records of a log that all projects write to, such as the events. They are numbered in order.

use imbl::OrdMap;
use std::sync::Arc;

/// A project that has no more than this part of a full history loses nothing to a project that has more.
const SHARES: usize = 10;

pub(super) trait Record {
    /// The project whose share it counts towards; empty for the cluster, which has a share too.
    fn holder(&self) -> &str;
}

/// Which record a full history drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Eviction {
    Oldest,
    /// The oldest of the project that has most, if that is over its share.
    ByShare,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct History<T> {
    by_number: OrdMap<u64, Arc<T>>,
    /// How many records each holder has; derived from them.
    held: OrdMap<String, usize>,
}

impl<T: Record> History<T> {
    pub(super) fn len(&self) -> usize {
        self.by_number.len()
    }

    /// The records with a higher number, oldest first.
    pub(super) fn after(&self, number: u64) -> impl DoubleEndedIterator<Item = (u64, &Arc<T>)> {
        self.by_number.range(number.saturating_add(1)..).map(|(number, record)| (*number, record))
    }

    /// Makes room first if `kept` records are there. Returns whether it dropped one.
    pub(super) fn push(&mut self, number: u64, record: T, kept: usize, eviction: Eviction) -> bool {
        let dropped = self.len() >= kept && self.evict(kept / SHARES, eviction).is_some();
        self.insert(number, Arc::new(record));
        dropped
    }

    fn insert(&mut self, number: u64, record: Arc<T>) {
        *self.held.entry(record.holder().to_owned()).or_default() += 1;
        self.by_number.insert(number, record);
    }

    fn evict(&mut self, share: usize, eviction: Eviction) -> Option<()> {
        let largest = self.held.iter().max_by_key(|(_, count)| **count);
        let over = largest.filter(|(_, count)| eviction == Eviction::ByShare && **count > share);
        let (number, _) = self.after(0).find(|(_, record)| over.is_none_or(|(holder, _)| holder == record.holder()))?;
        let record = self.by_number.remove(&number)?;
        let count = self.held.get_mut(record.holder())?;
        *count -= 1;
        if *count == 0 {
            self.held.remove(record.holder());
        }
        Some(())
    }
}

impl<T> Default for History<T> {
    fn default() -> Self {
        History { by_number: OrdMap::new(), held: OrdMap::new() }
    }
}

impl<T: Record> FromIterator<(u64, Arc<T>)> for History<T> {
    fn from_iter<I: IntoIterator<Item = (u64, Arc<T>)>>(records: I) -> Self {
        let mut history = History::default();
        records.into_iter().for_each(|(number, record)| history.insert(number, record));
        history
    }
}
