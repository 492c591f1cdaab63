//! The four gRPC endpoints: two unix sockets and two TLS ports, each behind the authorization layer.
//!
//! Operators and agents have ports of their own, so that the load of one does not delay the other.

use futures_util::{Stream, StreamExt, TryStreamExt};
use proto::v1::agent_streams_server::AgentStreamsServer;
use proto::v1::agents_server::AgentsServer;
use proto::v1::alerts_server::AlertsServer;
use proto::v1::console_server::ConsoleServer;
use proto::v1::control_server::ControlServer;
use proto::v1::copies_server::CopiesServer;
use proto::v1::enrolment_server::EnrolmentServer;
use proto::v1::exports_server::ExportsServer;
use proto::v1::history_server::HistoryServer;
use proto::v1::previews_server::PreviewsServer;
use proto::v1::projects_server::ProjectsServer;
use proto::v1::recovery_server::RecoveryServer;
use proto::v1::servers_server::ServersServer;
use proto::v1::services_server::ServicesServer;
use proto::v1::sources_server::SourcesServer;
use proto::v1::tasks_server::TasksServer;
use rustls::ServerConfig as TlsConfig;
use rustls::pki_types::ServerName;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::UnixListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_stream::wrappers::UnixListenerStream;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Server;
use tower::layer::util::{Identity, Stack};

use super::{ServerError, Tcp};
use crate::access::Gate;
use crate::api::Api;
use crate::dispatcher::Dispatcher;
use crate::enrolment::EnrolmentService;
use crate::errors::{UNIFORM_ERRORS, UniformErrors};
use crate::forward::Forward;
use crate::listener::{Conn, Limits, Listener, UnixConn, listen};
use crate::rest::Rest;
use crate::servers::ServersService;
use crate::size_limit::SizeLimited;

/// Longest an operator's unary call may take, in seconds. Streams are bounded by keepalive instead.
const CALL_MAX_S: u64 = 30;
/// HTTP/2 keepalive interval. Must be below the 8 s idle timeout for clients without a certificate.
const KEEPALIVE_S: u64 = 5;
/// Longest wait for a keepalive's answer, in seconds.
const KEEPALIVE_ANSWER_S: u64 = 10;
/// Streams of one connection at once.
const STREAMS_MAX: u32 = 1024;

/// A generated server, with the size limits of the table of calls.
macro_rules! limited {
    ($server:expr) => {
        SizeLimited::new($server, |server, bytes| server.max_decoding_message_size(bytes))
    };
}

/// The protobuf descriptors of all served gRPC services.
pub(super) const SCHEMAS: [&[u8]; 4] = [
    proto::v1::DESCRIPTOR,
    tonic_health::pb::FILE_DESCRIPTOR_SET,
    tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET,
    tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
];

/// The two TLS listeners: one for operators, one for agents and servers.
#[derive(Debug)]
pub(super) struct Ports {
    listeners: [Listener; 2],
    opened: [SocketAddr; 2],
    advertised: [String; 2],
}

// === impl Ports ===

impl Ports {
    /// Binds both ports. Connections are accepted only after `serve`.
    pub(super) fn open(
        tcp: &Tcp,
        tls: &watch::Receiver<Arc<TlsConfig>>,
        stop: &CancellationToken,
    ) -> Result<Ports, ServerError> {
        let open = |port| {
            let address = SocketAddr::new(tcp.listen, port);
            listen(address, tls.clone(), Limits::default(), stop.clone())
                .map_err(|source| ServerError::Port { address, source })
        };
        let listeners = [open(tcp.operators)?, open(tcp.agents)?];
        let opened = [listeners[0].local_addr(), listeners[1].local_addr()];
        let advertised = opened.map(|address| SocketAddr::new(tcp.advertise, address.port()).to_string());
        Ok(Ports { listeners, opened, advertised })
    }

    /// The bound addresses: operators first, then agents.
    pub(super) fn opened(&self) -> [SocketAddr; 2] {
        self.opened
    }

    /// The advertised addresses: operators first, then agents.
    pub(super) fn advertised(&self) -> [String; 2] {
        self.advertised.clone()
    }

    /// Starts serving gRPC on both ports.
    pub(super) async fn serve(
        self,
        services: Services,
        enrolment: &EnrolmentService,
        gate: &Gate,
        stop: &CancellationToken,
    ) -> Vec<JoinHandle<()>> {
        let [operators, agents] = self.listeners;
        let enrolment_service = || limited!(EnrolmentServer::new(enrolment.clone()));
        let routes = api_routes(services.api.clone()).await.add_service(enrolment_service());
        let server = layered(gate, &services.forward);
        let for_operators = server.clone().timeout(Duration::from_secs(CALL_MAX_S));
        // A server for both protocols waits for the client's first bytes, and ctl waits for the server's.
        let [http2, others] = operators.into_incoming_by_protocol();
        vec![
            serve(for_operators.clone(), routes.clone(), http2, stop),
            serve(for_operators.accept_http1(true), routes, others, stop),
            serve(server, cluster_routes(&services).add_service(enrolment_service()), agents.into_incoming(), stop),
        ]
    }
}

