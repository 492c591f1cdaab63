//! The gRPC channel to a cluster: a local unix socket, or TLS with the current client certificate or a program's token.
//!
//! Called by `client`, which interprets the responses.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use prost::bytes::Bytes;
use proto::peer::Remote;
use proto::v1;
use tokio::sync::watch;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

use crate::context::Contexts;
use crate::platform::environment::connect_to_server;

/// HTTP/2 keepalive interval and timeout for remote servers.
const KEEPALIVE: Duration = Duration::from_secs(10);

pub(super) type Channel = InterceptedService<tonic::transport::Channel, Authorization>;

/// Adds a program's token to each call, if there is one.
#[derive(Debug, Clone, Default)]
pub(super) struct Authorization(Option<AsciiMetadataValue>);

impl Authorization {
    pub(super) fn bearer(token: &str) -> Authorization {
        let mut value: Option<AsciiMetadataValue> = format!("Bearer {}", token.trim()).parse().ok();
        value.iter_mut().for_each(|value| value.set_sensitive(true));
        Authorization(value)
    }

    fn on(&self, channel: tonic::transport::Channel) -> Channel {
        InterceptedService::new(channel, self.clone())
    }
}

impl Interceptor for Authorization {
    fn call(&mut self, mut request: tonic::Request<()>) -> Result<tonic::Request<()>, Status> {
        if let Some(value) = self.0.clone() {
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

/// Which cluster a client talks to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClusterAddress {
    /// A server of this host.
    Socket(PathBuf),
    /// Servers of other hosts.
    Context { name: String, servers: String },
    /// The servers in `WHERRY_API`.
    Variable(String),
}

impl std::fmt::Display for ClusterAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ClusterAddress::Socket(path) => write!(f, "{}", path.display()),
            ClusterAddress::Context { name, servers } => write!(f, "{servers} (context {name})"),
            ClusterAddress::Variable(servers) => write!(f, "{servers} (WHERRY_API)"),
        }
    }
}

#[derive(Debug, Clone)]
pub(super) enum Transport {
    /// Over a socket of this host.
    Local(Channel, PathBuf),
    /// Over TLS, authenticated with the context's certificate.
    Remote { remote: Arc<Remote>, name: String, contexts: Contexts },
    /// Over TLS, authenticated with a token.
    Program { remote: Arc<Remote>, token: Authorization },
}

// === impl Transport ===

impl Transport {
    /// The channel for new calls.
    pub(super) fn channel(&self) -> Channel {
        match self {
            Transport::Local(channel, _) => channel.clone(),
            Transport::Remote { remote, .. } => Authorization(None).on(remote.channel(remote_endpoint())),
            Transport::Program { remote, token } => token.on(remote.channel(remote_endpoint())),
        }
    }

    /// A connection of its own, for a stream whose reader may be slow.
    pub(super) fn new_channel(&self) -> Channel {
        self.new_channel_with(remote_endpoint())
    }

    /// The same, with other settings for a remote server.
    pub(super) fn new_channel_with(&self, endpoint: Endpoint) -> Channel {
        match self {
            Transport::Local(_, socket) => unix_channel(socket),
            Transport::Remote { remote, .. } => Authorization(None).on(remote.new_channel(endpoint)),
            Transport::Program { remote, token } => token.on(remote.new_channel(endpoint)),
        }
    }

    /// The failover counter that identifies the current server, and the number of known servers.
    pub(super) fn turn(&self) -> (u64, usize) {
        match self {
            Transport::Local(..) => (0, 1),
            Transport::Remote { remote, .. } | Transport::Program { remote, .. } => {
                (remote.turn(), remote.addresses().len())
            }
        }
    }

    /// A request for one attempt. With several servers, it asks the server to give up soon if it reaches no leader.
    pub(super) fn request(&self, original: &tonic::Request<Bytes>) -> tonic::Request<Bytes> {
        let (mut request, (_, servers)) = (tonic::Request::new(original.get_ref().clone()), self.turn());
        request.metadata_mut().clone_from(original.metadata());
        if servers > 1 {
            request.metadata_mut().insert(proto::CAN_FAIL_OVER, AsciiMetadataValue::from_static("1"));
        }
        request
    }

    /// If the error is specific to the contacted server, fails over to the next and returns true. That includes
    /// `Unauthenticated`, which a removed server relays when its peers reject it.
    pub(super) fn pass_over(&self, turn: u64, status: &Status) -> bool {
        let of_the_server = matches!(status.code(), Code::Unavailable | Code::Unauthenticated);
        if let (Transport::Remote { remote, .. } | Transport::Program { remote, .. }, true) = (self, of_the_server) {
            remote.pass_over(turn);
        }
        of_the_server
    }

    /// Saves the reported server addresses in the context.
    pub(super) fn learn(&self, servers: &[v1::Server]) {
        if let Transport::Remote { remote, name, contexts } = self {
            contexts.learn(name, remote, servers.iter().map(|server| server.operators.clone()).collect());
        }
    }

    /// A watch that fires when the client certificate changes. Take it before opening a stream.
    pub(super) fn shown(&self) -> Option<watch::Receiver<u64>> {
        match self {
            Transport::Local(..) | Transport::Program { .. } => None,
            Transport::Remote { remote, .. } => Some(remote.shown_now()),
        }
    }
}

pub(super) fn remote_endpoint() -> Endpoint {
    Endpoint::from_static("http://server.wherry").http2_keep_alive_interval(KEEPALIVE).keep_alive_timeout(KEEPALIVE)
}

pub(super) fn unix_channel(socket: &Path) -> Channel {
    let path = socket.to_owned();
    let connector = tower::service_fn(move |_: tonic::codegen::http::Uri| {
        let path = path.clone();
        async move { connect_to_server(&path).await.map(TokioIo::new) }
    });
    Authorization(None).on(Endpoint::from_static("http://wherry.local").connect_with_connector_lazy(connector))
}

/// Maps broken-connection errors to `Unavailable`, whichever code tonic gave them.
pub(super) fn server_gone(status: Status) -> Status {
    let causes = || std::iter::successors(std::error::Error::source(&status), |cause| cause.source());
    let is_late = causes().any(|cause| cause.is::<tonic::TimeoutExpired>());
    let is_of_transport = causes().next().is_some() && !is_late;
    match status.code() {
        Code::Unknown | Code::Internal | Code::Cancelled if is_of_transport => {
            Status::unavailable(proto::peer::explain_status(&status))
        }
        _ => status,
    }
}
