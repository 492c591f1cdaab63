//! What differs for ctl between Unix and Windows: `files`, `signals`, `terminal`, and the user's `environment`.
//!
//! `unix/` and `windows/` export the same names, and import nothing else of ctl. Docker's endpoint and the attributes of
//! files that are sent are in `shipping::platform`.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::{environment, files, signals, terminal};
#[cfg(windows)]
pub use windows::{environment, files, signals, terminal};

/// A signal, by its number on Linux, which is what a container gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Signal(pub i32);

impl Signal {
    pub const HANGUP: Signal = Signal(1);
    pub const INTERRUPT: Signal = Signal(2);
    pub const QUIT: Signal = Signal(3);
    pub const PIPE: Signal = Signal(13);
}
