//! Keeps the logs of a node's containers after Docker has rotated or removed them, and searches them.
//!
//! ```text
//! Docker's files -> writer -> block -> PROJECT/CONTAINER/{manifest.json, LINE.zst} -> reader -> search
//! ```
//! `archive` follows the containers, `sweep` keeps the limits, and `gap` records what is missing. Every call blocks.
//!
//! # Guarantee
//! A container's manifest says both which bytes of its chunks count and how far Docker's files were read, and is
//! replaced atomically after the chunk is synced. A search reads the chunks, and then Docker's files from that
//! position. So it finds each line once, also after a crash, or it reports a gap.

mod archive;
mod block;
mod gap;
mod manifest;
mod query;
mod reader;
mod search;
mod sweep;
#[cfg(test)]
mod tests;
mod writer;

pub use archive::{Archive, Progress};
pub use gap::moment;
pub use query::{Line, Query, Target};
pub use search::{Coverage, Run, Search};
pub use sweep::Limits;
