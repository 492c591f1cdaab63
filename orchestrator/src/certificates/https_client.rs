//! HTTPS to an ACME authority: a connection for each request, with limits on time and size.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{HOST, USER_AGENT};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::task::AbortOnDropHandle;

use super::Failure;

const ANSWER_WITHIN: Duration = Duration::from_secs(30);
const ANSWER_MAX_BYTES: usize = 128 << 10;
/// Debian, Fedora, SUSE, Alpine.
const HOST_ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(super) struct HttpsClient(TlsConnector);

impl HttpsClient {
    pub(super) fn trusting(roots: Option<&str>) -> Result<HttpsClient, Failure> {
        let pem = roots.map(Vec::from).or_else(|| HOST_ROOTS.iter().find_map(|path| std::fs::read(path).ok()));
        let pem = pem.ok_or("the leader's host has no root certificates; install the package ca-certificates")?;
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = builder.with_safe_default_protocol_versions()?.with_root_certificates(store).with_no_client_auth();
        Ok(HttpsClient(Arc::new(config).into()))
    }
}

impl HttpClient for HttpsClient {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let (tls, url) = (self.0.clone(), request.uri().clone());
        Box::pin(async move {
            let answer = tokio::time::timeout(ANSWER_WITHIN, send(tls, request)).await;
            let answer = answer.unwrap_or_else(|_| Err("no answer in time".into()));
            answer.map_err(|error| Error::Other(format!("cannot reach {url}: {error}").into()))
        })
    }
}

async fn send(tls: TlsConnector, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Failure> {
    let (mut head, body) = request.into_parts();
    let body = Full::new(body.collect().await?.to_bytes());
    let authority = head.uri.authority().ok_or("it names no host")?.clone();
    head.uri = head.uri.path_and_query().ok_or("it has no path")?.clone().into();
    head.headers.insert(HOST, authority.as_str().parse()?);
    head.headers.insert(USER_AGENT, format!("wherry/{}", proto::hello::VERSION).parse()?);
    let host = authority.host().trim_matches(['[', ']']);
    let socket = TcpStream::connect((host, authority.port_u16().unwrap_or(443))).await?;
    let stream = tls.connect(host.to_owned().try_into()?, socket).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
    let (head, body) = sender.send_request(Request::from_parts(head, body)).await?.into_parts();
    let body = Limited::new(body, ANSWER_MAX_BYTES).collect().await?.to_bytes();
    Ok(Response::from_parts(head, Full::new(body)).into())
}
