//! Keeps a second machine from acting as a node: finds out whether the first is alive, and records the verdict.

use std::sync::Arc;
use std::time::Duration;

use proto::id::NodeId;
use proto::limits::HEARTBEAT_MS;
use proto::machine::MachineClaim;
use proto::node::FEATURE_SERVER_HOST;
use proto::v1;
use tonic::Status;
use tonic::metadata::MetadataValue;

use super::Inner;
use crate::access::{self, Caller};
use crate::engine::State;
use crate::engine::claim::{Claim, Holder, decide, note};
use crate::engine::model::ClaimVerdict;
use crate::explain::clones;
use crate::leading::commit;

/// One heartbeat may have been on its way when its agent ended.
const HEARTBEATS_AWAITED: u64 = 2;
/// Less than an agent waits for its welcome.
const HEARTBEATS_WITHIN: Duration = Duration::from_millis(4 * HEARTBEAT_MS);

pub(super) fn said(claim: Option<v1::MachineClaim>) -> Result<Option<MachineClaim>, Status> {
    claim.map(MachineClaim::try_from).transpose().map_err(|e| Status::invalid_argument(format!("claim: {e}")))
}

/// Answers `Agents.ClaimNode`.
pub(super) async fn take(dispatcher: &Inner, caller: &Caller, request: v1::ClaimNodeRequest) -> Result<(), Status> {
    let node: NodeId = request.node.parse().map_err(|e| Status::invalid_argument(format!("node: {e}")))?;
    caller.speaks_for(node)?;
    let state = dispatcher.state.borrow().clone();
    if state.was_node_removed(node) {
        return Err(access::removed(&state, node));
    }
    admit(dispatcher, caller, &Claim { node, said: said(request.claim)?, address: request.address.parse().ok() }).await
}

/// Fails unless the claim's machine is now the node's.
pub(super) async fn admit(dispatcher: &Inner, caller: &Caller, claim: &Claim) -> Result<(), Status> {
    let judge = |holder| {
        let state = dispatcher.state.borrow().clone();
        let now = dispatcher.raft.now().unwrap_or(state.clock()).after_ms(crate::test_slack::hardware_sooner_ms());
        (decide(&state, claim, holder, now), state)
    };
    let (if_silent, state) = judge(Holder::Silent);
    let is_settled = claim.is_of_holder(&state) || if_silent == ClaimVerdict::Refuse;
    let holder = match !is_settled && holder_answers(dispatcher, claim.node).await {
        true => Holder::Answers,
        false if *caller == Caller::Local && is_of_only_server(&state, claim.node) => Holder::Moved,
        false => Holder::Silent,
    };
    let (verdict, state) = judge(holder);
    if let Some(command) = note(&state, claim, verdict, dispatcher.clock.wall()) {
        commit(&dispatcher.raft, command).await.map_err(|status| Status::unavailable(status.message()))?;
    }
    let (text, word) = match (verdict, state.node(claim.node)) {
        (ClaimVerdict::Refuse, Some(node)) => (clones::refusal(node, claim.address), proto::NODE_HELD_CLONE),
        (ClaimVerdict::Wait, Some(node)) => (clones::wait(node, claim.address), "wait"),
        _ => return Ok(()),
    };
    let mut status = Status::failed_precondition(text);
    status.metadata_mut().insert(proto::NODE_HELD, MetadataValue::from_static(word));
    Err(status)
}

/// Records the machine of an admitted session as soon as State has its node, and a version that can hold it.
pub(super) async fn record(dispatcher: Arc<Inner>, claim: Claim) {
    let mut states = dispatcher.state.clone();
    let can_hold =
        |state: &Arc<State>| state.version() >= proto::compat::versions::MACHINES && state.node(claim.node).is_some();
    let Ok(state) = states.wait_for(can_hold).await.map(|state| Arc::clone(&state)) else { return };
    let is_new = state.node(claim.node).is_some_and(|node| node.machine.is_none());
    if let Some(command) = note(&state, &claim, ClaimVerdict::Admit, dispatcher.clock.wall()).filter(|_| is_new) {
        // After a failure this server no longer leads, and the next session records it.
        let _ = commit(&dispatcher.raft, command).await;
    }
}

fn is_of_only_server(state: &State, node: NodeId) -> bool {
    state.servers().count() == 1 && state.node(node).is_some_and(|n| n.info.features.contains(FEATURE_SERVER_HOST))
}

async fn holder_answers(dispatcher: &Inner, node: NodeId) -> bool {
    let line = dispatcher.sessions.lock().all().find(|(id, _)| *id == node).map(|(_, line)| line.clone());
    let Some(line) = line else { return false };
    let mut heartbeats = line.heartbeats.subscribe();
    let awaited = *heartbeats.borrow() + HEARTBEATS_AWAITED;
    let heard = async { heartbeats.wait_for(|count| *count >= awaited).await.is_ok() };
    matches!(tokio::time::timeout(HEARTBEATS_WITHIN, line.fence.run_until_cancelled(heard)).await, Ok(Some(true)))
}
