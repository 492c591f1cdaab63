//! For background work that only the leader does.

use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::engine::{Command, Outcome, lineage};
use crate::raft::RaftHandle;

const BEGIN_AGAIN_AFTER: Duration = Duration::from_millis(50);

/// Starts `work` in each term that this server leads, and drops it when the term ends.
pub async fn in_each_term<F: Future<Output = ()>>(raft: &RaftHandle, stop: CancellationToken, work: impl Fn() -> F) {
    let mut leadership = raft.leadership();
    loop {
        let leads = leadership.borrow_and_update().leading().is_some();
        tokio::select! {
            () = stop.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() { return },
            () = Box::pin(async { until_begun(raft).await; work().await }), if leads => return,
        }
    }
}

/// Records this server's leadership in State, unless that has it. Before that, State may have gone back unnoticed.
pub async fn begin(raft: &RaftHandle) -> Result<(), Status> {
    let term = raft.leadership().borrow().leading().copied();
    let command = term.and_then(|term| lineage::begin(&raft.state().borrow(), term.id, term.is_cold));
    match command {
        Some(command) => commit(raft, command).await,
        None => Ok(()),
    }
}

async fn until_begun(raft: &RaftHandle) {
    while begin(raft).await.is_err() {
        tokio::time::sleep(BEGIN_AGAIN_AFTER).await;
    }
}

/// Proposes a command of the leader's own. State shows it when this returns.
pub async fn commit(raft: &RaftHandle, command: Command) -> Result<(), Status> {
    let applied = Box::pin(raft.propose(None, command)).await.map_err(|error| Status::aborted(error.to_string()))?;
    match applied.outcome {
        Outcome::Rejected(rejection) => Err(Status::failed_precondition(rejection.to_string())),
        Outcome::Done { revision, .. } => {
            let shown = raft.state().wait_for(|state| state.revision() >= revision).await.map(drop);
            shown.map_err(|_| Status::aborted("the server is shutting down"))
        }
        _ => Ok(()),
    }
}

/// Unlike `commit`, does not wait until State shows the command, and fails with UNAVAILABLE if Raft does not take it.
pub async fn propose(raft: &RaftHandle, command: Command) -> Result<(), Status> {
    match raft.propose(None, command).await.map_err(|e| Status::unavailable(e.to_string()))?.outcome {
        Outcome::Rejected(why) => Err(Status::failed_precondition(why.to_string())),
        _ => Ok(()),
    }
}
