//! Checks a session's heartbeats for proof that the servers went back, and holds its assignments back until then.
//!
//! `engine::lineage` decides.

use std::sync::Arc;

use proto::id::NodeId;
use proto::revision::Revision;
use proto::v1;
use tokio::sync::watch;

use crate::engine::{State, lineage};
use crate::leading::commit;
use crate::raft::RaftHandle;

#[derive(Debug)]
pub(super) struct LineageCheck {
    node: NodeId,
    /// The revisions of another epoch, or of an agent without assignments, prove nothing.
    is_of_epoch: bool,
    has_passed: watch::Sender<bool>,
}

impl LineageCheck {
    pub(super) fn new(state: &State, node: NodeId, hello: Option<&v1::Hello>) -> LineageCheck {
        let is_of_epoch = hello.is_some_and(|hello| hello.epoch == state.epoch().0);
        // Without a gap, a later revision is a higher one, and the agent itself refuses older assignments.
        let has_passed = watch::Sender::new(!is_of_epoch || state.lineage().gaps.is_empty());
        LineageCheck { node, is_of_epoch, has_passed }
    }

    pub(super) fn has_passed(&self) -> bool {
        *self.has_passed.borrow()
    }

    /// An error ends the session. A witness is asked for its report when it connects again.
    pub(super) async fn take(
        &self,
        raft: &RaftHandle,
        states: &watch::Receiver<Arc<State>>,
        beat: &v1::Heartbeat,
    ) -> Result<(), &'static str> {
        let seen = [beat.assignment_revision, beat.endpoint_revision, beat.seen_revision].map(Revision);
        let command = lineage::report(&states.borrow(), self.node, if self.is_of_epoch { &seen } else { &[] });
        if let Some(command) = command {
            commit(raft, command).await.map_err(|_| "cannot save the node's revision in the cluster state")?;
        }
        if states.borrow().recovery().is_some_and(|recovery| recovery.awaits_witness(self.node)) {
            return Err("the node has seen a later state than the servers have; see `ctl cluster adopt`");
        }
        self.has_passed.send_if_modified(|has_passed| !std::mem::replace(has_passed, true));
        Ok(())
    }

    /// Waits until the node may be told what to run. False if the server stops.
    pub(super) async fn may_instruct(&self, mut states: watch::Receiver<Arc<State>>) -> bool {
        let has_passed = self.has_passed.subscribe().wait_for(|has_passed| *has_passed).await.is_ok();
        has_passed && states.wait_for(|state| lineage::may_instruct(state, self.node)).await.is_ok()
    }
}
