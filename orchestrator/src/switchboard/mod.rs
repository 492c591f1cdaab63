//! Routes streams, logs and image queries between the operator API and agent sessions, without depending on either.
//!
//! `dispatcher` registers sessions and delivers chunks; `api` opens streams. A slow reader applies backpressure.

pub mod call;
mod log_limits;
pub mod streams;

use proto::id::{NodeId, ProjectName, SessionId};
use proto::sync::Mutex;
use proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// Messages that may wait for a slow operator.
const CHUNKS_WAITING: usize = 4;

/// Timeout for a node's answer to an image query, which may include a registry lookup.
const IMAGES_WITHIN: Duration = Duration::from_secs(5);

/// One message of a log stream from an agent.
#[derive(Debug, Clone, PartialEq)]
pub enum Pushed {
    /// The agent opened the log at this time on its own clock; 0 if not reported.
    Opened {
        at_unix_ms: u64,
    },
    Chunk(v1::LogChunk),
    /// The stream ended with this error.
    Problem(String),
    /// The end of the log was reached.
    Complete,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    #[error("node {0} is not connected to this server; try again when `ctl get nodes` shows the node as ready")]
    NoSession(NodeId),
    #[error("too many log streams are open; read the logs of fewer services at once, or close other readers")]
    TooMany,
}

/// Sessions by node and open streams by number.
#[derive(Debug, Default, Clone)]
pub struct Switchboard {
    inner: Arc<Inner>,
}

/// The receiving end of one log stream from an agent.
#[derive(Debug)]
pub struct Feed {
    chunks: mpsc::Receiver<Pushed>,
    _reading: oneshot::Sender<()>,
}

impl Feed {
    /// The next piece; `None`: the connection broke, unless `Complete` or a problem came before.
    pub async fn next(&mut self) -> Option<Pushed> {
        self.chunks.recv().await
    }
}

#[derive(Debug, Default)]
struct Inner {
    next: AtomicU64,
    tables: Mutex<Tables>,
    caught_up: watch::Sender<BTreeSet<NodeId>>,
}

#[derive(Debug, Default)]
struct Tables {
    sessions: BTreeMap<NodeId, (SessionId, mpsc::Sender<v1::ServerMessage>)>,
    streams: BTreeMap<u64, (NodeId, mpsc::Sender<Pushed>)>,
    /// These also count after their agent has answered.
    open_logs: log_limits::OpenLogs,
    /// Nodes whose agents support image queries.
    know_images: BTreeSet<NodeId>,
    node_streams: streams::StreamTable,
    questions: BTreeMap<u64, (NodeId, oneshot::Sender<Vec<v1::ImageAnswer>>)>,
}

// === impl Switchboard ===

