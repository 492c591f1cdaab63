//! The replicated log: commands go in, `Arc<State>` comes out on a watch channel.
//!
//! # Flow
//! `RaftHandle::propose` -> `proposer` (one log entry for many commands) -> openraft -> `log_store` (redb, and its sync)
//! -> `state_machine` (`engine::apply`, the only caller) -> the watch channel and one outcome per command.
//!
//! # Guarantees
//! A command whose outcome was returned is on the disks of a majority, and survives any crash of processes. State is
//! published before the outcome is returned. Leadership is announced only after everything from earlier terms is applied.
//!
//! # Caveats
//! After a restart, `state()` may briefly be older than before, until this server hears from a leader or becomes one;
//! use `read_barrier` to rule that out. A disk error is fatal: `lost()` resolves and the process should exit.
//!
//! Applying an entry has no side effects, and this module decides nothing about services, nodes or tasks. Called by
//! `server` (open), `api` and `dispatcher` (propose, state), `leader` (leadership, propose).

mod bulk_append;
mod clock;
mod command_forwarding;
mod crashes;
mod data_dir;
pub mod disk;
mod error;
mod fault;
mod handle;
mod identity;
mod inbox;
mod last_contact;
mod leadership;
mod log_compaction;
mod log_store;
mod members;
#[cfg(test)]
mod memory;
mod meter;
mod network;
mod offline;
mod opening;
mod options;
mod pause;
mod peer;
mod peer_receiver;
mod peers;
mod pre_vote;
mod proposer;
mod quorum;
mod recent;
mod record;
mod replay;
mod reverted_logs;
mod round_trip;
mod snapshot;
mod snapshot_file;
mod state_machine;
mod sync_marker;
#[cfg(debug_assertions)]
mod test_crash;
mod transport;
mod type_config;
mod wire;

#[cfg(test)]
mod tests;

pub use clock::{Clock, SystemClock};
pub use crashes::{Blamed, LoggedCommand};
pub use error::{ProposeError, RaftError, ReadError};
pub use handle::{RaftHandle, RaftMetrics};
pub use leadership::{Leadership, RaftTerm};
pub use members::Follower;
pub use meter::SyncLatency;
pub use offline::OfflineLog;
pub use options::{RaftOptions, SnapshotRule, Timing};
pub use orchestrator_codec as codec;
pub use peer::Peer;
pub use peer_receiver::{PeerError, PeerReceiver};
pub use peers::{PeerIdentity, Peers, Routing};
pub use replay::{Replay, Replayed};
pub use round_trip::{Stored, round_trip};
pub use snapshot_file::SnapshotFile;
pub use state_machine::Checkpoints;
pub use transport::{NoPeers, Transport, TransportError};
pub use type_config::{Applied, Batch, Encoded, TypeConfig};
pub use wire::{ForwardError, ForwardedCommand, ForwardedCommands, ForwardedOutcomes, PreVote, Requester};
