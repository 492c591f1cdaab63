//! Errors that name what was done, and to which path.

use std::io::{Error, ErrorKind, Result};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

pub trait Context<T> {
    /// Keeps the kind of the error.
    fn cannot(self, verb: &str, path: impl AsRef<Path>) -> Result<T>;
}

impl<T, E: Into<Error>> Context<T> for std::result::Result<T, E> {
    fn cannot(self, verb: &str, path: impl AsRef<Path>) -> Result<T> {
        // The path is quoted and escaped, because a container chose it.
        self.map_err(Into::into).map_err(|e| Error::new(e.kind(), format!("cannot {verb} {:?}: {e}", path.as_ref())))
    }
}

pub fn invalid(what: &str) -> Error {
    let text = format!(
        "the copy of the volume failed an integrity check. Try again, and report a bug if it keeps \
        failing (detail for the report: {what})"
    );
    Error::new(ErrorKind::InvalidData, text)
}

pub fn ensure(holds: bool, otherwise: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(invalid(otherwise)) }
}

pub fn poll(cancel: &AtomicBool) -> Result<()> {
    // Not `Interrupted`, which the standard library would retry.
    if cancel.load(Ordering::Relaxed) { Err(Error::other("the copy was cancelled")) } else { Ok(()) }
}

/// `None` if the path is gone, or one of its directories has become something else.
pub fn if_present<T>(result: std::result::Result<T, impl Into<Error>>) -> Result<Option<T>> {
    match result.map_err(Into::into) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some),
    }
}
