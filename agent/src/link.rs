//! The transport to a server: a local unix socket, TLS to remote servers, or the socket with TLS as a fallback.
//!
//! Used by the session, and to fetch configs and secrets.

use async_trait::async_trait;
use hyper_util::rt::TokioIo;
use proto::calls::agents;
use proto::id::{BlobDigest, NodeId, ProjectName};
use proto::login::RegistryAccess;
use proto::peer::Remote;
use proto::sync::Mutex;
use proto::v1;
use proto::v1::agents_client::AgentsClient;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::either::Either;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};

use crate::files::BlobSource;

const WELCOME_WITHIN: Duration = Duration::from_secs(5);
/// Time for a server to send a config or secret.
const FETCHED_WITHIN: Duration = Duration::from_secs(10);
/// A transfer that is cut is repeated for this long, which outlasts an election, and at least this often.
const RESUMED_FOR: Duration = Duration::from_secs(20);
const RESUMES_MIN: u32 = 3;
const RESUME_AFTER: Duration = Duration::from_millis(500);

/// The server address from the command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerAddress {
    /// A Unix socket of this host.
    Unix(PathBuf),
    /// Remote servers, over TLS.
    Join(Join),
}

/// How a node finds its cluster on other hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    /// `HOST:PORT` of each server's agent listener. If empty, the stored addresses are used.
    pub servers: Vec<String>,
    /// Needed for the first join, and again if the certificate has expired.
    pub token_file: Option<PathBuf>,
}

/// The transport to a server.
#[derive(Debug, Clone)]
pub enum Link {
    /// A Unix socket of this host.
    Unix(PathBuf),
    /// A local unix socket, with failover to the other servers.
    Host(Arc<Host>),
    /// Servers of other hosts, over TLS.
    Remote(Arc<Remote>),
}

/// The server on the agent's own host, and the remote servers to fail over to.
#[derive(Debug)]
pub struct Host {
    socket: PathBuf,
    /// The remote servers, once this node has a certificate for them.
    others: Mutex<Option<Arc<Remote>>>,
    /// Try the remote servers first, because the last session with the local one failed.
    others_first: AtomicBool,
    /// The latest join token from the local server, for getting a certificate.
    offer: watch::Sender<Option<v1::JoinOffer>>,
}

/// The URI is a placeholder; the connector chooses the address.
fn endpoint() -> Endpoint {
    Endpoint::from_static("http://server.wherry")
        .http2_keep_alive_interval(Duration::from_secs(2))
        .keep_alive_timeout(Duration::from_secs(2))
        .keep_alive_while_idle(true)
}

fn client(channel: Channel) -> AgentsClient<Channel> {
    AgentsClient::new(channel)
        .max_decoding_message_size(agents::Session.response_max_bytes())
        .max_encoding_message_size(agents::Session.request_max_bytes)
}

// === impl Host ===

impl Host {
    pub fn new(socket: PathBuf) -> Host {
        Host { socket, others: Mutex::default(), others_first: AtomicBool::new(false), offer: watch::channel(None).0 }
    }

    /// The remote servers, once this node has a certificate for them.
    pub fn others(&self) -> Option<Arc<Remote>> {
        self.others.lock().clone()
    }

    /// Enables failover to the remote servers, now that this node has a certificate.
    pub fn joined(&self, others: Arc<Remote>) {
        *self.others.lock() = Some(others);
    }

    /// Publishes a join token received from the local server.
    pub(super) fn offered(&self, offer: v1::JoinOffer) {
        self.offer.send_replace(Some(offer));
    }

    pub fn offers(&self) -> watch::Receiver<Option<v1::JoinOffer>> {
        self.offer.subscribe()
    }

