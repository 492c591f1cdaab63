//! Online rotation of the sealing key, which encrypts secrets in the Raft log. Each server runs two tasks for it.
//!
//! # Flow
//! An admin's request (`api`) is committed to the log. On every server, `hold` stores the new key, which
//! `servers/announce` then reports, and finally deletes the old one. On the leader, `lead` proposes the steps that
//! `rules` chooses.
//!
//! # Guarantees
//! Keys never enter the log. A key is on every server's disk before it encrypts anything, and a server deletes it only
//! after saving a snapshot that no longer needs it. So after any crash, the key file can decrypt all of State.
//!
//! # Caveats
//! An unreachable server blocks a rotation until it returns or is removed.

mod keys;
pub mod rules;
mod steps;

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::pki::sealer::Sealer;
use crate::raft::{Peers, RaftHandle};
use keys::Keys;

/// Retry delay after a failure.
const AGAIN: Duration = Duration::from_millis(200);

/// The error currently blocking a rotation on the leader; empty if there is none.
pub type Trouble = watch::Receiver<String>;

/// Creates the channel through which `lead` reports a blocked rotation to the API.
pub fn trouble() -> (watch::Sender<String>, Trouble) {
    watch::channel(String::new())
}

/// Keeps the key file in step with State, until stopped.
pub async fn hold(raft: RaftHandle, sealer: Arc<Sealer>, peers: Arc<Peers>, stop: CancellationToken) {
    let mut states = raft.state();
    let mut keys = Keys::new(raft, sealer, peers);
    let mut last_problem = String::new();
    loop {
        let state = states.borrow_and_update().clone();
        let settled = keys.settle(&state).await;
        if let Err(problem) = &settled
            && *problem != last_problem
        {
            tracing::warn!(problem, "cannot update this server's sealing keys, which encrypt secrets; retrying");
            last_problem.clone_from(problem);
        }
        let is_settled = matches!(settled, Ok(true));
        if is_settled {
            last_problem.clear();
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(AGAIN), if !is_settled => {}
            changed = states.changed(), if is_settled => if changed.is_err() { return },
        }
    }
}

/// Drives a rotation forward whenever this server is the leader, until stopped.
pub async fn lead(raft: RaftHandle, sealer: Arc<Sealer>, stuck: watch::Sender<String>, stop: CancellationToken) {
    let mut states = raft.state();
    let mut leadership = raft.leadership();
    loop {
        let state = states.borrow_and_update().clone();
        let leads = leadership.borrow_and_update().leading().is_some();
        let has = |id: &str| sealer.holds(id) || sealer.drawn(id).is_some();
        let next = rules::next(&state, has).filter(|_| leads);
        let problem = match next {
            // On success State already includes the step, so look for the next one at once.
            Some(step) => match steps::take(&raft, &sealer, &state, step).await {
                Ok(()) => {
                    stuck.send_replace(String::new());
                    continue;
                }
                Err(problem) => Some(problem),
            },
            None => {
                stuck.send_if_modified(|last_problem| !std::mem::take(last_problem).is_empty());
                None
            }
        };
        if let Some(problem) = &problem {
            let is_new =
                stuck.send_if_modified(|last_problem| std::mem::replace(last_problem, problem.clone()) != *problem);
            if is_new {
                tracing::warn!(
                    problem,
                    "a step in replacing the sealing key, which encrypts secrets, failed. Wherry retries \
                     automatically until the replacement has ended"
                );
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(AGAIN), if problem.is_some() => {}
            changed = states.changed(), if problem.is_none() => if changed.is_err() { return },
            changed = leadership.changed() => if changed.is_err() { return },
        }
    }
}
