//! One TLS connection between two nodes, with a certificate and a token that serve only once.
//!
//! # Flow
//! The sender writes the token, the receiver acknowledges it, and the sender confirms that. The receiver takes the
//! connection only after the confirmation, so it never takes one that the sender has given up for the relay.

use agent_mirror::Size;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};
use proto::v1::MirrorListener;
use rustls::pki_types::{PrivatePkcs8KeyDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

const SERVER_NAME: &str = "mirror.wherry.invalid";
const TOKEN_BYTES: usize = 32;
/// A further connection replaces the oldest one.
pub const UNAUTHENTICATED_MAX: usize = 32;
const ACCEPT_AGAIN_AFTER: Duration = Duration::from_millis(100);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(5);
const DEAD_AFTER: Duration = Duration::from_secs(20);
const YES: &[u8] = &[1];
/// The sender confirms with the size of its pass. Earlier versions send `YES`, and accept any byte.
const SMALL: u8 = 2;
const LARGE: u8 = 3;

pub type Connection = Box<TlsStream<TcpStream>>;

pub struct Listener {
    socket: TcpListener,
    acceptor: TlsAcceptor,
    pub offer: MirrorListener,
}

impl Listener {
    pub async fn bind(address: Ipv4Addr) -> io::Result<Listener> {
        let socket = TcpListener::bind((address, 0)).await?;
        let made = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]).map_err(io::Error::other)?;
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let config = ServerConfig::builder_with_provider(proto::peer::crypto_provider())
            .with_protocol_versions(&[&TLS13])
            .and_then(|config| config.with_no_client_auth().with_single_cert(vec![made.cert.der().clone()], key.into()))
            .map_err(io::Error::other)?;
        let mut token = vec![0; TOKEN_BYTES];
        getrandom::fill(&mut token).map_err(|error| io::Error::other(error.to_string()))?;
        let offer =
            MirrorListener { address: socket.local_addr()?.to_string(), certificate: made.cert.der().to_vec(), token };
        Ok(Listener { socket, acceptor: Arc::new(config).into(), offer })
    }

    /// Waits for the sender, for ever.
    pub async fn accept(&self) -> (Connection, Option<Size>) {
        loop {
            let mut connection = self.next_authenticated().await;
            if write(&mut connection, YES).await.is_ok()
                && let Ok(size) = connection.read_u8().await
            {
                let size = match size {
                    SMALL => Some(Size::Small),
                    LARGE => Some(Size::Large),
                    _ => None,
                };
                return (connection, size);
            }
        }
    }

    async fn next_authenticated(&self) -> Connection {
        let mut waiting: Vec<BoxFuture<'_, io::Result<Connection>>> = Vec::new();
        loop {
            let is_anyone_waiting = !waiting.is_empty();
            let next = async { select_all(&mut waiting).map(|(outcome, index, _)| (outcome, index)).await };
            tokio::select! {
                biased;
                (outcome, index) = next, if is_anyone_waiting => match outcome {
                    Ok(connection) => return connection,
                    Err(_) => drop(waiting.remove(index)),
                },
                accepted = self.socket.accept() => match accepted {
                    Ok((socket, _)) => waiting.push(self.authenticate(socket).boxed()),
                    Err(_) => sleep(ACCEPT_AGAIN_AFTER).await,
                },
            }
            waiting.drain(..waiting.len().saturating_sub(UNAUTHENTICATED_MAX));
        }
    }

    async fn authenticate(&self, socket: TcpStream) -> io::Result<Connection> {
        let mut connection = self.acceptor.accept(tuned(socket)?).await?;
        let mut token = [0; TOKEN_BYTES];
        connection.read_exact(&mut token).await?;
        let is_right = proto::digest::same(&token, &self.offer.token);
        if is_right { Ok(Box::new(connection.into())) } else { Err(io::ErrorKind::PermissionDenied.into()) }
    }
}

pub async fn connect(to: &MirrorListener, size: Size, within: Duration) -> io::Result<Connection> {
    let address: SocketAddr = to.address.parse().map_err(io::Error::other)?;
    let mut pinned = RootCertStore::empty();
    pinned.add(to.certificate.clone().into()).map_err(io::Error::other)?;
    let config = ClientConfig::builder_with_provider(proto::peer::crypto_provider()).with_protocol_versions(&[&TLS13]);
    let config = Arc::new(config.map_err(io::Error::other)?.with_root_certificates(pinned).with_no_client_auth());
    let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
    let acknowledged = async {
        let socket = tuned(TcpStream::connect(address).await?)?;
        let mut connection: Connection = Box::new(TlsConnector::from(config).connect(name, socket).await?.into());
        write(&mut connection, &to.token).await?;
        connection.read_u8().await.map(|_| connection)
    };
    let mut connection = timeout(within, acknowledged).await??;
    write(&mut connection, &[if size == Size::Large { LARGE } else { SMALL }]).await?;
    Ok(connection)
}

async fn write(connection: &mut Connection, bytes: &[u8]) -> io::Result<()> {
    connection.write_all(bytes).await?;
    connection.flush().await
}

fn tuned(socket: TcpStream) -> io::Result<TcpStream> {
    let options = SockRef::from(&socket);
    options.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE_EVERY).with_interval(KEEPALIVE_EVERY))?;
    options.set_tcp_user_timeout(Some(DEAD_AFTER))?;
    socket.set_nodelay(true)?;
    Ok(socket)
}
