//! Notices a node whose directory was reverted although its assignments have not changed.
//!
//! An agent raises its *mark* every minute, and syncs it before a heartbeat names it, so no crash lowers it. The leader
//! keeps the marks in memory. State gets one when its session ends, and once an hour, for the leaders that follow. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::compat::versions::REVERTED_NODES;
use proto::id::NodeId;

use crate::engine::{Command, State};

/// For a node that is lost together with the leader.
pub(super) const RECORD_EVERY: Duration = Duration::from_secs(3_600);

#[derive(Debug, Default)]
pub(super) struct NodeMarks(BTreeMap<NodeId, u64>);

impl NodeMarks {
    pub(super) fn hear(&mut self, node: NodeId, mark: u64) {
        self.0.insert(node, mark);
    }

    /// Whether the mark in a hello is lower than an earlier one. 0 is that of an older agent, or of a damaged file.
    pub(super) fn has_fallen(&mut self, state: &State, node: NodeId, mark: u64) -> bool {
        self.0.retain(|node, _| state.node(*node).is_some());
        let highest = state.node(node).map(|known| known.mark).max(self.0.get(&node).copied());
        state.version() >= REVERTED_NODES && mark > 0 && Some(mark) < highest
    }

    /// The command that gives State the node's mark, if it has another. An agent that has lost its file starts anew.
    pub(super) fn record(&self, state: &State, node: NodeId) -> Option<Command> {
        let mark = *self.0.get(&node).filter(|_| state.version() >= REVERTED_NODES)?;
        (mark != state.node(node)?.mark).then_some(Command::NoteNodeMark { node, mark })
    }
}
