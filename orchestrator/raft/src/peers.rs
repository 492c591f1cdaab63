//! The gRPC/TLS transport between servers. Large messages have a separate connection, so as not to delay heartbeats.
//!
//! Never retries: openraft does. Each message names its recipient's recorded address, and `Routing` has the exceptions.

use async_trait::async_trait;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use proto::calls::servers;
use proto::id::{ClusterId, ServerId};
use proto::peer::{Credentials, KeyError, PrivateKey, Remote, Trust, explain_status};
use proto::sync::Mutex;
use proto::v1;
use proto::v1::servers_client::ServersClient;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Response, Status};
use zeroize::Zeroizing;

use super::bulk_append::is_bulk;
use super::peer::Peer;
use super::snapshot_file::SnapshotFile;
use super::transport::{Transport, TransportError};
use super::type_config::{Snapshot, TypeConfig, Vote};
use super::wire::{Described, ForwardedCommands, ForwardedOutcomes, Message, PreVote, WireError, pack, unpack};

/// HTTP/2 ping interval and timeout, so that a connection broken by a partition is dropped quickly.
const KEEPALIVE: Duration = Duration::from_secs(1);
/// The timeout of a ping that may be queued behind a large message.
const BULK_KEEPALIVE: Duration = Duration::from_secs(5);
/// Bytes of a snapshot in one message.
const PART_BYTES: usize = 256 * 1024;
/// Parts that may wait to be sent.
const PARTS_WAITING: usize = 4;

/// This server's TLS credentials.
#[derive(Clone)]
pub struct PeerIdentity {
    pub cluster: ClusterId,
    /// The CA certificate in DER.
    pub authority: Vec<u8>,
    /// This server's certificate in DER.
    pub certificate: Vec<u8>,
    /// The private key in PKCS#8.
    pub key: Zeroizing<Vec<u8>>,
}

impl std::fmt::Debug for PeerIdentity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "PeerIdentity(of {})", self.cluster)
    }
}

impl PeerIdentity {
    fn credentials(&self) -> Result<Credentials, KeyError> {
        Ok(Credentials { key: PrivateKey::from_pkcs8(&self.key)?, certificate: self.certificate.clone() })
    }
}

/// What one connection is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    Log,
    /// Snapshots and large appends.
    Bulk,
    Calls,
}

/// The servers whose Raft messages do not go to their recorded addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    /// These get none, because they have not recognized this process.
    pub held: BTreeSet<ServerId>,
    /// The recorded and the new address of each server that has moved. It applies until the record changes.
    pub moved: BTreeMap<ServerId, (String, String)>,
}

impl Routing {
    /// Where the server with this record is reached.
    pub fn address<'a>(&'a self, id: ServerId, recorded: &'a str) -> &'a str {
        self.moved.get(&id).filter(|(from, _)| from == recorded).map_or(recorded, |(_, to)| to)
    }
}

/// Connections to the other servers. All calls fail until `show` has set this server's credentials.
#[derive(Debug, Default)]
pub struct Peers(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    me: Option<PeerIdentity>,
    links: BTreeMap<(String, Use), Arc<Remote>>,
    routing: Routing,
}

// === impl Peers ===

impl Peers {
    /// Sets the credentials that new connections present.
    pub fn show(&self, me: PeerIdentity) -> Result<(), KeyError> {
        let mut inner = self.0.lock();
        for link in inner.links.values() {
            link.show(me.credentials()?);
        }
        inner.me = Some(me);
        Ok(())
    }

    pub fn routing(&self) -> Routing {
        self.0.lock().routing.clone()
    }

    pub fn set_routing(&self, routing: Routing) {
        self.0.lock().routing = routing;
    }

    /// Whether that very server answers at the address. Every release answers this, and it changes nothing.
    pub async fn answers(&self, peer: &Peer, timeout: Duration) -> bool {
        self.canvass(peer, PreVote { last: None }, timeout).await.is_ok()
    }

    /// The connection for forwarding calls and commands to the server at `address`.
    pub fn calls(&self, address: &str) -> Result<Channel, String> {
        self.channel(address, Use::Calls)
    }

    /// A dedicated connection for a stream that may stall.
    pub fn one_stream(&self, address: &str) -> Result<Channel, String> {
        Ok(self.link(address, Use::Calls)?.new_channel(endpoint()))
    }

    fn channel(&self, address: &str, what: Use) -> Result<Channel, String> {
        let timeout = if what == Use::Bulk { BULK_KEEPALIVE } else { KEEPALIVE };
        Ok(self.link(address, what)?.channel(endpoint().keep_alive_timeout(timeout)))
    }

    fn link(&self, address: &str, what: Use) -> Result<Arc<Remote>, String> {
        if address.is_empty() {
            return Err("the server has no advertised address".to_owned());
        }
        let mut inner = self.0.lock();
        let Some(me) = inner.me.clone() else { return Err("this server has no certificate yet".to_owned()) };
        let link = match inner.links.get(&(address.to_owned(), what)) {
            Some(link) => link.clone(),
            None => {
                let mine = me.credentials().map_err(|e| e.to_string())?;
                let trust = Trust::Authority(me.authority);
                let link = Arc::new(Remote::new(vec![address.to_owned()], me.cluster, trust, Some(mine)));
                inner.links.insert((address.to_owned(), what), link.clone());
                link
            }
        };
        Ok(link)
    }

