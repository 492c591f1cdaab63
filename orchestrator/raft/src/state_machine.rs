//! State in memory: the only caller of `engine::apply`, and the only publisher of State.
//!
//! Applying has no side effects. State reaches the disk only as snapshots, and is rebuilt from one plus the log.

use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use openraft::{AnyError, EntryPayload, OptionalSend, RaftSnapshotBuilder};
use orchestrator_engine::{STATE_VERSION, Stamped, State};
use tokio::sync::watch;

use super::codec::{self, CodecError};
use super::crashes::{CrashCounter, Place};
use super::fault::Fault;
use super::record::SnapshotRecord;
use super::snapshot::Snapshots;
use super::snapshot_file::SnapshotFile;
use super::type_config::{
    Applied, Batch, Encoded, Entry, LogId, Proposed, Snapshot, SnapshotMeta, StorageError, StorageIoError,
    StoredMembership, TypeConfig,
};

/// Cluster time between two periodic checkpoints.
const CHECKPOINT_EVERY_MS: u64 = 30_000;

/// States that servers can compare, each with the index of the last entry applied to it.
#[derive(Debug, Clone, Default)]
pub struct Checkpoints {
    /// Taken after the same entries on every server, however busy the log is.
    pub periodic: Option<(u64, Arc<State>)>,
    pub latest: Option<(u64, Arc<State>)>,
}

/// The Raft state machine: State and the id of the last applied entry.
#[derive(Debug)]
pub(super) struct StateMachine {
    state: State,
    last: Option<LogId>,
    membership: StoredMembership,
    published: watch::Sender<Arc<State>>,
    checkpoints: watch::Sender<Checkpoints>,
    snapshots: Snapshots,
    fault: Fault,
    pub(super) crashes: CrashCounter,
}

impl StateMachine {
    /// Starts from the snapshot `begin`, or from an empty State.
    pub(super) fn new(snapshots: Snapshots, begin: Option<SnapshotRecord>, fault: Fault) -> StateMachine {
        let (last, membership, state) = match begin {
            Some(record) => {
                let meta = record.meta();
                (meta.last_log_id, meta.last_membership, record.state)
            }
            None => (None, StoredMembership::default(), State::empty()),
        };
        let published = watch::Sender::new(Arc::new(state.clone()));
        let (checkpoints, crashes) = (watch::Sender::default(), CrashCounter::default());
        StateMachine { state, last, membership, published, checkpoints, snapshots, fault, crashes }
    }

