//! Saves the write-ahead log in pieces, and brings a copy of a database forward to a time.
//!
//! A *piece* is a directory with `manifest.json` and `pg_wal/`, which holds the log between two positions. A *chain* is
//! a sequence of pieces without a hole. `layout` and `chain` decide, `piece` reads and writes the files, `records`
//! reads what is in them, `stop` finds where a replay ends, and `replay` has PostgreSQL recover.
//!
//! # Guarantees
//! A chain is continued only if the log still has the bytes that were saved last, whatever happened to the volume or to
//! its slot. Every piece ends after a commit that is later than `Manifest::until_unix_ms`, so a replay always has a
//! target that it must reach, and PostgreSQL itself fails if anything before that target is missing or damaged.

pub mod chain;
pub mod layout;
pub mod piece;
pub mod records;
pub mod replay;
pub mod status;
pub mod stop;
#[cfg(test)]
mod tests;