    fn channel(self: &Arc<Self>, endpoint: Endpoint) -> Channel {
        let within = self.connect_within();
        let host = Arc::clone(self);
        let connect = move |_: Uri| {
            let host = Arc::clone(&host);
            async move {
                let others = host.others();
                if let Some(others) = others.as_ref().filter(|_| host.others_first.load(Ordering::Relaxed))
                    && let Ok(stream) = others.connect().await
                {
                    return Ok(TokioIo::new(Either::Right(stream)));
                }
                match (UnixStream::connect(&host.socket).await, others) {
                    (Ok(stream), _) => Ok(TokioIo::new(Either::Left(stream))),
                    (Err(_), Some(others)) => others.connect().await.map(|stream| TokioIo::new(Either::Right(stream))),
                    (Err(error), None) => Err::<_, io::Error>(error),
                }
            }
        };
        endpoint.connect_timeout(within).connect_with_connector_lazy(tower::service_fn(connect))
    }

    fn connect_within(&self) -> Duration {
        WELCOME_WITHIN + self.others().map_or(Duration::ZERO, |others| others.connect_within())
    }
}

// === impl Link ===

impl Link {
    /// Connects when the first call is made, and again after a loss.
    pub fn channel(&self) -> Channel {
        match self {
            Link::Remote(remote) => remote.channel(endpoint()),
            Link::Unix(_) | Link::Host(_) => self.new_channel(),
        }
    }

    /// A client with a connection of its own, for a stream whose reader may be slow: it must not hold up heartbeats.
    pub fn one_stream(&self) -> AgentsClient<Channel> {
        client(self.new_channel())
    }

    /// A connection of its own for bulk data. A keepalive may queue behind that data, so it gets more time.
    pub fn bulk_channel(&self) -> Channel {
        self.channel_to(endpoint().keep_alive_timeout(Duration::from_secs(15)))
    }

    fn new_channel(&self) -> Channel {
        self.channel_to(endpoint())
    }

    fn channel_to(&self, endpoint: Endpoint) -> Channel {
        match self {
            Link::Unix(path) => {
                let path = path.clone();
                let connect = move |_: Uri| {
                    let path = path.clone();
                    async move { UnixStream::connect(path).await.map(TokioIo::new) }
                };
                endpoint.connect_timeout(WELCOME_WITHIN).connect_with_connector_lazy(tower::service_fn(connect))
            }
            Link::Host(host) => host.channel(endpoint),
            Link::Remote(remote) => remote.new_channel(endpoint),
        }
    }

    pub fn client(&self) -> AgentsClient<Channel> {
        client(self.channel())
    }

    /// The server addresses, for messages.
    pub(super) fn address(&self) -> String {
        match self {
            Link::Unix(path) => path.display().to_string(),
            Link::Host(host) => match host.others() {
                Some(others) => format!("{}, {}", host.socket.display(), others.shown()),
                None => host.socket.display().to_string(),
            },
            Link::Remote(remote) => remote.shown(),
        }
    }

    /// Timeout for connecting plus the handshake.
    pub(super) fn welcome_within(&self) -> Duration {
        match self {
            Link::Unix(_) => WELCOME_WITHIN,
            Link::Host(host) => host.connect_within() + WELCOME_WITHIN,
            Link::Remote(remote) => remote.connect_within() + WELCOME_WITHIN,
        }
    }

    /// The TLS transport, if this node has a certificate.
    pub(super) fn remote(&self) -> Option<Arc<Remote>> {
        match self {
            Link::Unix(_) => None,
            Link::Host(host) => host.others(),
            Link::Remote(remote) => Some(Arc::clone(remote)),
        }
    }

    /// Makes the next connection try another server first.
    pub(super) fn pass_over(&self) {
        match self {
            Link::Unix(_) => {}
            Link::Host(host) => {
                let was_here = !host.others_first.fetch_not(Ordering::Relaxed);
                if let Some(others) = host.others().filter(|_| !was_here) {
                    others.pass_over(others.turn());
                }
            }
            Link::Remote(remote) => remote.pass_over(remote.turn()),
        }
    }

