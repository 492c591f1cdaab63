//! Finds where a replay must stop earlier than PostgreSQL would stop it.
//!
//! Given a time, PostgreSQL replays everything up to the first later commit. `DROP DATABASE` marks its database as
//! invalid and deletes its files before it commits, so a replay to just before that command would lack the database.
//! Nothing after the last commit is needed, so the replay can stop at the first change that no rollback undoes.

use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;

use super::chain::Manifest;
use super::records::{self, Kind, Record, microseconds};

#[derive(Debug)]
pub(super) struct Search {
    until_us: i64,
    /// The position of the last record.
    previous: u64,
    /// The first lasting change since the last commit.
    pub(super) found: Option<u64>,
}

/// The position of the record before which to stop, if the time is not enough. Reads `log` from `from` on.
pub fn early_stop(log: &Path, from: u64, last: &Manifest, until_unix_ms: u64) -> io::Result<Option<u64>> {
    let (mut search, open) = (Search::new(until_unix_ms), |name: &str| File::open(log.join(name)));
    if records::read(&last.layout, (from, last.end), open, |record| search.add(record))?.is_break() {
        return Ok(search.found);
    }
    Err(io::Error::other("the log has no commit after that time, so a part of it is damaged; choose an earlier time"))
}

/// Whether the last commit between two positions is after the time. PostgreSQL does not look before a backup's
/// checkpoint. Earlier commits do not count, because they may be from before the clock was set back.
pub fn ends_later(log: &Path, (from, end): (u64, u64), last: &Manifest, until_unix_ms: u64) -> io::Result<bool> {
    let (mut is_later, end) = (false, end.min(last.end));
    let note = |Record { kind, .. }| {
        if let Kind::End(at) = kind {
            is_later = at > microseconds(until_unix_ms);
        }
        ControlFlow::Continue(())
    };
    if from < end {
        let _ = records::read(&last.layout, (from, end), |name| File::open(log.join(name)), note)?;
    }
    Ok(is_later)
}

impl Search {
    pub(super) fn new(until_unix_ms: u64) -> Search {
        Search { until_us: microseconds(until_unix_ms), previous: 0, found: None }
    }

    /// Breaks at the first commit after the time.
    pub(super) fn add(&mut self, Record { lsn, previous, kind }: Record) -> ControlFlow<()> {
        // Commits may be missing here. With the time as its target, PostgreSQL gets this far, and fails.
        if previous != std::mem::replace(&mut self.previous, lsn) {
            self.found = None;
        }
        match kind {
            Kind::End(at) | Kind::Prepare(at) if at <= self.until_us => self.found = None,
            Kind::End(_) => return ControlFlow::Break(()),
            Kind::Lasting => self.found = self.found.or(Some(lsn)),
            Kind::Prepare(_) | Kind::Other => {}
        }
        ControlFlow::Continue(())
    }
}
