//! Exposes the decoders of the on-disk frames without a running Raft node.
//!
//! Pure. Used by fuzz tests.

use openraft::EntryPayload;
use orchestrator_engine::STATE_VERSION;

use super::codec::{self, CodecError};
use super::record::{self, SnapshotRecord, VoteRecord};
use super::type_config::{Batch, Proposed};

/// What a frame holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stored {
    Entry,
    /// An entry's batch; each command in it is decoded too.
    Batch,
    Snapshot,
    Vote,
}

/// Decodes a frame as a starting server would, and encodes the result again.
///
/// # Errors
/// If the frame is corrupt, too new, or cannot be decoded.
pub fn round_trip(stored: Stored, frame: &[u8]) -> Result<Vec<u8>, CodecError> {
    match stored {
        Stored::Entry => {
            let entry = record::open_entry(frame)?;
            if let EntryPayload::Normal(batch) = &entry.payload {
                known(batch)?;
            }
            record::seal_entry(&entry)
        }
        Stored::Vote => codec::seal(0, &codec::open::<VoteRecord>(frame)?),
        Stored::Snapshot => {
            let read = record::open_snapshot(frame)?;
            codec::seal(read.state.version(), &SnapshotRecord::new(&read.meta(), read.state))
        }
        Stored::Batch => {
            let batch: Batch = codec::open(frame)?;
            known(&batch)?;
            for command in &batch.commands {
                codec::decode_body::<Proposed>(&command.0)?;
            }
            codec::seal(batch.version, &batch)
        }
    }
}

/// The same version check that the state machine makes before applying a batch.
fn known(batch: &Batch) -> Result<(), CodecError> {
    if batch.version > STATE_VERSION { Err(CodecError::Newer { found: batch.version }) } else { Ok(()) }
}
