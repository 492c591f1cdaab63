//! The newest records of a log that all projects write to, such as the events. They are numbered in order.

use imbl::{OrdMap, OrdSet};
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
    /// The numbers of each holder's records; derived from them. Every write evicts, so eviction must not search.
    held: OrdMap<String, OrdSet<u64>>,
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
        self.held.entry(record.holder().to_owned()).or_default().insert(number);
        self.by_number.insert(number, record);
    }

    fn evict(&mut self, share: usize, eviction: Eviction) -> Option<()> {
        let largest = self.held.iter().max_by_key(|(_, numbers)| numbers.len());
        let number = match largest.filter(|(_, numbers)| eviction == Eviction::ByShare && numbers.len() > share) {
            Some((_, numbers)) => *numbers.get_min()?,
            None => self.by_number.get_min()?.0,
        };
        let record = self.by_number.remove(&number)?;
        let numbers = self.held.get_mut(record.holder())?;
        numbers.remove(&number);
        if numbers.is_empty() {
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Without a name, it must not be read.
    struct Named(Option<&'static str>);

    impl Record for Named {
        fn holder(&self) -> &str {
            self.0.expect("another holder's record is not read")
        }
    }

    #[test]
    fn a_flood_drops_its_own_oldest_record_without_reading_those_of_others() {
        let mut history = History::default();
        for number in 1..=1_000 {
            let holder = if number <= 400 { "quiet" } else { "loud" };
            history.push(number, Named(Some(holder)), 1_000, Eviction::ByShare);
        }
        for number in 1..=400 {
            history.by_number.insert(number, Arc::new(Named(None)));
        }
        assert!(history.push(1_001, Named(Some("loud")), 1_000, Eviction::ByShare));
        assert_eq!(history.after(400).next().map(|(number, _)| number), Some(402));
        assert_eq!(history.len(), 1_000);
    }
}
