//! One client's connection: PROXY header, TLS or its passthrough, HTTP/1 or HTTP/2, and when it is closed.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use http::{HeaderMap, Method};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto_route::RouteScheme;
use proto_route::rule::RuleInput;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use crate::client_stream::ClientStream;
use crate::clients::{ClientConnection, Traffic};
use crate::config::Entrypoint;
use crate::limits::{BUFFER_BYTES, HEAD_MAX_BYTES, HEAD_WITHIN, KEEP_ALIVE, Permit, STREAMS_MAX};
use crate::stall::Stall;
use crate::table::{CurrentTable, ServedRoute};
use crate::tls::ACME_PROTOCOL;
use crate::{exchange, forward, proxy_protocol};

/// What every connection is served with.
#[derive(Debug)]
pub struct Frontend {
    pub table: Arc<CurrentTable>,
    pub tls: Arc<rustls::ServerConfig>,
    pub traffic: Arc<Traffic>,
}

/// An error only ends the connection: it is the client's doing, and not worth a line in the log.
pub async fn serve(
    frontend: Arc<Frontend>,
    socket: tokio::net::TcpStream,
    mut peer: SocketAddr,
    permit: Permit,
) -> io::Result<()> {
    let (entrypoint, deadline, table) = (permit.entrypoint, Instant::now() + HEAD_WITHIN, frontend.table.get());
    let share = Arc::clone(&permit.share);
    let mut stream = ClientStream::new(socket, permit);
    if table.config.settings.proxy_protocol && table.trusts(peer.ip()) {
        peer = timeout_at(deadline, stream.proxied_client()).await??.unwrap_or(peer);
    }
    if entrypoint == Entrypoint::Https && table.has_passthrough {
        let host = &timeout_at(deadline, stream.server_name()).await??;
        let input =
            RuleInput { host, path: "", method: &Method::CONNECT, headers: &HeaderMap::new(), client: peer.ip() };
        if let Some(route) = table.find(&input, RouteScheme::Passthrough).cloned() {
            drop(table);
            return Box::pin(pass_through(stream, peer, &route)).await;
        }
    }
    drop(table);
    let client = Arc::new(ClientConnection::new(Arc::clone(&frontend.traffic), entrypoint, peer, share));
    match entrypoint {
        Entrypoint::Https => Box::pin(serve_tls(&frontend, client, stream, deadline)).await?,
        Entrypoint::Http => {
            serve_http(&frontend, client, timeout_at(deadline, stream.is_http2()).await??, stream).await
        }
    }
    Ok(())
}

async fn serve_tls(
    frontend: &Frontend,
    client: Arc<ClientConnection>,
    stream: ClientStream,
    deadline: Instant,
) -> io::Result<()> {
    let acceptor = TlsAcceptor::from(Arc::clone(&frontend.tls));
    let mut stream = Box::new(timeout_at(deadline, acceptor.accept(stream)).await??);
    stream.get_mut().1.set_buffer_limit(Some(2 * BUFFER_BYTES));
    match stream.get_ref().1.alpn_protocol() {
        Some(ACME_PROTOCOL) => timeout_at(deadline, stream.shutdown()).await??,
        protocol => serve_http(frontend, client, protocol == Some(b"h2"), stream).await,
    }
    Ok(())
}

async fn pass_through(mut client: ClientStream, peer: SocketAddr, route: &ServedRoute) -> io::Result<()> {
    if route.config.route.refused.is_some() || route.steps.iter().any(|step| step.denies(peer.ip())) {
        return Ok(());
    }
    let Ok(mut task) = forward::connect(&route.upstream).await else { return Ok(()) };
    let header = proxy_protocol::header(route.config.route.proxy_protocol, peer, client.socket()?.local_addr()?);
    task.write_all(&header).await?;
    tokio::io::copy_bidirectional(&mut client, &mut task).await.map(drop)
}

async fn serve_http(
    frontend: &Frontend,
    client: Arc<ClientConnection>,
    is_http2: bool,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let (stream, served) = (TokioIo::new(stream), Arc::clone(&client));
    let service = service_fn(move |request| {
        let (client, table) = (Arc::clone(&served), frontend.table.get());
        async move { Ok::<_, Infallible>(exchange::answer(client, table, request).await) }
    });
    if is_http2 {
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .max_concurrent_streams(STREAMS_MAX)
            .max_header_list_size(HEAD_MAX_BYTES as u32)
            .max_send_buf_size(BUFFER_BYTES);
        supervise(&client, true, Box::pin(builder.serve_connection(stream, service)), |c| c.graceful_shutdown()).await;
    } else {
        let mut builder = http1::Builder::new();
        // Old devices compare the names of headers exactly.
        builder.max_buf_size(BUFFER_BYTES).header_read_timeout(None).title_case_headers(true);
        let connection = Box::pin(builder.serve_connection(stream, service).with_upgrades());
        supervise(&client, false, connection, |c| c.graceful_shutdown()).await;
    }
}

/// Runs a connection until it ends or stands still for too long. One timer serves all of its requests.
async fn supervise<C: Future>(
    client: &ClientConnection,
    is_http2: bool,
    mut connection: Pin<Box<C>>,
    close: fn(Pin<&mut C>),
) {
    let (mut stall, mut is_closing) = (Stall::default(), false);
    while timeout(Stall::TICK, connection.as_mut()).await.is_err() {
        let progress = client.progress.load(Relaxed);
        let quiet = stall.tick(progress);
        let is_idle = client.in_flight.load(Relaxed) == 0;
        // Requests time out by themselves, but not while their client has stopped reading.
        let limit = match progress {
            0 => HEAD_WITHIN,
            _ if is_idle => KEEP_ALIVE + HEAD_WITHIN,
            _ => Duration::from_secs(client.idle_timeout_s.load(Relaxed)).saturating_add(KEEP_ALIVE),
        };
        if quiet >= limit {
            return;
        }
        // A busy HTTP/1 client is told in its next response: closing now could cross a request on its way.
        let must_leave = client.traffic.draining.load(Relaxed) && (is_http2 || (progress > 0 && !quiet.is_zero()));
        if (must_leave || (is_idle && quiet >= KEEP_ALIVE)) && !std::mem::replace(&mut is_closing, true) {
            close(connection.as_mut());
        }
    }
}
