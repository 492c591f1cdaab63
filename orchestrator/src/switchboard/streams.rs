//! Two-way streams to a node. The session carries only a number; the agent calls back on a connection of its own, so
//! that bulk data never delays heartbeats.

use proto::id::NodeId;
use proto::streams::{Action, Input, Output};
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
/// A project's share of each of these limits.
const SHARE_PERCENT: usize = 50;
/// The rest is for the server's own streams, and for projects that have few.
const CONTESTED_PERCENT: usize = 75;
const FEW: usize = 8;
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
    #[error(
        "cannot accept more streams (such as exec sessions or forwarded connections) for this project, which has \
         used up its share with {0}; close some, and try again"
    )]
    OverShare(usize),
}

#[derive(Debug, Default)]
pub(super) struct StreamTable {
    capable: BTreeSet<NodeId>,
    open: BTreeMap<u64, OpenStream>,
}

#[derive(Debug)]
struct OpenStream {
    node: NodeId,
    /// `None` if the server has opened it for its own work.
    project: Option<String>,
    /// It is there until the agent has called back.
    waiting: Option<oneshot::Sender<AgentEnd>>,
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
            StreamError::TooMany | StreamError::OverShare(_) => Status::resource_exhausted(message),
        }
    }
}

impl StreamTable {
    /// Streams that are established outlive the session.
    pub(super) fn unplug(&mut self, node: NodeId) {
        self.capable.remove(&node);
        self.open.retain(|_, open| open.node != node || open.waiting.is_none());
    }

    fn add(
        &mut self,
        stream: u64,
        node: NodeId,
        project: Option<&str>,
    ) -> Result<oneshot::Receiver<AgentEnd>, StreamError> {
        if !self.capable.contains(&node) {
            return Err(StreamError::TooOld);
        }
        for (max, on) in [(PER_NODE_MAX, Some(node)), (STREAMS_MAX, None)] {
            let counted = || self.open.values().filter(|open| on.is_none_or(|node| open.node == node));
            let all = counted().count();
            let own = counted().filter(|open| project.is_some() && open.project.as_deref() == project).count();
            if all >= max {
                return Err(StreamError::TooMany);
            } else if own >= max * SHARE_PERCENT / 100 || own >= FEW && all >= max * CONTESTED_PERCENT / 100 {
                return Err(StreamError::OverShare(own));
            }
        }
        let (sender, receiver) = oneshot::channel();
        self.open.insert(stream, OpenStream { node, project: project.map(str::to_owned), waiting: Some(sender) });
        Ok(receiver)
    }

    fn claim(&mut self, stream: u64, from: Option<NodeId>) -> Option<oneshot::Sender<AgentEnd>> {
        self.open.get_mut(&stream).filter(|open| from.is_none_or(|from| from == open.node))?.waiting.take()
    }
}

/// The project whose client decides how long the stream lasts.
fn project_of(open: &v1::StreamOpen) -> Option<&str> {
    match open.action.as_ref()? {
        Action::CopyVolume(copy) => Some(&copy.project),
        Action::TakeOver(step) => Some(&step.project),
        Action::Build(build) => Some(&build.project),
        Action::GetImages(images) => Some(&images.project),
        Action::SearchLogs(search) => Some(&search.targets.first()?.target.as_ref()?.project),
        // Only uploads have a refusal. A copy between nodes, for which a task may wait, is the server's own work.
        Action::PutArtifact(put) if put.room.as_ref().is_some_and(|room| !room.refusal.is_empty()) => {
            Some(&put.project)
        }
        _ => open.service.as_ref().map(|service| service.project.as_str()),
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
        let called_back = self.tables().node_streams.add(stream, node, project_of(&open))?;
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
        let Some(OpenStream { node, .. }) = tables.node_streams.open.remove(&self.stream) else { return };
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
        assert_eq!(table.add(0, NodeId(3), None).err(), Some(StreamError::TooOld));
        (0..PER_NODE_MAX as u64).for_each(|stream| assert!(table.add(stream, one, None).is_ok()));
        assert_eq!(table.add(1000, one, None).err(), Some(StreamError::TooMany));
        assert!(table.add(1000, other, None).is_ok());
        assert_eq!([other, one, one].map(|from| table.claim(0, Some(from)).is_some()), [false, true, false]);
        table.unplug(one);
        assert_eq!(table.open.keys().collect::<Vec<_>>(), [&0, &1000]);
    }

    #[test]
    fn a_project_has_a_share_of_a_node_and_of_the_cluster() {
        let mut table = StreamTable { capable: (1..=8).map(NodeId).collect(), ..StreamTable::default() };
        let mut numbers = 0..;
        let mut fill = |table: &mut StreamTable, node, project| {
            numbers.by_ref().take_while(|stream| table.add(*stream, NodeId(node), project).is_ok()).count()
        };
        let taken = [Some("a"), Some("b"), Some("c"), None].map(|project| fill(&mut table, 1, project));
        assert_eq!(taken, [128, 64, FEW, 64 - FEW]);
        assert_eq!([2, 3, 4, 5].map(|node| fill(&mut table, node, Some("a"))), [128, 128, 128, 0]);
        assert_eq!(table.add(9999, NodeId(5), Some("a")).err(), Some(StreamError::OverShare(512)));
        assert_eq!(
            [(5, Some("b")), (6, Some("b")), (6, Some("d"))].map(|(n, p)| fill(&mut table, n, p)),
            [128, 0, FEW]
        );
        table.open.retain(|_, open| open.project.as_deref() != Some("a"));
        assert_eq!(fill(&mut table, 1, Some("a")), 64);
    }

    #[test]
    fn a_stream_into_a_task_counts_for_its_project() {
        let service = Some(v1::ServiceKey { project: "shop".to_owned(), ..Default::default() });
        let open = v1::StreamOpen { service, action: Some(Action::Exec(Default::default())), ..Default::default() };
        assert_eq!(project_of(&open), Some("shop"));
    }
}
