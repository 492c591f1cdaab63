//! openraft's log storage traits for `LogStore`. Writes and syncs run on blocking threads.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::Ordering;
use std::time::Instant;

use openraft::storage::{LogFlushed, RaftLogStorage};
use openraft::{AnyError, LogState, OptionalSend, RaftLogReader};

use super::{LogStore, PURGED, VOTE, WriteTables};
use crate::record::{self, Position, VoteRecord};
use crate::sync_marker::SyncMarker;
use crate::type_config::{Entry, LogId, StorageError, StorageIoError, TypeConfig, Vote};

/// Size limit of one replication message; a single larger entry is still sent. It takes 0.4 s at 10 Mbit/s.
const READ_MAX_BYTES: usize = 512 << 10;

impl LogStore {
    /// Runs a write transaction on a blocking thread and syncs it. Any error stops the store for good.
    pub(super) async fn durably(
        &self,
        write: impl FnOnce(&mut WriteTables<'_>) -> io::Result<()> + Send + 'static,
    ) -> Result<(), AnyError> {
        self.durably_then(write, |_| Ok(())).await
    }

    /// Like `durably`, then updates the sync marker with `mark`.
    async fn durably_then(
        &self,
        write: impl FnOnce(&mut WriteTables<'_>) -> io::Result<()> + Send + 'static,
        mark: impl FnOnce(&SyncMarker) -> io::Result<()> + Send + 'static,
    ) -> Result<(), AnyError> {
        self.fault.check()?;
        let store = self.store.clone();
        let meter = self.meter.clone();
        let written = tokio::task::spawn_blocking(move || {
            let started = Instant::now();
            store.write_with_committed(write)?;
            meter.record_sync(started.elapsed());
            mark(&store.mark)
        });
        let cause = match written.await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(e)) => e.to_string(),
            Err(panic) => panic.to_string(),
        };
        Err(self.fault.report(format!("cannot write the log in {}: {cause}", self.store.dir.display())))
    }

    #[expect(clippy::result_large_err, reason = "the error is openraft's")]
    async fn read(&self, from: u64, to: u64, max_bytes: usize) -> Result<Vec<Entry>, StorageError> {
        if from >= to {
            return Ok(Vec::new());
        }
        if let Some(entries) = self.store.recent.lock().read(from, to, max_bytes) {
            return Ok(entries);
        }
        let store = self.store.clone();
        let read = tokio::task::spawn_blocking(move || store.read(from, to, max_bytes));
        let cause = match read.await {
            Ok(Ok(entries)) => return Ok(entries),
            Ok(Err(e)) => e.to_string(),
            Err(panic) => panic.to_string(),
        };
        Err(StorageIoError::read_logs(self.fault.report(cause)).into())
    }

    /// Waits until a durable snapshot covers `index`, because openraft may purge while it is still installing one.
    async fn await_snapshot(&self, index: u64) -> Result<(), AnyError> {
        let Some(reach) = &self.snapshots_reach else { return Ok(()) };
        let mut reach = reach.clone();
        tokio::select! {
            covered = reach.wait_for(|next| *next > index) => match covered {
                Ok(_) => Ok(()),
                Err(_) => Err(AnyError::error("the background task that applies changes has exited")),
            },
            cause = self.fault.wait() => Err(AnyError::error(cause)),
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, StorageError> {
        let from = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        self.read(from, to, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
        self.read(start, end, READ_MAX_BYTES).await
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError> {
        let bounds = *self.store.bounds.lock();
        Ok(LogState { last_purged_log_id: bounds.purged, last_log_id: bounds.last })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        let record = VoteRecord::from(*vote);
        let written =
            self.durably_then(move |tables| tables.put(VOTE, &record), move |mark| mark.set_vote(record)).await;
        written.map_err(|e| StorageIoError::write_vote(e).into())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        match self.store.get::<VoteRecord>(VOTE) {
            Ok(vote) => Ok(vote
                .map(Vote::from)
                .map(|vote| Vote { committed: vote.committed && !self.hides_leadership, ..vote })),
            Err(e) => Err(StorageIoError::read_vote(self.fault.report(e)).into()),
        }
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), StorageError> {
        let mut bounds = self.store.bounds.lock();
        bounds.committed = committed;
        bounds.committed_is_written = false;
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, StorageError> {
        Ok(self.store.bounds.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<TypeConfig>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut frames = Vec::with_capacity(entries.len());
        for entry in &entries {
            let frame = record::seal_entry(entry)
                .map_err(|e| StorageIoError::write_log_entry(entry.log_id, self.fault.report(e)))?;
            frames.push((entry.log_id.index, frame));
            if matches!(entry.payload, openraft::EntryPayload::Membership(_)) {
                self.meter.membership_index.store(entry.log_id.index, Ordering::SeqCst);
            }
        }
        let sizes: Vec<usize> = frames.iter().map(|(_, frame)| frame.len()).collect();
        let Some(last) = entries.last().map(|entry| entry.log_id) else {
            flushed.log_io_completed(Ok(()));
            return Ok(());
        };
        let written =
            self.durably_then(move |tables| tables.append(&frames), move |mark| mark.set_last(last.into())).await;
        written.map_err(StorageIoError::write_logs)?;
        self.meter.count_bytes(sizes.iter().sum::<usize>() as u64);
        self.store.bounds.lock().last = Some(last);
        let mut recent = self.store.recent.lock();
        for (entry, size) in entries.into_iter().zip(sizes) {
            recent.push(entry, size);
        }
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, since: LogId) -> Result<(), StorageError> {
        self.store.recent.lock().truncate(since.index);
        let store = self.store.clone();
        let written = self
            .durably(move |tables| {
                store.mark.lower(since.index)?;
                tables.remove(since.index..)
            })
            .await;
        written.map_err(StorageIoError::write_logs)?;
        let before = match since.index.checked_sub(1) {
            Some(index) => self.read(index, index + 1, usize::MAX).await?.first().map(|entry| entry.log_id),
            None => None,
        };
        let mut bounds = self.store.bounds.lock();
        bounds.last = before.or(bounds.purged);
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), StorageError> {
        self.await_snapshot(upto.index).await.map_err(StorageIoError::write_logs)?;
        let written = self.durably(move |tables| {
            tables.put(PURGED, &Position::from(upto))?;
            tables.remove(..=upto.index)
        });
        written.await.map_err(StorageIoError::write_logs)?;
        self.store.recent.lock().purge(upto.index);
        let mut bounds = self.store.bounds.lock();
        bounds.purged = Some(upto);
        bounds.last = bounds.last.filter(|last| last.index > upto.index).or(Some(upto));
        Ok(())
    }
}
