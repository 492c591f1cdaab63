//! TLS client connections to a cluster, with failover between server addresses.

use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{AlertDescription, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use sha2::{Digest, Sha256};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::transport::{Channel, Endpoint, Uri};

use super::key::PrivateKey;
use crate::id::ClusterId;
use crate::identity::server_name;
use crate::sync::Mutex;

/// Time for one address to accept a connection and shake hands.
const CONNECT_WITHIN: Duration = Duration::from_secs(3);
/// Time after which the next address is tried beside one that has not answered yet.
const NEXT_AFTER: Duration = Duration::from_millis(300);

/// A server whose clock is far ahead takes every certificate for expired, and a new token would only hide that.
pub const EXPIRY_REMEDY: &str = "check the server's clock with `date -u` on its host, and correct it if it is wrong. \
    If it is right, join again with a new token";

/// How the client verifies the server's certificate.
#[derive(Debug, Clone)]
pub enum Trust {
    /// The server's chain must include, and be signed by, a CA certificate with this SHA-256.
    Pin([u8; 32]),
    /// The server's certificate must be signed by this CA (DER).
    Authority(Vec<u8>),
}

/// A client's private key and certificate.
#[derive(Debug)]
pub struct Credentials {
    pub key: PrivateKey,
    /// The certificate in DER.
    pub certificate: Vec<u8>,
}

/// A client's handle to a cluster's servers: addresses, credentials and the shared gRPC channel.
#[derive(Debug)]
pub struct Remote {
    // A separate `Arc`, because the channel's connector holds it; holding `Remote` would be a reference cycle.
    dial: Arc<Dial>,
    /// Incremented whenever the credentials change.
    shown: watch::Sender<u64>,
    /// Incremented on each failover to the next server.
    turn: AtomicU64,
    /// The shared channel, with the values of `shown` and `turn` when it was created.
    channel: Mutex<Option<((u64, u64), Channel)>>,
}

#[derive(Debug)]
struct Dial {
    addresses: Mutex<Addresses>,
    cluster: ClusterId,
    trust: Trust,
    mine: Mutex<Option<Arc<Credentials>>>,
    /// Index of the address to try first: the last one that worked, or the one after a failure.
    next: AtomicUsize,
}

#[derive(Debug)]
struct Addresses {
    /// Configured by the operator. Listed first and never dropped.
    named: Vec<String>,
    /// Reported by the cluster.
    learned: Vec<String>,
}

// === impl Addresses ===

impl Addresses {
    fn all(&self) -> Vec<String> {
        let more = self.learned.iter().filter(|address| !self.named.contains(address));
        self.named.iter().chain(more).cloned().collect()
    }
}

// === impl Remote ===

impl Remote {
    /// `addresses` are `HOST:PORT`. Without credentials the client connects anonymously.
    pub fn new(addresses: Vec<String>, cluster: ClusterId, trust: Trust, mine: Option<Credentials>) -> Remote {
        let mine = Mutex::new(mine.map(Arc::new));
        let addresses = Mutex::new(Addresses { named: addresses, learned: Vec::new() });
        let dial = Dial { addresses, cluster, trust, mine, next: AtomicUsize::new(0) };
        Remote { dial: Arc::new(dial), shown: watch::channel(0).0, turn: AtomicU64::new(0), channel: Mutex::default() }
    }

    /// The addresses as a comma-separated list, for messages.
    pub fn shown(&self) -> String {
        self.addresses().join(", ")
    }

    /// Every address that is tried, in this order.
    pub fn addresses(&self) -> Vec<String> {
        self.dial.addresses()
    }

    /// Replaces the addresses learned from the cluster; configured ones stay. Returns true if they changed.
    pub fn learn(&self, servers: Vec<String>) -> bool {
        let mut addresses = self.dial.addresses.lock();
        let is_news = addresses.learned != servers;
        addresses.learned = servers;
        is_news
    }

    /// Sets the credentials that new connections present.
    pub fn show(&self, mine: Credentials) {
        *self.dial.mine.lock() = Some(Arc::new(mine));
        self.shown.send_modify(|count| *count += 1);
    }

    /// A watch channel that fires when the credentials change.
    pub fn shown_now(&self) -> watch::Receiver<u64> {
        self.shown.subscribe()
    }

    /// The shared, lazily connected channel. New credentials or a failover replace it; running calls keep the old one.
    pub fn channel(&self, endpoint: Endpoint) -> Channel {
        let now = (*self.shown.borrow(), self.turn());
        let mut kept = self.channel.lock();
        match &*kept {
            Some((with, channel)) if *with == now => channel.clone(),
            _ => {
                let channel = self.new_channel(endpoint);
                *kept = Some((now, channel.clone()));
                channel
            }
        }
    }

    /// The failover counter. Read it before a call, and give it to `pass_over` if the call fails.
    pub fn turn(&self) -> u64 {
        self.turn.load(Ordering::Relaxed)
    }

    /// Fails over to the next server, because the current one was removed or knows no leader. Concurrent calls with the
    /// same `turn` advance only once.
    pub fn pass_over(&self, turn: u64) {
        if self.turn.compare_exchange(turn, turn + 1, Ordering::Relaxed, Ordering::Relaxed).is_ok() {
            self.dial.next.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A channel with its own connection, so that a slow stream cannot use up the shared HTTP/2 flow-control window.
    pub fn new_channel(&self, endpoint: Endpoint) -> Channel {
        let dial = Arc::clone(&self.dial);
        endpoint.connect_timeout(self.connect_within()).connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let dial = Arc::clone(&dial);
            async move { dial.connect().await.map(TokioIo::new) }
        }))
    }

    /// The longest that `connect` may take.
    pub fn connect_within(&self) -> Duration {
        CONNECT_WITHIN * u32::try_from(self.addresses().len()).unwrap_or(1).max(1)
    }

    /// Connects to the first address that responds, starting with the last one that worked.
    pub async fn connect(&self) -> io::Result<TlsStream<TcpStream>> {
        self.dial.connect().await
    }
}

