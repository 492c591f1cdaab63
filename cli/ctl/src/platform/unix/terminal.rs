//! The terminal, by termios: its modes, its size, and unbuffered output.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::AsFd;

use rustix::termios::{self, LocalModes, OptionalActions, Termios};
use tokio::io::AsyncWrite;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Standard output or standard error.
pub use std::os::fd::AsFd as Stream;

/// Restores the terminal when dropped.
pub struct Mode(Termios);

/// Tells when the window's size has changed.
pub struct Resizes(Signal);

/// Prepares the terminal for escape sequences, and returns whether it understands them.
pub fn enable_escapes() -> bool {
    std::env::var_os("TERM").is_some_and(|term| term != "dumb")
}

/// Whether the shell runs this process as a background job, which is stopped if it reads the terminal.
pub fn is_in_background() -> bool {
    termios::tcgetpgrp(io::stdin()).is_ok_and(|group| group != rustix::process::getpgrp())
}

/// Columns and lines; `None` if it is no terminal.
pub fn size(stream: impl Stream) -> Option<(usize, usize)> {
    termios::tcgetwinsize(stream).ok().map(|size| (size.ws_col.into(), size.ws_row.into()))
}

/// Standard output and standard error, for bytes that must pass unchanged.
pub fn outputs() -> io::Result<[Box<dyn AsyncWrite + Send + Unpin>; 2]> {
    // Not `io::stdout()` itself, which searches every write for line ends.
    let file = |descriptor| Box::new(tokio::fs::File::from(File::from(descriptor)));
    Ok([file(io::stdout().as_fd().try_clone_to_owned()?), file(io::stderr().as_fd().try_clone_to_owned()?)])
}

/// Reads standard input. Blocks; 0 means its end.
pub fn read(buffer: &mut [u8]) -> io::Result<usize> {
    io::stdin().read(buffer)
}

impl Mode {
    /// Passes every key on. `None` if standard input is no terminal.
    pub fn raw() -> Option<Mode> {
        Mode::enter(Termios::make_raw)
    }

    /// Does not show what is typed. `None` if standard input is no terminal.
    pub fn hidden() -> Option<Mode> {
        Mode::enter(|mode| {
            mode.local_modes.remove(LocalModes::ECHO);
            mode.local_modes.insert(LocalModes::ECHONL);
        })
    }

    fn enter(change: impl FnOnce(&mut Termios)) -> Option<Mode> {
        let before = termios::tcgetattr(io::stdin()).ok()?;
        let mut changed = before.clone();
        change(&mut changed);
        termios::tcsetattr(io::stdin(), OptionalActions::Now, &changed).ok().map(|()| Mode(before))
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

impl Resizes {
    pub fn watch() -> io::Result<Resizes> {
        signal(SignalKind::window_change()).map(Resizes)
    }

    pub async fn next(&mut self) {
        self.0.recv().await;
    }
}
