//! Renews the leases of a node's fenced tasks. A renewal goes through the log, so a deposed leader cannot grant one.

use proto::id::NodeId;
use proto::v1;

use crate::engine::{Command, Outcome, lineage};
use crate::raft::RaftHandle;

/// `None` if the renewal was not committed; the agent asks again in a second.
pub(super) async fn renew(raft: &RaftHandle, node: NodeId, asked: v1::RenewLeases) -> Option<v1::TaskLeases> {
    let mut states = raft.state();
    // A node without fenced tasks causes no log entries.
    if !lineage::renews(&states.borrow(), node) {
        return None;
    }
    let applied = raft.propose(None, Command::RenewLeases { node }).await.ok()?;
    let Outcome::Done { revision, .. } = applied.outcome else { return None };
    let state = states.wait_for(|state| state.revision() >= revision).await.ok()?.clone();
    let ends = lineage::leases(&state, node).into_iter().map(|(task, ms)| (task.0, asked.uptime_ms.saturating_add(ms)));
    Some(v1::TaskLeases { until_uptime_ms: ends.collect() })
}
