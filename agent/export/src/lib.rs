//! Sends the logs of a node's containers to OTLP receivers, straight from Docker's log files.
//!
//! ```text
//! log files -> segment -> entry -> cursor -> multiline -> batch -> sender -> destination
//! ```
//! `backlog` keeps one export's positions, and has `spool` save unsent files before their container is removed.
//!
//! # Guarantee
//! A position moves on only after the receiver has answered, and one request is under way at a time. So each line
//! arrives at least once and in its container's order, or `health` counts a loss.

mod backlog;
mod batch;
mod cursor;
mod destination;
mod entry;
mod health;
mod multiline;
mod segment;
mod sender;
mod sink;
mod source;
mod spool;

pub use cursor::{Cursor, Damage, Gap, unix_ns};
pub use destination::Destination;
pub use entry::Entry;
pub use health::{Health, StatusPace};
pub use segment::Position;
pub use sender::{LogSender, Removal};
pub use sink::LineSink;
pub use source::{LogFiles, Origin, Source, Sources};
pub use spool::save as save_to_spool;
