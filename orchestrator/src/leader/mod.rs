//! The leader's control loop: on each State change, deadline or lease event, runs `reconcile` and proposes the plan.
//!
//! Owns the node leases. Changes State only through Raft.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::engine::{Command, FAILOVER, Outcome, Plan, State, lineage};
use crate::leading;
use crate::raft::{Applied, ProposeError, RaftHandle};
use crate::test_slack::slack_ms;
use term::{LeaderTerm, PAUSE_MS};

pub use term::LeaseEvent;

mod host_probe;
pub mod term;

/// Runs the control loop whenever this server is the leader, until stopped.
pub async fn run(raft: RaftHandle, mut events: mpsc::UnboundedReceiver<LeaseEvent>, stop: CancellationToken) {
    let mut leadership = raft.leadership();
    loop {
        let leads = leadership.borrow_and_update().leading().is_some();
        if leads {
            tracing::info!("leading");
            lead(&raft, &mut events, &mut leadership, &stop).await;
            tracing::info!("this server is no longer the leader");
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = leadership.changed() => if changed.is_err() { return },
            // Discard lease events while another server is the leader.
            event = events.recv() => if event.is_none() { return },
        }
    }
}

async fn lead(
    raft: &RaftHandle,
    events: &mut mpsc::UnboundedReceiver<LeaseEvent>,
    leadership: &mut watch::Receiver<crate::raft::Leadership>,
    stop: &CancellationToken,
) {
    let mut states = raft.state();
    let Some(began) = raft.now() else { return };
    let mut term = LeaderTerm::begin(&states.borrow().clone(), began).with_slack(slack_ms());
    let first = states.borrow().clone();
    let mut probes = host_probe::start(&first, raft);
    if first.version() >= FAILOVER && first.servers().nth(1).is_some() {
        // Only an event: nothing depends on it.
        let _ = raft.propose(None, Command::NoteLeader { id: raft.id() }).await;
    }
    drop(first);
    loop {
        let state = states.borrow_and_update().clone();
        let Some(now) = raft.now() else { return };
        if let Some(command) = term::raised(&state, raft.id()) {
            if !raise_version(raft, command).await {
                return;
            }
            continue;
        }
        let Some(own) = leadership.borrow().leading().copied() else { return };
        if let Some(command) = lineage::begin(&state, own.id, own.is_cold).or_else(|| term.pending_step(&state, now)) {
            if let Err(error) = leading::commit(raft, command).await {
                tracing::warn!(
                    error = error.message(),
                    "cannot save the leader's progress in the cluster state; retrying"
                );
                if stop.run_until_cancelled(tokio::time::sleep(Duration::from_millis(PAUSE_MS))).await.is_none() {
                    return;
                }
            }
            continue;
        }
        let round = term.round(&state, now);
        for unplaced in &round.plan.unplaced {
            tracing::debug!(service = %unplaced.service, slot = unplaced.slot.0, why = %unplaced.why, "cannot schedule a task on any node");
        }
        if !round.plan.is_empty() {
            match propose(raft, round.plan).await {
                PlanOutcome::Made => {}
                PlanOutcome::Pause => tokio::time::sleep(Duration::from_millis(PAUSE_MS)).await,
                PlanOutcome::Lost => return,
            }
            let Some(after) = raft.now() else { return };
            term.proposed(std::iter::from_fn(|| events.try_recv().ok()), after);
            continue;
        }
        if !wait(raft, round.sleep_ms, &state, &mut states, events, &mut probes, &mut term, leadership, stop).await {
            return;
        }
    }
}

/// Waits until the next reconcile round is due. Returns false on shutdown or loss of leadership.
#[allow(clippy::too_many_arguments, reason = "the leader's loop owns all of them; a struct would only rename them")]
async fn wait(
    raft: &RaftHandle,
    wake_ms: u64,
    state: &State,
    states: &mut watch::Receiver<Arc<State>>,
    events: &mut mpsc::UnboundedReceiver<LeaseEvent>,
    probes: &mut host_probe::HostProbes,
    term: &mut LeaderTerm,
    leadership: &mut watch::Receiver<crate::raft::Leadership>,
    stop: &CancellationToken,
) -> bool {
    let deadline = tokio::time::sleep(Duration::from_millis(wake_ms));
    tokio::pin!(deadline);
    loop {
        tokio::select! {
            () = stop.cancelled() => return false,
            changed = leadership.changed() => {
                let leads = changed.is_ok() && leadership.borrow_and_update().leading().is_some();
                if !leads { return false }
            }
            changed = states.changed() => return changed.is_ok(),
            () = &mut deadline => return true,
            Some(Ok(gone)) = probes.join_next() => if let Some((node, now)) = gone.zip(raft.now()) {
                term.take(LeaseEvent::HostGone(node), now);
                return true;
            },
            event = events.recv() => {
                let Some(event) = event else { return false };
                let Some(now) = raft.now() else { return false };
                term.take(event, now);
                if event.wakes(state) { return true }
            }
        }
    }
}

/// Proposes raising the State version. Returns false if this server is no longer the leader.
async fn raise_version(raft: &RaftHandle, command: Command) -> bool {
    match raft.propose(None, command).await {
        Ok(_) => tracing::info!("upgraded the format version of the cluster state"),
        Err(ProposeError::NotLeader { .. } | ProposeError::Stopped) => return false,
        Err(error) => {
            tracing::warn!(%error, "cannot upgrade the format version of the cluster state; retrying");
            tokio::time::sleep(Duration::from_millis(PAUSE_MS)).await;
        }
    }
    true
}

enum PlanOutcome {
    Made,
    Pause,
    Lost,
}

async fn propose(raft: &RaftHandle, plan: Plan) -> PlanOutcome {
    for planned in &plan.changes {
        tracing::info!(change = planned.change.to_string(), reason = planned.reason.to_string(), "decided");
    }
    match raft.propose(None, Command::ApplyPlan { plan }).await {
        Ok(Applied { outcome: Outcome::Plan { accepted, rejected, .. }, .. }) => {
            for (_, why) in &rejected {
                tracing::debug!(why, "skipped an outdated scheduling decision; Wherry decides again automatically");
            }
            if accepted > 0 { PlanOutcome::Made } else { PlanOutcome::Pause }
        }
        Ok(Applied { outcome, .. }) => {
            tracing::error!(?outcome, "internal error while saving the scheduling decisions; retrying");
            PlanOutcome::Pause
        }
        Err(ProposeError::NotLeader { .. } | ProposeError::Stopped) => PlanOutcome::Lost,
        Err(error) => {
            tracing::warn!(
                %error,
                "cannot save the scheduling decisions in the cluster state, so changes to tasks are delayed; retrying"
            );
            PlanOutcome::Pause
        }
    }
}