impl Switchboard {
    fn tables(&self) -> std::sync::MutexGuard<'_, Tables> {
        self.inner.tables.lock()
    }

    /// Registers a node's session, unless a later one has been faster.
    pub fn plug(&self, node: NodeId, session: SessionId, sender: mpsc::Sender<v1::ServerMessage>) {
        let mut tables = self.tables();
        if tables.sessions.get(&node).is_some_and(|(s, _)| *s > session) {
            return;
        }
        tables.sessions.insert(node, (session, sender));
        self.inner.caught_up.send_if_modified(|nodes| nodes.remove(&node));
    }

    /// Records that State has all the statuses that the node had when this session began.
    pub fn note_caught_up(&self, node: NodeId, session: SessionId) {
        let tables = self.tables();
        if tables.sessions.get(&node).is_some_and(|(s, _)| *s == session) {
            self.inner.caught_up.send_if_modified(|nodes| nodes.insert(node));
        }
    }

    /// The nodes whose tasks are as State says. A reader must take this before State, which may be older otherwise.
    pub fn caught_up(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.inner.caught_up.subscribe()
    }

    pub fn has_session(&self, node: NodeId) -> bool {
        self.tables().sessions.contains_key(&node)
    }

    /// Unregisters a session and drops its pending requests. Does nothing if a newer session has replaced it.
    pub fn unplug(&self, node: NodeId, session: SessionId) {
        let mut tables = self.tables();
        if tables.sessions.get(&node).is_some_and(|(s, _)| *s == session) {
            tables.sessions.remove(&node);
            self.inner.caught_up.send_if_modified(|nodes| nodes.remove(&node));
            tables.know_images.remove(&node);
            tables.node_streams.unplug(node);
            tables.questions.retain(|_, (asked, _)| *asked != node);
            tables.streams.retain(|_, (asked, _)| *asked != node);
        }
    }

    /// Records that the node's agent supports image queries.
    pub fn knows_images(&self, node: NodeId) {
        self.tables().know_images.insert(node);
    }

    /// Queries a node about images; `None` if it is disconnected, lacks support, or times out.
    pub async fn ask_images(&self, node: NodeId, images: Vec<v1::ImageQuestion>) -> Option<Vec<v1::ImageAnswer>> {
        let question = self.inner.next.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, answer) = oneshot::channel();
        let session = {
            let mut tables = self.tables();
            let session = tables.sessions.get(&node).filter(|_| tables.know_images.contains(&node))?.1.clone();
            tables.questions.insert(question, (node, sender));
            session
        };
        let ask = v1::server_message::Message::AskImages(v1::AskImages { question, images });
        let asked = async {
            session.send(v1::ServerMessage { message: Some(ask) }).await.ok()?;
            answer.await.ok()
        };
        let answered = tokio::time::timeout(IMAGES_WITHIN, asked).await.ok().flatten();
        self.tables().questions.remove(&question);
        answered
    }

    pub fn answer_images(&self, from: NodeId, answers: v1::ImageAnswers) {
        let mut tables = self.tables();
        if tables.questions.get(&answers.question).is_some_and(|(asked, _)| *asked == from)
            && let Some((_, asker)) = tables.questions.remove(&answers.question)
        {
            // The requester may have timed out.
            let _ = asker.send(answers.images);
        }
    }

    /// Asks a node's agent to stream a task's log. Dropping the feed stops the stream.
    pub async fn open_log(
        &self,
        node: NodeId,
        project: &ProjectName,
        task: u64,
        query: v1::LogQuery,
    ) -> Result<Feed, OpenError> {
        let stream = self.inner.next.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, receiver) = mpsc::channel(CHUNKS_WAITING);
        let session = self.tables().sessions.get(&node).map(|(_, s)| s.clone()).ok_or(OpenError::NoSession(node))?;
        if !self.tables().open_logs.add(stream, node, project) {
            return Err(OpenError::TooMany);
        }
        self.tables().streams.insert(stream, (node, sender));
        let (board, closing) = (self.clone(), session.clone());
        let (reading, reader_gone) = oneshot::channel();
        // Before the first wait, because the caller may be cancelled there.
        tokio::spawn(async move {
            // Uses a oneshot because holding a clone of the chunk sender would keep the feed from ever ending.
            let _: Result<(), _> = reader_gone.await;
            board.tables().streams.remove(&stream);
            board.tables().open_logs.remove(stream);
            let close =
                v1::ServerMessage { message: Some(v1::server_message::Message::CloseLog(v1::CloseLog { stream })) };
            // Sending fails only if the session has already ended.
            let _ = closing.send(close).await;
        });
        let open = v1::OpenLog { stream, task, query: Some(query) };
        let message = v1::ServerMessage { message: Some(v1::server_message::Message::OpenLog(open)) };
        session.send(message).await.map_err(|_| OpenError::NoSession(node))?;
        Ok(Feed { chunks: receiver, _reading: reading })
    }

    /// Takes the sending half of an open stream, once; `None` if its reader is gone or it belongs to another node.
    /// `from` is the calling agent's node, or `None` for a local caller, which may answer any stream.
    pub fn answer(&self, stream: u64, from: Option<NodeId>) -> Option<mpsc::Sender<Pushed>> {
        let mut tables = self.tables();
        let asked = tables.streams.get(&stream).map(|(node, _)| *node)?;
        if from.is_some_and(|from| from != asked) {
            return None;
        }
        tables.streams.remove(&stream).map(|(_, sender)| sender)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::server_message::Message;

    const NODE: NodeId = NodeId(1);

    async fn opened() -> (Switchboard, mpsc::Receiver<v1::ServerMessage>, u64, Feed) {
        let board = Switchboard::default();
        let (sender, mut agent) = mpsc::channel(4);
        board.plug(NODE, SessionId(1), sender);
        let feed = board
            .open_log(NODE, &"shop".parse().unwrap(), 7, v1::LogQuery::default())
            .await
            .expect("there is a session");
        let asked = agent.recv().await.and_then(|m| m.message);
        let Some(Message::OpenLog(open)) = asked else { panic!("{asked:?}") };
        (board, agent, open.stream, feed)
    }

    #[tokio::test]
    async fn a_feed_ends_when_the_agent_has_pushed_all() {
        let (board, _agent, stream, mut feed) = opened().await;
        let pusher = board.answer(stream, Some(NODE)).expect("it was asked");
        pusher.send(Pushed::Chunk(v1::LogChunk::default())).await.expect("somebody reads");
        drop(pusher);
        assert!(matches!(feed.next().await, Some(Pushed::Chunk(_))));
        assert!(feed.next().await.is_none());
    }

    #[tokio::test]
    async fn an_agent_is_told_that_nobody_reads_any_more() {
        let (board, mut agent, stream, feed) = opened().await;
        drop(feed);
        let message = agent.recv().await.and_then(|m| m.message);
        assert!(matches!(&message, Some(Message::CloseLog(close)) if close.stream == stream), "{message:?}");
        assert!(board.answer(stream, Some(NODE)).is_none());
    }

    #[tokio::test]
    async fn a_closed_stream_makes_room_for_another() {
        let (board, mut agent, _, feed) = opened().await;
        let (project, mut feeds) = ("shop".parse().unwrap(), vec![feed]);
        while let Ok(feed) = board.open_log(NODE, &project, 7, v1::LogQuery::default()).await {
            feeds.push(feed);
            agent.recv().await;
            assert!(feeds.len() < 512, "nothing limits them");
        }
        feeds.pop();
        assert!(matches!(agent.recv().await.and_then(|m| m.message), Some(Message::CloseLog(_))));
        assert!(board.open_log(NODE, &project, 7, v1::LogQuery::default()).await.is_ok());
    }

    #[tokio::test]
    async fn who_knows_images_is_asked_and_heard() {
        let board = Switchboard::default();
        let (sender, mut agent) = mpsc::channel(4);
        board.plug(NODE, SessionId(1), sender);
        assert_eq!(board.ask_images(NODE, Vec::new()).await, None, "an agent of before is not asked");
        board.knows_images(NODE);
        let said = vec![v1::ImageAnswer { id: "a".to_owned(), ..v1::ImageAnswer::default() }];
        let (answered, ()) = tokio::join!(board.ask_images(NODE, vec![v1::ImageQuestion::default()]), async {
            let asked = agent.recv().await.and_then(|m| m.message);
            let Some(Message::AskImages(asked)) = asked else { panic!("{asked:?}") };
            let answers = |images| v1::ImageAnswers { question: asked.question, images };
            board.answer_images(NodeId(2), answers(Vec::new()));
            board.answer_images(NODE, answers(said.clone()));
        });
        assert_eq!(answered, Some(said));
    }

    #[tokio::test]
    async fn an_agent_that_goes_before_it_begins_ends_the_feed() {
        let (board, _agent, _, mut feed) = opened().await;
        board.unplug(NODE, SessionId(1));
        assert_eq!(feed.next().await, None);
    }

    #[test]
    fn only_the_latest_session_of_a_node_catches_up_and_only_while_it_lasts() {
        let (board, (sender, _messages)) = (Switchboard::default(), mpsc::channel(1));
        let has_caught_up = || board.caught_up().borrow().contains(&NODE);
        board.plug(NODE, SessionId(2), sender.clone());
        board.plug(NODE, SessionId(1), sender.clone());
        board.note_caught_up(NODE, SessionId(1));
        assert!(!has_caught_up());
        board.note_caught_up(NODE, SessionId(2));
        board.unplug(NODE, SessionId(1));
        assert!(has_caught_up());
        board.plug(NODE, SessionId(3), sender);
        assert!(!has_caught_up());
        board.note_caught_up(NODE, SessionId(3));
        board.unplug(NODE, SessionId(3));
        assert!(!has_caught_up());
    }
}