    /// Completes when the client certificate changes. Never completes for a local server.
    pub(super) async fn renewed(&self) {
        match self {
            Link::Unix(_) | Link::Host(_) => std::future::pending().await,
            Link::Remote(remote) => {
                let mut shown = remote.shown_now();
                shown.mark_unchanged();
                if shown.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        }
    }
}

/// Fetches from the server what tasks need.
#[derive(Debug, Clone)]
pub struct ServerBlobs {
    pub link: Link,
    pub node: NodeId,
}

#[async_trait]
impl BlobSource for ServerBlobs {
    async fn fetch(&self, digest: &BlobDigest) -> Result<Vec<u8>, String> {
        let mut client = self.link.client();
        let request = v1::FetchBlobRequest { node: self.node.to_string(), digest: digest.0.clone() };
        match tokio::time::timeout(FETCHED_WITHIN, client.fetch_blob(request)).await {
            Ok(Ok(response)) => Ok(response.into_inner().content),
            Ok(Err(status)) => Err(status.message().to_owned()),
            Err(_) => Err("the server did not answer in time; if this persists, run `ctl doctor`".into()),
        }
    }

    /// It has no deadline: the server ends a transfer that stalls, and keepalives end a lost connection.
    async fn fetch_artifact(&self, project: &ProjectName, id: &str) -> Result<(), String> {
        let artifact = Some(v1::ArtifactKey { project: project.to_string(), id: id.to_owned() });
        let request = v1::FetchArtifactRequest { node: self.node.to_string(), artifact };
        let ask = || {
            let (mut client, request) = (client(self.link.bulk_channel()), request.clone());
            async move { client.fetch_artifact(request).await }
        };
        let answer = across_elections(ask).await;
        answer.map(drop).map_err(|status| proto::peer::explain_status(&status))
    }

    async fn registry_access(&self, project: &ProjectName, image: &str) -> RegistryAccess {
        let (node, project, image) = (self.node.to_string(), project.to_string(), image.to_owned());
        let mut client = self.link.client();
        let asked = client.fetch_registry_access(v1::FetchRegistryAccessRequest { node, project, image });
        let answer = tokio::time::timeout(FETCHED_WITHIN, asked).await.ok().and_then(Result::ok);
        answer.map(|answer| answer.into_inner().into()).unwrap_or_default()
    }
}

/// An election cuts a transfer, and the new leader reaches the nodes only a moment later. Whole layers are kept.
async fn across_elections<T, F: Future<Output = Result<T, Status>>>(ask: impl Fn() -> F) -> Result<T, Status> {
    let (mut first_cut, mut resumes) = (None, 0);
    loop {
        let status = match ask().await {
            Ok(answer) => return Ok(answer),
            Err(status) => status,
        };
        // Only the transport's errors have a source.
        let is_cut =
            matches!(status.code(), Code::Unavailable | Code::Aborted) || std::error::Error::source(&status).is_some();
        if !is_cut || first_cut.get_or_insert_with(Instant::now).elapsed() >= RESUMED_FOR && resumes >= RESUMES_MIN {
            return Err(status);
        }
        resumes += 1;
        tokio::time::sleep(RESUME_AFTER).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_transfer_outlasts_an_election_but_no_refusal_or_outage() {
        for (code, fails_for_s, outcome) in [
            (Code::Unavailable, 5, (true, 5)),
            (Code::Aborted, 5, (true, 5)),
            (Code::NotFound, 5, (false, 0)),
            (Code::Unavailable, 600, (false, RESUMED_FOR.as_secs())),
        ] {
            let began = Instant::now();
            let ask = || {
                std::future::ready(
                    (began.elapsed().as_secs() >= fails_for_s).then_some(()).ok_or(Status::new(code, "")),
                )
            };
            assert_eq!((across_elections(ask).await.is_ok(), began.elapsed().as_secs()), outcome, "{code}");
        }
    }
}