fn serve(
    mut server: LayeredServer,
    routes: Routes,
    incoming: impl Stream<Item = std::io::Result<Conn>> + Send + 'static,
    stop: &CancellationToken,
) -> JoinHandle<()> {
    let served =
        server.add_routes(routes).serve_with_incoming_shutdown(incoming.boxed(), stop.clone().cancelled_owned());
    tokio::spawn(async move {
        if let Err(error) = served.await {
            tracing::error!(%error, "a TCP listener failed");
        }
    })
}

/// The names and addresses in the listeners' certificate.
pub(super) fn hosts(tcp: &Tcp) -> Vec<String> {
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let addresses = [tcp.advertise, tcp.listen].into_iter().filter(|ip| !ip.is_unspecified()).map(|ip| ip.to_string());
    let names = ["localhost", "127.0.0.1", "::1", &hostname].map(str::to_owned);
    let all: BTreeSet<String> = addresses.chain(names).chain(tcp.tls_names.clone()).collect();
    all.into_iter().filter(|host| ServerName::try_from(host.as_str()).is_ok()).collect()
}

/// The gRPC service implementations and the forwarding layer, shared by all endpoints.
#[derive(Debug, Clone)]
pub(super) struct Services {
    pub(super) api: Api,
    pub(super) dispatcher: Dispatcher,
    pub(super) servers: ServersService,
    pub(super) forward: Forward,
}

/// From the outside in: REST becomes gRPC, errors get their form, `Gate` authorizes, and only then a call is forwarded.
type LayeredServer = Server<Stack<Forward, Stack<Gate, Stack<UniformErrors, Stack<Rest, Identity>>>>>;

fn layered(gate: &Gate, forward: &Forward) -> LayeredServer {
    Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(KEEPALIVE_S)))
        .http2_keepalive_timeout(Some(Duration::from_secs(KEEPALIVE_ANSWER_S)))
        .max_concurrent_streams(STREAMS_MAX)
        .layer(Rest)
        .layer(UNIFORM_ERRORS)
        .layer(gate.clone())
        .layer(forward.clone())
}

async fn api_routes(api: Api) -> Routes {
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter.set_serving::<ControlServer<Api>>().await;
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(proto::v1::DESCRIPTOR)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let compiled = "the schema was compiled into this program";
    let (v1, v1alpha) = (reflection().build_v1().expect(compiled), reflection().build_v1alpha().expect(compiled));
    with_api(Routes::new(limited!(health)).add_service(limited!(v1)).add_service(limited!(v1alpha)), api)
}

fn with_api(routes: Routes, api: Api) -> Routes {
    routes
        .add_service(limited!(AlertsServer::new(api.clone())))
        .add_service(limited!(ConsoleServer::new(api.clone())))
        .add_service(limited!(ControlServer::new(api.clone())))
        .add_service(limited!(CopiesServer::new(api.clone())))
        .add_service(limited!(ExportsServer::new(api.clone())))
        .add_service(limited!(HistoryServer::new(api.clone())))
        .add_service(limited!(PreviewsServer::new(api.clone())))
        .add_service(limited!(ProjectsServer::new(api.clone())))
        .add_service(limited!(RecoveryServer::new(api.clone())))
        .add_service(limited!(ServicesServer::new(api.clone())))
        .add_service(limited!(SourcesServer::new(api.clone())))
        .add_service(limited!(TasksServer::new(api.clone())))
        .add_service(crate::api::metrics::MetricsPages(api))
}

/// The services on the cluster port: for agents, for other servers, and for forwarded operator calls.
fn cluster_routes(services: &Services) -> Routes {
    let servers = limited!(ServersServer::new(services.servers.clone()));
    with_api(agents_routes(services.dispatcher.clone()).add_service(servers), services.api.clone())
}

fn agents_routes(dispatcher: Dispatcher) -> Routes {
    let agents = limited!(AgentsServer::new(dispatcher.clone()));
    Routes::new(agents).add_service(limited!(AgentStreamsServer::new(dispatcher)))
}

/// Serves the operator API on its unix socket.
pub(super) async fn local_api(services: Services, gate: Gate, listener: UnixListener, stop: CancellationToken) {
    let served = layered(&gate, &services.forward)
        .timeout(Duration::from_secs(CALL_MAX_S))
        .accept_http1(true)
        .add_routes(api_routes(services.api).await)
        .serve_with_incoming_shutdown(UnixListenerStream::new(listener).map_ok(UnixConn::from), stop.cancelled_owned())
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the operator API socket failed");
    }
}

/// Serves the agent API on its unix socket.
pub(super) async fn local_agents(services: Services, gate: Gate, listener: UnixListener, stop: CancellationToken) {
    let served = layered(&gate, &services.forward)
        .add_routes(agents_routes(services.dispatcher))
        .serve_with_incoming_shutdown(UnixListenerStream::new(listener), stop.cancelled_owned())
        .await;
    if let Err(error) = served {
        tracing::error!(%error, "the agent API socket failed");
    }
}
