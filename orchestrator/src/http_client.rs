//! HTTP and HTTPS to other people's servers: a connection for each request, with limits on time and size. It follows no
//! redirects, and its errors do not quote the URL.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{HOST, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::{Request, Response};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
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
    let given = Vec::from_iter(CertificateDer::pem_slice_iter(roots.unwrap_or_default().as_bytes()).flatten());
    match roots {
        Some(_) => store.add_parsable_certificates(given.clone()),
        None => store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs),
    };
    if store.is_empty() && roots.is_none() {
        return Err("the leader's host has no root certificates; install the package ca-certificates".into());
    }
    let provider = proto::peer::crypto_provider();
    let chains = WebPkiServerVerifier::builder_with_provider(store.into(), provider.clone()).build()?;
    let verifier = Arc::new(Verifier { chains, given });
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()).into())
}

/// Also accepts one of the `given` roots as the server's own certificate, as curl and Git do. OpenSSL marks a self-signed
/// certificate as a CA's, which webpki refuses there.
#[derive(Debug)]
struct Verifier {
    chains: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
}

type Signed = Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let is_current = x509_parser::parse_x509_certificate(own).is_ok_and(|(_, parsed)| {
            let (from, to) = (parsed.validity().not_before.timestamp(), parsed.validity().not_after.timestamp());
            i64::try_from(now.as_secs()).is_ok_and(|now| (from..=to).contains(&now))
        });
        if !is_current || !self.given.contains(own) {
            return self.chains.verify_server_cert(own, intermediates, name, ocsp, now);
        }
        verify_server_name(&ParsedCertificate::try_from(own)?, name).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], own: &CertificateDer<'_>, by: &DigitallySignedStruct) -> Signed {
        self.chains.verify_tls12_signature(message, own, by)
    }

    fn verify_tls13_signature(&self, message: &[u8], own: &CertificateDer<'_>, by: &DigitallySignedStruct) -> Signed {
        self.chains.verify_tls13_signature(message, own, by)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Without `tls`, it speaks plain HTTP.
pub async fn send(
    tls: Option<TlsConnector>,
    request: Request<Bytes>,
    within: Duration,
) -> Result<Response<Bytes>, Failure> {
    Way { tls, proxy: None, max_bytes: ANSWER_MAX_BYTES }.send(request, within).await
}

/// By the variables that `git` reads. With a proxy of another protocol, such as SOCKS, the request goes directly.
pub fn proxy_for(url: &hyper::Uri) -> Option<Intercept> {
    let of = |names: &[&str]| names.iter().find_map(|name| std::env::var(name).ok()).unwrap_or_default();
    let proxies = Matcher::builder()
        .http(of(&["http_proxy", "all_proxy"]))
        .https(of(&["https_proxy", "HTTPS_PROXY", "all_proxy"]))
        .no(of(&["no_proxy", "NO_PROXY"]));
    proxies.build_lossy().intercept(url).filter(|proxy| proxy.uri().scheme_str() == Some("http"))
}

/// How a request is sent.
pub struct Way {
    pub tls: Option<TlsConnector>,
    pub proxy: Option<Intercept>,
    /// Of the response.
    pub max_bytes: usize,
}

impl Way {
    pub async fn send(self, request: Request<Bytes>, within: Duration) -> Result<Response<Bytes>, Failure> {
        let answer = tokio::time::timeout(within, Box::pin(self.connect_and_send(request))).await;
        answer.unwrap_or_else(|_| Err(format!("no response within {} s", within.as_secs()).into()))
    }

    async fn connect_and_send(self, request: Request<Bytes>) -> Result<Response<Bytes>, Failure> {
        let (mut head, body) = request.into_parts();
        let authority = head.uri.authority().ok_or("the URL has no host name")?.clone();
        let port = authority.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        // A proxy gets plain HTTP with the whole URL.
        match self.proxy.as_ref().filter(|_| self.tls.is_none()) {
            Some(proxy) => head.headers.extend(proxy.basic_auth().map(|login| (PROXY_AUTHORIZATION, login.clone()))),
            None => head.uri = head.uri.path_and_query().ok_or("the URL has no path")?.clone().into(),
        }
        head.headers.insert(HOST, authority.as_str().parse()?);
        head.headers.insert(USER_AGENT, format!("wherry/{}", proto::hello::VERSION).parse()?);
        let (host, request) = (authority.host().trim_matches(['[', ']']), Request::from_parts(head, Full::new(body)));
        let mut socket = match &self.proxy {
            Some(proxy) => {
                connect_to_proxy(proxy).await.map_err(|error| format!("the proxy cannot be used: {error}"))?
            }
            None => TcpStream::connect((host, port)).await?,
        };
        let Some(tls) = self.tls else { return exchange(socket, request, self.max_bytes).await };
        if let Some(proxy) = &self.proxy {
            socket = tunnel(socket, proxy, &format!("{}:{port}", authority.host())).await?;
        }
        exchange(tls.connect(host.to_owned().try_into()?, socket).await?, request, self.max_bytes).await
    }
}

async fn connect_to_proxy(proxy: &Intercept) -> Result<TcpStream, Failure> {
    let uri = proxy.uri();
    let host = uri.host().ok_or("its URL has no host name")?;
    Ok(TcpStream::connect((host.trim_matches(['[', ']']), uri.port_u16().unwrap_or(80))).await?)
}

async fn tunnel(socket: TcpStream, proxy: &Intercept, target: &str) -> Result<TcpStream, Failure> {
    let mut request = Request::connect(target).header(HOST, target).body(Full::<Bytes>::default())?;
    request.headers_mut().extend(proxy.basic_auth().map(|login| (PROXY_AUTHORIZATION, login.clone())));
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
    let answer = sender.send_request(request).await?;
    if !answer.status().is_success() {
        return Err(format!("the proxy answered {}", answer.status()).into());
    }
    // In TLS the client speaks first, so nothing has been read ahead.
    let parts = hyper::upgrade::on(answer).await?.downcast::<TokioIo<TcpStream>>();
    Ok(parts.map_err(|_| "the proxy's connection was lost")?.io.into_inner())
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> String {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        String::from_utf8(head).unwrap()
    }

    /// A proxy that is itself the forge behind it, with a certificate as `openssl req -x509` makes it.
    async fn ask(name: &str, last_year: i32, is_trusted: bool) -> Result<Response<Bytes>, Failure> {
        let certificate = || {
            let (key, mut params) =
                (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::new([name.into()]).unwrap());
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            params.not_after = rcgen::date_time_ymd(last_year, 1, 1);
            (params.self_signed(&key).unwrap().der().clone(), key.serialize_der().try_into().unwrap())
        };
        let (own, key) = certificate();
        let trusted = base64::Engine::encode(
            &base64::prelude::BASE64_STANDARD,
            if is_trusted { own.clone() } else { certificate().0 },
        );
        let config = rustls::ServerConfig::builder_with_provider(proto::peer::crypto_provider());
        let config =
            config.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(vec![own], key)?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let proxies = Matcher::builder().https(format!("http://ada:secret@{}", listener.local_addr()?)).build_lossy();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await?;
            let head = read_head(&mut stream).await;
            assert!(
                head.starts_with("CONNECT forge.invalid:443 ") && head.contains("Basic YWRhOnNlY3JldA=="),
                "{head}"
            );
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            let mut stream = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
            assert!(!read_head(&mut stream).await.contains("Basic"));
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await?;
            stream.shutdown().await
        });
        let request = Request::get("https://forge.invalid/api").body(Bytes::new())?;
        let tls =
            Some(connector(Some(&format!("-----BEGIN CERTIFICATE-----\n{trusted}\n-----END CERTIFICATE-----\n")))?);
        Way { tls, proxy: proxies.intercept(request.uri()), max_bytes: 10 }.send(request, Duration::from_secs(60)).await
    }

    #[tokio::test]
    async fn a_self_signed_server_is_reached_through_a_proxy_if_its_very_certificate_is_trusted() {
        assert_eq!(ask("forge.invalid", 4000, true).await.unwrap().body(), "ok");
        for (name, last_year, is_trusted) in
            [("other.invalid", 4000, true), ("forge.invalid", 2000, true), ("forge.invalid", 4000, false)]
        {
            let error = ask(name, last_year, is_trusted).await.unwrap_err().to_string();
            assert!(error.contains("invalid peer certificate"), "{error}");
        }
    }
}
