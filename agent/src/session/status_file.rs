//! Keeps a file that says whether the agent has a session. It is how `cluster join` and `cluster upgrade` know on a host
//! without a server that the agent works.

use std::path::PathBuf;

use proto::node::SESSION_FILE;
use tokio::sync::watch;

/// Writes each new status. Never returns.
pub async fn keep(data_dir: PathBuf, mut status: watch::Receiver<String>) {
    loop {
        let text = status.borrow_and_update().clone();
        // A full disk is a condition of the node already.
        let _ = tokio::fs::write(data_dir.join(SESSION_FILE), text).await;
        if status.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}
