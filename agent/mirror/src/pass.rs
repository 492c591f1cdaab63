//! What a caller gives to a pass, and what it gets back.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fmt, io};

/// A directory to copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// One path segment: the volume's name in Docker.
    pub name: String,
    pub dir: PathBuf,
    /// Paths below `dir` that are left out. A directory is copied without its content.
    pub excluded: Vec<String>,
}

impl Source {
    pub fn whole(name: &str, dir: PathBuf) -> Self {
        Self { name: name.to_owned(), dir, excluded: Vec::new() }
    }

    /// `path` begins with the source's name.
    pub(crate) fn excludes(&self, path: &[u8]) -> bool {
        path.get(self.name.len() + 1..).is_some_and(|below| self.excluded.iter().any(|one| one.as_bytes() == below))
    }
}

/// The processes that write to the sources.
pub trait Writers {
    /// Returns when nothing writes any more, with the instant at which the first writer was stopped. `None` means
    /// that there is no writer, and then no time limit applies.
    fn pause(&mut self) -> io::Result<Option<Instant>>;

    /// Is called after each successful pause, also on errors. `Ok(false)` means that the pause did not hold, so the
    /// pass tries again. An error ends the pass without a commit.
    fn resume(&mut self) -> io::Result<bool>;
}

pub enum Mode<'a> {
    /// Copies all sources as they are at one instant.
    Paused { writers: &'a mut dyn Writers, max_pause: Duration },
    /// Pauses nothing. The copy is not consistent, but makes the next pass short.
    Rough,
}

impl fmt::Debug for Mode<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paused { max_pause, .. } => write!(f, "Paused({max_pause:?})"),
            Self::Rough => f.write_str("Rough"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Report {
    /// The sum of the files' lengths. Hard links count once.
    pub bytes: u64,
    /// What was written to the link, after compression.
    pub sent_bytes: u64,
    /// The longest pause of the pass.
    pub pause: Duration,
    /// The copy holds everything that was written before this instant.
    pub taken_at: Instant,
}

/// Which copy a mirror holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub generation: u64,
    pub is_consistent: bool,
    /// The names of the sources, in the sender's order.
    pub names: Vec<String>,
}