    fn client(&self, to: &Peer, what: Use) -> Result<ServersClient<Channel>, TransportError> {
        let address = {
            let routing = &self.0.lock().routing;
            if what != Use::Calls && routing.held.contains(&to.id) {
                return Err(unreachable(to.id, "it has not recognized this server yet"));
            }
            routing.address(to.id, &to.address).to_owned()
        };
        let channel = self.channel(&address, what).map_err(|cause| unreachable(to.id, cause))?;
        Ok(ServersClient::new(channel)
            .max_decoding_message_size(servers::Append.response_max_bytes())
            .max_encoding_message_size(servers::Append.request_max_bytes))
    }

    async fn ask<Q: Message, A: Message, F>(
        &self,
        to: &Peer,
        what: Use,
        question: &Q,
        timeout: Duration,
        call: impl FnOnce(ServersClient<Channel>, v1::PeerMessage) -> F,
    ) -> Result<A, TransportError>
    where
        F: Future<Output = Result<Response<v1::PeerMessage>, Status>>,
    {
        let client = self.client(to, what)?;
        let packed = pack(to.id, question).map_err(|e| unreadable(to.id, &e))?;
        let answer = call_with_timeout(to.id, timeout, call(client, packed)).await?;
        unpack(to.id, &answer).map_err(|e| unreadable(to.id, &e))
    }
}

fn endpoint() -> Endpoint {
    Endpoint::from_static("http://server.wherry")
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .tcp_nodelay(true)
}

fn unreachable(to: ServerId, cause: impl Into<String>) -> TransportError {
    TransportError::Unreachable { to, cause: cause.into() }
}

fn unreadable(to: ServerId, error: &WireError) -> TransportError {
    unreachable(to, error.to_string())
}

async fn call_with_timeout<T>(
    to: ServerId,
    timeout: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, TransportError> {
    match tokio::time::timeout(timeout, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) if status.code() == Code::Aborted => {
            Err(TransportError::Stopped { to, cause: status.message().to_owned() })
        }
        Ok(Err(status)) => Err(unreachable(to, explain_status(&status))),
        Err(_) => Err(unreachable(to, format!("no response within {timeout:?}"))),
    }
}

/// Reads a snapshot's file part by part, as fast as they are sent.
fn parts(described: v1::PeerMessage, file: SnapshotFile) -> ReceiverStream<v1::SnapshotPart> {
    let (sender, receiver) = mpsc::channel(PARTS_WAITING);
    tokio::task::spawn_blocking(move || {
        let mut offset = 0;
        let first = v1::SnapshotPart { description: Some(described), content: Vec::new() };
        let mut part = Some(first);
        while let Some(next) = part {
            if sender.blocking_send(next).is_err() {
                return;
            }
            part = match file.read_piece(offset, PART_BYTES) {
                Ok(content) if content.is_empty() => None,
                Ok(content) => {
                    offset += content.len() as u64;
                    Some(v1::SnapshotPart { description: None, content })
                }
                // The receiver rejects the truncated snapshot by its checksum.
                Err(error) => {
                    tracing::error!(
                        %error,
                        "cannot read the saved cluster state that another server needs to catch up; check this \
                         server's disk"
                    );
                    None
                }
            };
        }
    });
    ReceiverStream::new(receiver)
}

#[async_trait]
impl Transport for Peers {
    async fn append_entries(
        &self,
        to: &Peer,
        message: AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<AppendEntriesResponse<u64>, TransportError> {
        let what = if is_bulk(&message) { Use::Bulk } else { Use::Log };
        self.ask(to, what, &message, timeout, |mut c, m| async move { c.append(m).await }).await
    }

    async fn vote(
        &self,
        to: &Peer,
        message: VoteRequest<u64>,
        timeout: Duration,
    ) -> Result<VoteResponse<u64>, TransportError> {
        self.ask(to, Use::Log, &message, timeout, |mut c, m| async move { c.vote(m).await }).await
    }

    async fn snapshot(
        &self,
        to: &Peer,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Result<SnapshotResponse<u64>, TransportError> {
        let mut client = self.client(to, Use::Bulk)?;
        let described = pack(to.id, &Described { vote, meta: snapshot.meta }).map_err(|e| unreadable(to.id, &e))?;
        let parts = parts(described, *snapshot.snapshot);
        let answer = call_with_timeout(to.id, timeout, client.install_snapshot(parts)).await?;
        unpack(to.id, &answer).map_err(|e| unreadable(to.id, &e))
    }

    async fn canvass(&self, to: &Peer, question: PreVote, timeout: Duration) -> Result<bool, TransportError> {
        let mut client = self.client(to, Use::Log)?;
        let packed = pack(to.id, &question).map_err(|e| unreadable(to.id, &e))?;
        Ok(call_with_timeout(to.id, timeout, client.canvass(packed)).await?.would_vote)
    }

    async fn take_lead(&self, to: &Peer, timeout: Duration) -> Result<(), TransportError> {
        let mut client = self.client(to, Use::Log)?;
        call_with_timeout(to.id, timeout, client.take_lead(v1::TakeLeadRequest { server: to.id.0 })).await?;
        Ok(())
    }

    async fn is_down(&self, to: &Peer, timeout: Duration) -> bool {
        let is_refused = async {
            // A call first: a server that lives would log the bare connection as a failed handshake.
            self.canvass(to, PreVote { last: None }, 2 * timeout).await.err()?;
            let error = tokio::net::TcpStream::connect(&to.address).await.err()?;
            Some(error.kind() == std::io::ErrorKind::ConnectionRefused)
        };
        tokio::time::timeout(timeout, is_refused).await == Ok(Some(true))
    }

    async fn propose(
        &self,
        to: &Peer,
        commands: ForwardedCommands,
        timeout: Duration,
    ) -> Result<ForwardedOutcomes, TransportError> {
        self.ask(to, Use::Calls, &commands, timeout, |mut c, m| async move { c.propose(m).await }).await
    }
}