// === impl Dial ===

impl Dial {
    fn addresses(&self) -> Vec<String> {
        self.addresses.lock().all()
    }

    async fn connect(&self) -> io::Result<TlsStream<TcpStream>> {
        let config = Arc::new(self.config()?);
        let name = ServerName::try_from(server_name(self.cluster)).map_err(io::Error::other)?;
        let first = self.next.load(Ordering::Relaxed);
        let mut problems = Vec::new();
        let addresses = self.addresses();
        let mut untried = (0..addresses.len()).map(|offset| (first + offset) % addresses.len());
        let mut attempts = tokio::task::JoinSet::new();
        loop {
            if let Some(at) = untried.next() {
                // Advance first, so that if this attempt is cancelled the next one starts elsewhere.
                self.next.store(at + 1, Ordering::Relaxed);
                let (address, config, name) = (addresses[at].clone(), config.clone(), name.clone());
                attempts.spawn(async move {
                    (at, tokio::time::timeout(CONNECT_WITHIN, connect_one(&address, config, name)).await)
                });
            }
            let Ok(ended) = tokio::time::timeout(NEXT_AFTER, attempts.join_next()).await else { continue };
            match ended.transpose()? {
                Some((at, Ok(Ok(stream)))) => {
                    self.next.store(at, Ordering::Relaxed);
                    return Ok(stream);
                }
                Some((at, Ok(Err(error)))) => problems.push(format!("{}: {}", addresses[at], explain(&error))),
                Some((at, Err(_))) => {
                    problems.push(format!("{}: no answer within {} s", addresses[at], CONNECT_WITHIN.as_secs()));
                }
                None => break,
            }
        }
        Err(io::Error::other(problems.join("; ")))
    }