    pub(super) fn counting(self, crashes: CrashCounter) -> StateMachine {
        StateMachine { crashes, ..self }
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Arc<State>> {
        self.published.subscribe()
    }

    pub(super) fn checkpoints(&self) -> watch::Receiver<Checkpoints> {
        self.checkpoints.subscribe()
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    fn publish(&self) {
        self.published.send_replace(Arc::new(self.state.clone()));
    }

    /// The current State as a snapshot record.
    fn record(&self) -> SnapshotRecord {
        let meta = SnapshotMeta {
            last_log_id: self.last,
            last_membership: self.membership.clone(),
            snapshot_id: self.last.map_or_else(|| "0-0".to_owned(), |id| format!("{}-{}", id.leader_id.term, id.index)),
        };
        SnapshotRecord::new(&meta, self.state.clone())
    }

    fn apply_batch(&mut self, entry: u64, batch: &Batch) -> Result<Vec<Applied>, CodecError> {
        if batch.version > STATE_VERSION {
            return Err(CodecError::Newer { found: batch.version });
        }
        let mut applied = Vec::with_capacity(batch.commands.len());
        for (command, encoded) in (1..).zip(&batch.commands) {
            applied.push(self.apply_command(Place { entry, command }, batch, encoded)?);
        }
        Ok(applied)
    }

    pub(super) fn apply_command(
        &mut self,
        place: Place,
        batch: &Batch,
        encoded: &Encoded,
    ) -> Result<Applied, CodecError> {
        self.crashes.enter(place);
        #[cfg(debug_assertions)]
        super::test_crash::if_chosen(&encoded.0);
        let Proposed { request, by, command } = codec::decode_body(&encoded.0)?;
        let applied = self.apply_stamped(&Stamped { at: batch.at, wall: batch.wall, request, by, command });
        self.crashes.pass(place);
        Ok(applied)
    }

    pub(super) fn apply_stamped(&mut self, stamped: &Stamped) -> Applied {
        let outcome = orchestrator_engine::apply(&mut self.state, stamped);
        Applied { revision: self.state.revision(), outcome }
    }

    fn apply_entry(&mut self, entry: Entry) -> Result<Vec<Applied>, CodecError> {
        let period = self.state.clock().0 / CHECKPOINT_EVERY_MS;
        let applied = match &entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Membership(members) => {
                self.membership = StoredMembership::new(Some(entry.log_id), members.clone());
                Vec::new()
            }
            EntryPayload::Normal(batch) => self.apply_batch(entry.log_id.index, batch)?,
        };
        self.last = Some(entry.log_id);
        if self.state.clock().0 / CHECKPOINT_EVERY_MS != period {
            self.checkpoints.send_modify(|all| all.periodic = Some((entry.log_id.index, Arc::new(self.state.clone()))));
        }
        Ok(applied)
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        Ok((self.last, self.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Vec<Applied>>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut answers = Vec::new();
        for entry in entries {
            let log_id = entry.log_id;
            answers.push(self.apply_entry(entry).map_err(|e| {
                // An entry that is too new is no crash.
                self.crashes.rest();
                let cause = format!("a command in entry {} was {e}", log_id.index);
                StorageIoError::apply(log_id, self.fault.report(cause))
            })?);
        }
        self.crashes.rest();
        if answers.iter().any(|applied| !applied.is_empty()) {
            self.publish();
        }
        self.checkpoints
            .send_modify(|all| all.latest = self.last.map(|id| (id.index, self.published.borrow().clone())));
        Ok(answers)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder { record: Arc::new(self.record()), snapshots: self.snapshots.clone(), fault: self.fault.clone() }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotFile>, StorageError> {
        let snapshots = self.snapshots.clone();
        let file = blocking(&self.fault, move || snapshots.receive()).await;
        file.map(Box::new).map_err(|e| StorageIoError::write_snapshot(None, e).into())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, sent: Box<SnapshotFile>) -> Result<(), StorageError> {
        let (snapshots, announced) = (self.snapshots.clone(), meta.clone());
        let installed = blocking(&self.fault, move || snapshots.install(&announced, &sent)).await;
        let record = installed.map_err(|e| StorageIoError::write_snapshot(Some(meta.signature()), e))?;
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.state = record.state;
        self.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, StorageError> {
        let (snapshots, now) = (self.snapshots.clone(), self.record());
        let current = blocking(&self.fault, move || snapshots.newest_sound(&now)).await;
        current.map_err(|e| StorageIoError::read_snapshot(None, e).into())
    }
}

/// Writes a snapshot from a copy of State, while later entries continue to be applied.
#[derive(Debug)]
pub(super) struct Builder {
    record: Arc<SnapshotRecord>,
    snapshots: Snapshots,
    fault: Fault,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    async fn build_snapshot(&mut self) -> Result<Snapshot, StorageError> {
        let (snapshots, record) = (self.snapshots.clone(), self.record.clone());
        let built = blocking(&self.fault, move || {
            snapshots.write(&record)?;
            snapshots.newest()
        });
        let written = built.await.and_then(|current| current.ok_or_else(|| AnyError::error("no snapshot was written")));
        written.map_err(|e| StorageIoError::write_snapshot(None, e).into())
    }
}

/// Runs file I/O on a blocking thread. Any error stops Raft for good.
async fn blocking<T: Send + 'static>(
    fault: &Fault,
    work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
) -> Result<T, AnyError> {
    fault.check()?;
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(done)) => Ok(done),
        Ok(Err(e)) => Err(fault.report(format!("cannot store a snapshot: {e}"))),
        Err(panic) => Err(fault.report(format!("cannot store a snapshot: {panic}"))),
    }
}
