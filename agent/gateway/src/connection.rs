//! One client's connection: PROXY header, TLS or its passthrough, HTTP/1 or HTTP/2, and when it is closed.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use http::{HeaderMap, HeaderValue, Method};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto_route::RouteScheme;
use proto_route::rule::RuleInput;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsAcceptor;

use crate::body::Stall;
use crate::client_stream::ClientStream;
use crate::config::Entrypoint;
use crate::limits::{HEAD_MAX_BYTES, HEAD_WITHIN, KEEP_ALIVE, Permit, STREAMS_MAX};
use crate::request::header_value;
use crate::server::Shared;
use crate::table::ServedRoute;
use crate::tls::ACME_PROTOCOL;
use crate::{exchange, forward, proxy_protocol};

/// How much of a request or response may wait in memory for a slow reader.
pub const BUFFER_BYTES: usize = 128 << 10;

/// What the requests of one connection share.
#[derive(Debug)]
pub struct ClientConnection {
    pub shared: Arc<Shared>,
    pub entrypoint: Entrypoint,
    pub peer: SocketAddr,
    pub peer_header: HeaderValue,
    pub in_flight: AtomicU64,
    /// Grows with every request and every part of a body.
    pub progress: AtomicU64,
    /// The longest idle timeout among its requests.
    pub idle_timeout_s: AtomicU64,
}

/// An error only ends the connection: it is the client's doing, and not worth a line in the log.
pub async fn serve(
    shared: Arc<Shared>,
    socket: tokio::net::TcpStream,
    mut peer: SocketAddr,
    permit: Permit,
) -> io::Result<()> {
    let (entrypoint, deadline, table) = (permit.entrypoint, Instant::now() + HEAD_WITHIN, shared.table.get());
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
    let (peer_header, [in_flight, progress, idle_timeout_s]) =
        (header_value(peer.ip().to_string()), <[AtomicU64; 3]>::default());
    let client =
        Arc::new(ClientConnection { shared, entrypoint, peer, peer_header, in_flight, progress, idle_timeout_s });
    match entrypoint {
        Entrypoint::Https => Box::pin(serve_tls(client, stream, deadline)).await?,
        Entrypoint::Http => serve_http(client, timeout_at(deadline, stream.is_http2()).await??, stream).await,
    }
    Ok(())
}

async fn serve_tls(client: Arc<ClientConnection>, stream: ClientStream, deadline: Instant) -> io::Result<()> {
    let acceptor = TlsAcceptor::from(Arc::clone(&client.shared.tls));
    let mut stream = Box::new(timeout_at(deadline, acceptor.accept(stream)).await??);
    stream.get_mut().1.set_buffer_limit(Some(2 * BUFFER_BYTES));
    match stream.get_ref().1.alpn_protocol() {
        Some(ACME_PROTOCOL) => timeout_at(deadline, stream.shutdown()).await??,
        protocol => serve_http(client, protocol == Some(b"h2"), stream).await,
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
    client: Arc<ClientConnection>,
    is_http2: bool,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let (stream, served) = (TokioIo::new(stream), Arc::clone(&client));
    let service = service_fn(move |request| {
        let client = Arc::clone(&served);
        async move { Ok::<_, Infallible>(exchange::answer(client, request).await) }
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
        builder.max_buf_size(BUFFER_BYTES).header_read_timeout(None);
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
        let must_leave = client.shared.draining.load(Relaxed) && (is_http2 || (progress > 0 && !quiet.is_zero()));
        if (must_leave || (is_idle && quiet >= KEEP_ALIVE)) && !std::mem::replace(&mut is_closing, true) {
            close(connection.as_mut());
        }
    }
}
