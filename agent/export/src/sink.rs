//! Where a cursor puts its lines: a request of an export, or a block of the archive.

use crate::batch::{Batch, Mark};
use crate::entry::Entry;

pub trait LineSink {
    type Mark;

    /// Whether it has room for a line of this time.
    fn takes(&self, at_unix_ns: u64) -> bool;
    /// Whether it cannot even wait for the end of a line.
    fn is_overfull(&self) -> bool;
    fn add(&mut self, line: Entry);
    fn mark(&self) -> Self::Mark;
    /// Drops the lines that were added after `mark`.
    fn rewind(&mut self, mark: Self::Mark);
    /// Whether it wants the lines of a stack trace as one.
    fn is_multiline(&self) -> bool {
        false
    }
}

impl LineSink for Batch {
    type Mark = Mark;

    fn takes(&self, at_unix_ns: u64) -> bool {
        Batch::takes(self, at_unix_ns)
    }

    fn is_overfull(&self) -> bool {
        Batch::is_overfull(self)
    }

    fn add(&mut self, line: Entry) {
        self.push(line.at_unix_ns, line.stderr, line.text);
    }

    fn is_multiline(&self) -> bool {
        self.is_multiline
    }

    fn mark(&self) -> Mark {
        Batch::mark(self)
    }

    fn rewind(&mut self, mark: Mark) {
        Batch::rewind(self, mark);
    }
}
