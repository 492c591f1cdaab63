//! HTTP and HTTPS to other people's servers: a connection for each request, with limits on time and size. It follows no
//! redirects, and its errors do not quote the URL.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{HOST, USER_AGENT};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

const ANSWER_MAX_BYTES: usize = 128 << 10;

/// Ends as text for people; nobody acts on its kind.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Trusts these PEM roots, or else those of the host.
pub fn connector(roots: Option<&str>) -> Result<TlsConnector, Failure> {
    let mut store = RootCertStore::empty();
    match roots {
        Some(pem) => store.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten()),
        None => store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
    };
    if store.is_empty() && roots.is_none() {
        return Err("the leader's host has no root certificates; install the package ca-certificates".into());
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = builder.with_safe_default_protocol_versions()?.with_root_certificates(store).with_no_client_auth();
    Ok(Arc::new(config).into())
}

/// Without `tls`, it speaks plain HTTP.
pub async fn send(
    tls: Option<TlsConnector>,
    request: Request<Bytes>,
    within: Duration,
) -> Result<Response<Bytes>, Failure> {
    send_with_response_limit(ANSWER_MAX_BYTES, tls, request, within).await
}

/// The same for a response that may be larger.
pub async fn send_with_response_limit(
    max_bytes: usize,
    tls: Option<TlsConnector>,
    request: Request<Bytes>,
    within: Duration,
) -> Result<Response<Bytes>, Failure> {
    let answer = tokio::time::timeout(within, Box::pin(connect_and_send(tls, request, max_bytes))).await;
    answer.unwrap_or_else(|_| Err(format!("no response within {} s", within.as_secs()).into()))
}

async fn connect_and_send(
    tls: Option<TlsConnector>,
    request: Request<Bytes>,
    max_bytes: usize,
) -> Result<Response<Bytes>, Failure> {
    let (mut head, body) = request.into_parts();
    let authority = head.uri.authority().ok_or("the URL has no host name")?.clone();
    head.uri = head.uri.path_and_query().ok_or("the URL has no path")?.clone().into();
    head.headers.insert(HOST, authority.as_str().parse()?);
    head.headers.insert(USER_AGENT, format!("wherry/{}", proto::hello::VERSION).parse()?);
    let (host, request) = (authority.host().trim_matches(['[', ']']), Request::from_parts(head, Full::new(body)));
    let socket =
        TcpStream::connect((host, authority.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 }))).await?;
    match tls {
        Some(tls) => exchange(tls.connect(host.to_owned().try_into()?, socket).await?, request, max_bytes).await,
        None => exchange(socket, request, max_bytes).await,
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Full<Bytes>>,
    max_bytes: usize,
) -> Result<Response<Bytes>, Failure> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let (head, body) = sender.send_request(request).await?.into_parts();
    Ok(Response::from_parts(head, Limited::new(body, max_bytes).collect().await?.to_bytes()))
}
