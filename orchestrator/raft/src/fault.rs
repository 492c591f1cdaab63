//! Latches the first disk error. After it nothing more is written, and the process is expected to exit.
//!
//! Never clears, never retries. Set by `log_store` and `state_machine`, awaited by `handle::lost`.

use std::sync::Arc;

use openraft::AnyError;
use tokio::sync::watch;

/// Shared by everything that touches the disk.
#[derive(Debug, Clone)]
pub(super) struct Fault(Arc<watch::Sender<Option<String>>>);

impl Fault {
    pub(super) fn none() -> Fault {
        Fault(Arc::new(watch::Sender::new(None)))
    }

    /// Records the error if it is the first, and converts it to openraft's error type.
    pub(super) fn report(&self, cause: impl ToString) -> AnyError {
        let cause = cause.to_string();
        self.0.send_if_modified(|first| {
            let is_first = first.is_none();
            if is_first {
                tracing::error!(%cause, "the Raft log is stopping");
                *first = Some(cause.clone());
            }
            is_first
        });
        AnyError::error(cause)
    }

    pub(super) fn cause(&self) -> Option<String> {
        self.0.borrow().clone()
    }

    /// Fails if a disk error has been recorded.
    pub(super) fn check(&self) -> Result<(), AnyError> {
        match self.cause() {
            Some(cause) => Err(AnyError::error(cause)),
            None => Ok(()),
        }
    }

    /// Waits for the first disk error.
    pub(super) async fn wait(&self) -> String {
        let mut seen = self.0.subscribe();
        // Cannot fail: the sending half is ours.
        let cause = seen.wait_for(Option::is_some).await.ok().and_then(|cause| cause.clone());
        cause.unwrap_or_default()
    }
}