    fn config(&self) -> io::Result<ClientConfig> {
        let provider = super::crypto_provider();
        let verifier: Arc<dyn ServerCertVerifier> = match &self.trust {
            Trust::Pin(pin) => Arc::new(Pinned { pin: *pin, provider: provider.clone() }),
            Trust::Authority(der) => verifier_of(der, &provider).map_err(io::Error::other)?,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(io::Error::other)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mine = self.mine.lock().clone();
        let mut config = match mine {
            None => builder.with_no_client_auth(),
            Some(mine) => {
                let chain = vec![CertificateDer::from(mine.certificate.clone())];
                let key = PrivateKeyDer::Pkcs8(mine.key.for_tls());
                builder.with_client_auth_cert(chain, key).map_err(io::Error::other)?
            }
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        // No session resumption, so that every connection presents the current certificate.
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}

async fn connect_one(
    address: &str,
    config: Arc<ClientConfig>,
    name: ServerName<'static>,
) -> io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let mut stream = TlsConnector::from(config).connect(name, stream).await?;
    // In TLS 1.3 the server verifies the client certificate after the client's handshake completes. Wait for its first
    // bytes: if they are an alert, writing first would lose the reason for the rejection.
    if stream.fill_buf().await?.is_empty() {
        return Err(io::Error::other("the server closed the connection without responding; try again"));
    }
    Ok(stream)
}

/// The certificates of a PEM file, in DER.
pub fn certificates_in(pem: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    use rustls::pki_types::pem::PemObject;
    CertificateDer::pem_slice_iter(pem).flatten().map(|certificate| certificate.to_vec())
}

fn verifier_of(
    authority: &[u8],
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<WebPkiServerVerifier>, Box<dyn std::error::Error + Send + Sync>> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from(authority.to_vec()))?;
    Ok(WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build()?)
}

/// Verifies the server against the CA pinned by a join token. The CA must be in the server's chain.
#[derive(Debug)]
struct Pinned {
    pin: [u8; 32],
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Pinned {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let pinned = chain.iter().find(|c| Sha256::digest(c.as_ref()).as_slice() == self.pin);
        let authority = pinned.ok_or(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        let verifier = verifier_of(authority, &self.provider).map_err(|e| rustls::Error::General(e.to_string()))?;
        verifier.verify_server_cert(leaf, &[], name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("TLS 1.3 only".to_owned()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// Describes a connection error: cause and remedy for TLS errors, otherwise the innermost message.
pub fn explain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut at = Some(error);
    let mut words = error.to_string();
    while let Some(one) = at {
        if let Some(tls) = one.downcast_ref::<rustls::Error>() {
            return in_words(tls);
        }
        words = one.to_string();
        // `io::Error::source` skips the wrapped error itself, so use `get_ref`.
        let inner = one.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        at = match inner {
            Some(inner) => Some(inner as &(dyn std::error::Error + 'static)),
            None => one.source(),
        };
    }
    words
}

/// Describes a failed gRPC call: the connection error if there was one, otherwise the server's message.
pub fn explain_status(status: &tonic::Status) -> String {
    match std::error::Error::source(status) {
        Some(cause) => explain(cause),
        None => status.message().to_owned(),
    }
}

fn in_words(error: &rustls::Error) -> String {
    use CertificateError as C;
    match error {
        rustls::Error::InvalidCertificate(
            C::UnknownIssuer | C::BadSignature | C::NotValidForName | C::NotValidForNameContext { .. },
        ) => "the server at this address belongs to another cluster, or the connection is being intercepted: \
             check the address; if the address is correct, do not continue"
            .to_owned(),
        rustls::Error::InvalidCertificate(C::Expired | C::ExpiredContext { .. }) => {
            "the server's certificate has expired: compare the clocks of both hosts".to_owned()
        }
        rustls::Error::InvalidCertificate(C::NotValidYet | C::NotValidYetContext { .. }) => {
            "the server's certificate is not valid yet: compare the clocks of both hosts".to_owned()
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateExpired) => {
            format!("the server reports that this client's certificate has expired: {EXPIRY_REMEDY}")
        }
        rustls::Error::AlertReceived(
            AlertDescription::UnknownCA | AlertDescription::BadCertificate | AlertDescription::DecryptError,
        ) => "the server reports that this client's certificate belongs to another cluster: check the address, \
             or join with a token from the server's cluster"
            .to_owned(),
        rustls::Error::InvalidMessage(_) => "the service at that address does not use TLS: check the port".to_owned(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cause_is_found_however_deep_it_lies() {
        let tls = rustls::Error::AlertReceived(AlertDescription::CertificateExpired);
        let deep = io::Error::other(io::Error::other(tls));
        for advice in ["check the server's clock", "join again with a new token"] {
            assert!(explain(&deep).contains(advice), "{}", explain(&deep));
        }
        assert_eq!(explain(&io::Error::other("plain")), "plain");
    }

    #[tokio::test]
    async fn a_channel_does_not_keep_alive_what_it_came_from() {
        let remote = Arc::new(Remote::new(vec!["127.0.0.1:1".into()], ClusterId(1), Trust::Pin([0; 32]), None));
        let dial = Arc::downgrade(&remote.dial);
        let channel = remote.channel(Endpoint::from_static("http://server.wherry"));
        drop(remote);
        assert!(dial.upgrade().is_some(), "a channel that is used can connect");
        drop(channel);
        // The channel's worker ends in its own time.
        while dial.upgrade().is_some() {
            tokio::task::yield_now().await;
        }
    }

    #[test]
    fn what_is_learned_stands_behind_what_was_named_and_is_replaced() {
        let named = vec!["a:1".to_owned(), "b:1".to_owned()];
        let remote = Remote::new(named, ClusterId(1), Trust::Pin([0; 32]), None);
        let learn = |servers: &[&str]| remote.learn(servers.iter().map(|s| (*s).to_owned()).collect());
        assert!(learn(&["b:1", "c:1"]));
        assert!(!learn(&["b:1", "c:1"]));
        assert_eq!(remote.addresses(), ["a:1", "b:1", "c:1"]);
        assert!(learn(&["d:1"]));
        assert_eq!(remote.shown(), "a:1, b:1, d:1");
    }

    #[test]
    fn a_server_of_no_use_is_passed_over_once_however_many_notice() {
        let remote = Remote::new(vec!["a:1".into(), "b:1".into()], ClusterId(1), Trust::Pin([0; 32]), None);
        let turn = remote.turn();
        remote.pass_over(turn);
        remote.pass_over(turn);
        assert_eq!((remote.turn(), remote.dial.next.load(Ordering::Relaxed)), (turn + 1, 1));
    }

    #[tokio::test]
    async fn every_address_is_tried_and_named() {
        let closed = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = closed.local_addr().expect("an address").to_string();
        drop(closed);
        let remote = Remote::new(vec![address.clone(), "127.0.0.1:1".into()], ClusterId(1), Trust::Pin([0; 32]), None);
        let error = remote.connect().await.expect_err("nobody is there").to_string();
        assert!(error.contains(&address) && error.contains("127.0.0.1:1"), "{error}");
    }
}
