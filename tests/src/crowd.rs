//! Many clients at once, each with a node of its own whose label it sets again and again: as much as three servers can bear.
//!
//! Each write names the revision that it expects, so that one which is lost or done twice shows at the next.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use agent::link::Link;
use anyhow::{bail, ensure};
use proto::id::NodeId;
use proto::v1;
use proto::v1::agents_client::AgentsClient;
use proto::v1::change::Change;
use proto::v1::change_answer::Answer;
use proto::v1::control_client::ControlClient;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use crate::lab::Lab;
use crate::site::{client_id, hello};

/// Connections to each server, shared by the clients.
pub const CONNECTIONS: usize = 4;
/// Bytes of a label.
const BYTES: usize = 256;

/// What is written the n-th time.
pub fn value(sequence: u64) -> String {
    format!("{sequence:0>BYTES$}")
}

/// The id of the node that `streams` registers for a client.
pub fn node(number: usize) -> String {
    NodeId(0xa000 + number as u64).to_string()
}

/// The connections of all.
pub fn apis(lab: &Lab) -> Vec<ControlClient<Channel>> {
    (0..3 * CONNECTIONS).map(|n| lab.connection(n % 3)).collect()
}

/// So many clients, and a node for each, as an agent would make it known.
///
/// # Errors
/// When a server refuses one.
pub async fn streams(lab: &Lab, apis: &[ControlClient<Channel>], count: usize) -> anyhow::Result<Vec<Streamed>> {
    let leader = lab.leader(&[0, 1, 2]).await;
    let agents = AgentsClient::new(Link::Unix(lab.agents_socket(leader)).channel());
    let mut streams = Vec::new();
    for number in 0..count {
        let info = v1::NodeInfo {
            id: node(number),
            hostname: format!("host{number}"),
            arch: std::env::consts::ARCH.to_owned(),
            cpu_millis: 4_000,
            memory_bytes: 1 << 33,
            // Or a cluster with these nodes could have no zone.
            features: vec![proto::node::FEATURE_ZONE.to_owned()],
            ..Default::default()
        };
        // The session ends once the node is welcome. Dropping only its responses would leave it open and unread.
        let (open, rest) = mpsc::channel(1);
        let requests = tokio_stream::once(hello(info)).chain(ReceiverStream::new(rest));
        agents.clone().session(requests).await?.into_inner().message().await?;
        drop(open);
        streams.push(Streamed::open(Labels::new(apis[number % apis.len()].clone(), number)).await?);
    }
    Ok(streams)
}

/// One client's label.
#[derive(Debug)]
pub struct Labels {
    api: ControlClient<Channel>,
    node: String,
    client: u64,
    sequence: u64,
    revision: u64,
}

// === impl Labels ===

impl Labels {
    fn new(api: ControlClient<Channel>, number: usize) -> Labels {
        Labels { api, node: node(number), client: client_id(), sequence: 0, revision: 0 }
    }

    fn next(&mut self) -> v1::LabelNodeRequest {
        self.sequence += 1;
        v1::LabelNodeRequest {
            request: Some(v1::RequestId { client: self.client, sequence: self.sequence }),
            node: self.node.clone(),
            set: [("n".to_owned(), value(self.sequence))].into(),
            remove: Vec::new(),
            expected_revision: Some(self.revision),
        }
    }

    fn take(&mut self, answer: &v1::ChangeResponse) -> anyhow::Result<()> {
        ensure!(answer.changed && answer.revision > self.revision, "{answer:?} follows {}", self.revision);
        self.revision = answer.revision;
        Ok(())
    }

    /// Sets it by a call of its own.
    ///
    /// # Errors
    /// When it is refused, or was not what was written last.
    pub async fn call(&mut self) -> anyhow::Result<()> {
        let asked = self.next();
        let answer = self.api.label_node(asked).await?.into_inner();
        self.take(&answer)
    }
}

/// The same by a stream that stays open.
#[derive(Debug)]
pub struct Streamed {
    labels: Labels,
    changes: mpsc::Sender<v1::Change>,
    answers: Streaming<v1::ChangeAnswer>,
}

// === impl Streamed ===

impl Streamed {
    async fn open(mut labels: Labels) -> anyhow::Result<Streamed> {
        let (changes, sent) = mpsc::channel(1);
        let answers = labels.api.make_changes(ReceiverStream::new(sent)).await?.into_inner();
        Ok(Streamed { labels, changes, answers })
    }

    /// Sets the label.
    ///
    /// # Errors
    /// When it is refused, or was not what was written last.
    pub async fn change(&mut self) -> anyhow::Result<()> {
        let change = Some(Change::LabelNode(self.labels.next()));
        self.changes.send(v1::Change { change }).await?;
        match self.answers.message().await?.and_then(|answer| answer.answer) {
            Some(Answer::Changed(answer)) => self.labels.take(&answer),
            other => bail!("{other:?}"),
        }
    }

    /// Ends the stream.
    pub fn into_labels(self) -> Labels {
        self.labels
    }
}

/// Clients that write until they are stopped.
#[derive(Debug)]
pub struct Crowd {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<anyhow::Result<u64>>>,
}

// === impl Crowd ===

impl Crowd {
    /// So many.
    pub async fn start(lab: &Lab, count: usize) -> Crowd {
        let stop = Arc::<AtomicBool>::default();
        let streams = streams(lab, &apis(lab), count).await.expect("all are let in");
        let clients = streams.into_iter().map(|mut client| {
            let stop = stop.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    client.change().await?;
                }
                Ok(client.labels.sequence)
            })
        });
        Crowd { clients: clients.collect(), stop }
    }

    /// Ends them; how many writes were made, none of which failed.
    pub async fn stop(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let mut made = 0;
        for client in self.clients {
            made += client.await.expect("no panic").expect("each write is made");
        }
        made
    }
}
