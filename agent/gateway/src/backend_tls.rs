//! TLS towards a container that speaks nothing else, or towards a server.
//!
//! A container's certificate is not checked: such programs make their own, and the cluster's network already decides who
//! has an address. Servers are reached outside that network, so theirs is.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// For HTTP/1.1 and HTTP/2.
static CONFIGS: LazyLock<[Result<Arc<ClientConfig>, Error>; 2]> =
    LazyLock::new(|| [false, true].map(|http2| config(http2, None)));

pub async fn connect(stream: TcpStream, http2: bool, ca: Option<&str>) -> io::Result<BackendTls> {
    let config = if ca.is_some() { config(http2, ca) } else { CONFIGS[usize::from(http2)].clone() };
    let config = config.map_err(io::Error::other)?;
    TlsConnector::from(config).connect(ServerName::from(stream.peer_addr()?.ip()), stream).await.map(BackendTls)
}

/// Takes a close without TLS's `close_notify` for the end of the stream, as browsers do. Many small servers end a body
/// that way. One with a length, or in chunks, is still noticed if it is cut short.
#[derive(Debug)]
pub struct BackendTls(TlsStream<TcpStream>);

impl AsyncRead for BackendTls {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.0).poll_read(cx, buf) {
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for BackendTls {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

fn config(http2: bool, ca: Option<&str>) -> Result<Arc<ClientConfig>, Error> {
    let builder =
        ClientConfig::builder_with_provider(proto_tls::crypto_provider()).with_safe_default_protocol_versions()?;
    let verifying = match ca {
        Some(pem) => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
            builder.with_root_certificates(roots)
        }
        None => builder.dangerous().with_custom_certificate_verifier(Arc::new(AnyCertificate)),
    };
    let mut config = verifying.with_no_client_auth();
    config.alpn_protocols = vec![if http2 { "h2" } else { "http/1.1" }.into()];
    Ok(Arc::new(config))
}

/// Reads no certificate at all, since many that programs make for themselves are not valid X.509 version 3.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        proto_tls::crypto_provider().signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::ServerConfig;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    #[tokio::test]
    async fn with_a_ca_only_its_certificate_for_that_address_is_accepted() {
        let [own, other, elsewhere] = ["127.0.0.1", "127.0.0.1", "127.0.0.2"]
            .map(|ip| rcgen::generate_simple_self_signed([ip.to_owned()]).unwrap());
        for (shown, trusted, is_accepted) in
            [(&own, &own, true), (&other, &own, false), (&elsewhere, &elsewhere, false)]
        {
            let key = PrivatePkcs8KeyDer::from(shown.signing_key.serialize_der());
            let builder =
                ServerConfig::builder_with_provider(proto_tls::crypto_provider()).with_safe_default_protocol_versions();
            let config =
                builder.unwrap().with_no_client_auth().with_single_cert(vec![shown.cert.der().clone()], key.into());
            let (listener, ca) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), pem(trusted.cert.der()));
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let server = TlsAcceptor::from(Arc::new(config.unwrap())).accept(listener.accept().await.unwrap().0);
            assert_eq!(tokio::join!(Box::pin(connect(client, true, Some(&ca))), server).0.is_ok(), is_accepted);
        }
    }

    fn pem(der: &[u8]) -> String {
        let text = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, der);
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
    }
}
