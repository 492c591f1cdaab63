//! Two-way streams to a node. The session carries only a number; the agent calls back on a connection of its own, so
//! that bulk data never delays heartbeats.

use proto::id::NodeId;
use proto::streams::{Input, Output};
use proto::v1;
use proto::v1::server_message::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, Streaming};

use super::Switchboard;

/// Each stream is a connection; a listener takes 512 from one address.
const PER_NODE_MAX: usize = 256;
const STREAMS_MAX: usize = 1024;
const CALL_BACK_WITHIN: Duration = Duration::from_secs(15);

type AgentEnd = (mpsc::Sender<v1::StreamInput>, Streaming<v1::StreamOutput>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum StreamError {
    #[error("is not responding; try again when `ctl get nodes` shows the node as ready")]
    Silent,
    #[error("has an agent that is too old for this operation; upgrade the agent with `ctl cluster upgrade`")]
    TooOld,
    #[error(
        "cannot accept more streams (such as exec sessions or volume copies): the limit is {PER_NODE_MAX} per \
         node and {STREAMS_MAX} in total; try again when some have ended"
    )]
    TooMany,
}

#[derive(Debug, Default)]
pub(super) struct StreamTable {
    capable: BTreeSet<NodeId>,
    /// The sender is there until the agent has called back.
    open: BTreeMap<u64, (NodeId, Option<oneshot::Sender<AgentEnd>>)>,
}

/// The server's end of a stream. Dropping it ends the agent's work.
#[derive(Debug)]
pub struct NodeStream {
    pub input: mpsc::Sender<v1::StreamInput>,
    pub output: Streaming<v1::StreamOutput>,
    _entry: StreamEntry,
}

#[derive(Debug)]
struct StreamEntry {
    board: Switchboard,
    stream: u64,
}

impl StreamError {
    pub fn status(self, node_name: &str) -> Status {
        let message = format!("node {node_name} {self}");
        match self {
            StreamError::Silent => Status::aborted(message),
            StreamError::TooOld => Status::failed_precondition(message),
            StreamError::TooMany => Status::resource_exhausted(message),
        }
    }
}

impl StreamTable {
    /// Streams that are established outlive the session.
    pub(super) fn unplug(&mut self, node: NodeId) {
        self.capable.remove(&node);
        self.open.retain(|_, (of, waiting)| *of != node || waiting.is_none());
    }

    fn add(&mut self, stream: u64, node: NodeId) -> Result<oneshot::Receiver<AgentEnd>, StreamError> {
        if !self.capable.contains(&node) {
            return Err(StreamError::TooOld);
        }
        if self.open.len() >= STREAMS_MAX || self.open.values().filter(|(of, _)| *of == node).count() >= PER_NODE_MAX {
            return Err(StreamError::TooMany);
        }
        let (sender, receiver) = oneshot::channel();
        self.open.insert(stream, (node, Some(sender)));
        Ok(receiver)
    }

    fn claim(&mut self, stream: u64, from: Option<NodeId>) -> Option<oneshot::Sender<AgentEnd>> {
        self.open.get_mut(&stream).filter(|(node, _)| from.is_none_or(|from| from == *node))?.1.take()
    }
}

impl Switchboard {
    pub fn knows_streams(&self, node: NodeId) {
        self.tables().node_streams.capable.insert(node);
    }

    /// Returns once the agent has called back and has been sent `open`.
    pub async fn open_stream(&self, node: NodeId, open: v1::StreamOpen) -> Result<NodeStream, StreamError> {
        let stream = self.inner.next.fetch_add(1, Ordering::Relaxed) + 1;
        let session = self.tables().sessions.get(&node).ok_or(StreamError::Silent)?.1.clone();
        let called_back = self.tables().node_streams.add(stream, node)?;
        let entry = StreamEntry { board: self.clone(), stream };
        let opening = async {
            let message = Some(Message::OpenStream(v1::OpenStream { stream }));
            session.send(v1::ServerMessage { message }).await.ok()?;
            let (input, output) = called_back.await.ok()?;
            input.send(Input::Open(open).into()).await.ok()?;
            Some(NodeStream { input, output, _entry: entry })
        };
        tokio::time::timeout(CALL_BACK_WITHIN, opening).await.ok().flatten().ok_or(StreamError::Silent)
    }

    /// Hands an agent's call to whoever opened the stream; `None` if nobody waits for it from this node.
    pub async fn accept_stream(
        &self,
        from: Option<NodeId>,
        mut output: Streaming<v1::StreamOutput>,
    ) -> Option<mpsc::Receiver<v1::StreamInput>> {
        let Output::Stream(stream) = output.message().await.ok()??.output? else { return None };
        let (sender, input) = mpsc::channel(2);
        let opener = self.tables().node_streams.claim(stream, from)?;
        opener.send((sender, output)).ok().map(|()| input)
    }
}

impl Drop for StreamEntry {
    fn drop(&mut self) {
        let mut tables = self.board.tables();
        let Some((node, _)) = tables.node_streams.open.remove(&self.stream) else { return };
        let Some((_, session)) = tables.sessions.get(&node).cloned() else { return };
        drop(tables);
        let message = Some(Message::CloseStream(v1::CloseStream { stream: self.stream }));
        tokio::spawn(async move { session.send(v1::ServerMessage { message }).await.is_ok() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_bounded_and_answered_once_by_their_own_node() {
        let (one, other) = (NodeId(1), NodeId(2));
        let mut table = StreamTable { capable: [one, other].into(), ..StreamTable::default() };
        assert_eq!(table.add(0, NodeId(3)).err(), Some(StreamError::TooOld));
        (0..PER_NODE_MAX as u64).for_each(|stream| assert!(table.add(stream, one).is_ok()));
        assert_eq!(table.add(1000, one).err(), Some(StreamError::TooMany));
        assert!(table.add(1000, other).is_ok());
        assert_eq!([other, one, one].map(|from| table.claim(0, Some(from)).is_some()), [false, true, false]);
        table.unplug(one);
        assert_eq!(table.open.keys().collect::<Vec<_>>(), [&0, &1000]);
    }
}
