//! The zone's UDP and TCP sockets on one address. Anybody on the internet may talk to them.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::spec::Protocol;
use proto::sync::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::answer::Authority;
use super::rate::{RateLimit, network_of};
use crate::dns::packet::Transport;
use crate::network::forwarder::bind;
use crate::sockets::{Registration, Sockets};

/// A name, and room for the options of EDNS.
const QUERY_MAX_BYTES: usize = 1_024;
/// Beyond these the oldest connection is closed, so that idle clients cannot keep resolvers out.
pub const CONNECTIONS_MAX: usize = 256;
pub const CONNECTIONS_PER_NETWORK_MAX: usize = 32;
/// With the two limits above, this bounds the work that one client can cause.
const QUERIES_PER_CONNECTION_MAX: usize = 100;
/// For each query and its answer.
const EXCHANGE_WITHIN: Duration = Duration::from_secs(5);
/// Pause after a socket's error, usually because file descriptors ran out.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// Echo, daytime, chargen, time and kpasswd answer any packet, so one forged query would begin an endless exchange.
const TALKATIVE_PORTS: [u16; 5] = [7, 13, 19, 37, 464];

/// What the listeners of all addresses share.
#[derive(Debug, Clone)]
pub(super) struct Shared {
    pub authority: watch::Receiver<Arc<Authority>>,
    pub rate: Arc<Mutex<RateLimit>>,
}

/// Serves until it is dropped.
#[derive(Debug)]
pub(super) struct Listener {
    pub address: SocketAddr,
    _tasks: [AbortOnDropHandle<()>; 2],
    _registration: Registration,
}

impl Listener {
    pub(super) fn open(sockets: &Sockets, address: SocketAddr, shared: &Shared) -> io::Result<Listener> {
        let bind_both = || {
            let mut both = bind(Protocol::Tcp, Some(address.ip()), address.port()..=address.port())?;
            let bound = both.first().map(socket2::Socket::local_addr).transpose()?.and_then(|at| at.as_socket());
            let port = bound.unwrap_or(address).port();
            both.extend(bind(Protocol::Udp, Some(address.ip()), port..=port)?);
            Ok(both)
        };
        let (both, _registration) = sockets.open(format!("zone {address}"), bind_both)?;
        let [tcp, udp] = <[socket2::Socket; 2]>::try_from(both).map_err(|_| io::ErrorKind::InvalidInput)?;
        let (tcp, udp) = (TcpListener::from_std(tcp.into())?, UdpSocket::from_std(udp.into())?);
        let address = tcp.local_addr()?;
        let tasks = [tokio::spawn(serve_udp(udp, shared.clone())), tokio::spawn(serve_tcp(tcp, shared.clone()))];
        Ok(Listener { address, _tasks: tasks.map(AbortOnDropHandle::new), _registration })
    }
}

/// Resolvers ask in pairs and triples, so a counter would give one of them the same address first each time.
fn turn() -> usize {
    getrandom::u32().unwrap_or_default() as usize
}

async fn serve_udp(socket: UdpSocket, shared: Shared) {
    let mut packet = vec![0; QUERY_MAX_BYTES];
    loop {
        let Ok((length, client)) = socket.recv_from(&mut packet).await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        if TALKATIVE_PORTS.contains(&client.port()) {
            continue;
        }
        let is_allowed = shared.rate.lock().allows(client.ip(), Instant::now());
        let authority = Arc::clone(&shared.authority.borrow());
        let reply = match is_allowed {
            true => authority.respond(&packet[..length], Transport::Udp, turn()),
            false => authority.respond_briefly(&packet[..length]),
        };
        if let Some(reply) = reply {
            // The client asks again.
            let _ = socket.send_to(&reply, client).await;
        }
    }
}

async fn serve_tcp(listener: TcpListener, shared: Shared) {
    let mut open: VecDeque<(u32, AbortOnDropHandle<_>)> = VecDeque::new();
    loop {
        let Ok((stream, client)) = listener.accept().await else {
            sleep(ERROR_PAUSE).await;
            continue;
        };
        let network = network_of(client.ip());
        open.retain(|(_, connection)| !connection.is_finished());
        let of_network = Vec::from_iter((0..open.len()).filter(|at| open[*at].0 == network));
        if of_network.len() >= CONNECTIONS_PER_NETWORK_MAX {
            open.remove(of_network[0]);
        } else if open.len() >= CONNECTIONS_MAX {
            open.pop_front();
        }
        open.push_back((network, AbortOnDropHandle::new(tokio::spawn(serve_client(stream, shared.authority.clone())))));
    }
}

async fn serve_client(mut stream: TcpStream, authority: watch::Receiver<Arc<Authority>>) -> io::Result<()> {
    for _ in 0..QUERIES_PER_CONNECTION_MAX {
        timeout(EXCHANGE_WITHIN, exchange(&mut stream, &authority)).await??;
    }
    Ok(())
}

async fn exchange(stream: &mut TcpStream, authority: &watch::Receiver<Arc<Authority>>) -> io::Result<()> {
    let length = Some(usize::from(stream.read_u16().await?)).filter(|length| *length <= QUERY_MAX_BYTES);
    let mut packet = vec![0; length.ok_or(io::ErrorKind::InvalidData)?];
    stream.read_exact(&mut packet).await?;
    let reply = authority.borrow().respond(&packet, Transport::Tcp, turn()).ok_or(io::ErrorKind::InvalidData)?;
    let length = u16::try_from(reply.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &reply].concat()).await
}
