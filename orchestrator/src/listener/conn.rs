//! An established TLS connection and the identity of its peer.
//!
//! I/O fails once the guard evicts the connection. Does no authorization. Used by tonic.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use proto::sync::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::budget::IoBudget;
use super::connection_table::{CloseSignal, ConnectionTable};
use super::guard::Ticket;

/// An anonymous peer's activity is recorded at most this many times per idle timeout, so most reads take no lock.
const HEARD_PART: u32 = 8;

#[derive(Debug)]
pub struct TlsPeer {
    pub address: SocketAddr,
    /// The verified leaf certificate in DER; `None` for an anonymous peer.
    pub certificate: Option<Vec<u8>>,
    /// Where the connection counts as anonymous, until `promote`.
    anonymous: Mutex<Option<(Arc<ConnectionTable>, Ticket)>>,
}

/// A connection's entry in the `ConnectionTable`, released on drop.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    table: Arc<ConnectionTable>,
    ticket: Ticket,
}

/// A TLS connection. Field order matters: the socket is closed before its slot is released.
#[derive(Debug)]
pub struct Conn {
    stream: TlsStream<TcpStream>,
    peer: Arc<TlsPeer>,
    ended: Option<CloseSignal>,
    noted: Option<Instant>,
    reads: IoBudget,
    writes: IoBudget,
    slot: ConnectionSlot,
}

// === impl TlsPeer ===

impl TlsPeer {
    pub fn new(address: SocketAddr, certificate: Option<Vec<u8>>) -> TlsPeer {
        TlsPeer { address, certificate, anonymous: Mutex::default() }
    }

    /// The peer has shown a valid token: its connection now counts like one with a certificate, and may be idle.
    pub fn promote(&self) {
        let anonymous = self.anonymous.lock().take();
        if let Some((table, ticket)) = anonymous {
            table.finish_handshake(ticket, true);
        }
    }
}

// === impl ConnectionSlot ===

impl ConnectionSlot {
    pub(super) fn new(table: Arc<ConnectionTable>, ticket: Ticket) -> ConnectionSlot {
        ConnectionSlot { table, ticket }
    }

    pub(super) fn table(&self) -> &ConnectionTable {
        &self.table
    }

    pub(super) fn ticket(&self) -> Ticket {
        self.ticket
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.table.leave(self.ticket);
    }
}

// === impl Conn ===

impl Conn {
    pub(super) fn new(stream: TlsStream<TcpStream>, peer: TlsPeer, slot: ConnectionSlot, ended: CloseSignal) -> Conn {
        let noted = peer.certificate.is_none().then(Instant::now);
        let peer = TlsPeer { anonymous: Mutex::new(noted.map(|_| (slot.table.clone(), slot.ticket))), ..peer };
        let (reads, writes) = Default::default();
        Conn { stream, peer: Arc::new(peer), ended: Some(ended), noted, reads, writes, slot }
    }

    #[must_use]
    pub fn peer(&self) -> &Arc<TlsPeer> {
        &self.peer
    }

    /// Whether the handshake agreed on HTTP/2.
    #[must_use]
    pub fn is_http2(&self) -> bool {
        self.stream.get_ref().1.alpn_protocol() == Some(b"h2")
    }

    /// Returns an error once the guard has evicted this connection.
    fn poll_ended(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if let Some(ended) = &mut self.ended {
            if Pin::new(ended).poll(cx).is_pending() {
                return Ok(());
            }
            self.ended = None;
            // Close with RST so that the kernel keeps no state for the socket.
            let _ = self.stream.get_ref().0.set_zero_linger();
        }
        Err(io::Error::new(
            io::ErrorKind::ConnectionAborted,
            "the server closed the connection, because it was idle for too long or to make room for a new \
             connection; the client can reconnect",
        ))
    }

    fn note_heard(&mut self) {
        let Some(noted) = &mut self.noted else { return };
        if noted.elapsed() >= self.slot.table.limits().unauthenticated_idle / HEARD_PART {
            *noted = Instant::now();
            self.slot.table.heard(self.slot.ticket);
        }
    }
}

impl Connected for Conn {
    type ConnectInfo = Arc<TlsPeer>;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.peer.clone()
    }
}

impl AsyncRead for Conn {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.poll_ended(cx)?;
        let (Conn { stream, reads, .. }, before) = (&mut *self, buf.filled().len());
        let read = reads.poll(cx, |cx| Pin::new(stream).poll_read(cx, buf).map_ok(|()| buf.filled().len() - before));
        if ready!(read)? > 0 {
            self.note_heard();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Conn {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_ended(cx)?;
        let Conn { stream, writes, .. } = &mut *self;
        writes.poll(cx, |cx| Pin::new(stream).poll_write(cx, buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_ended(cx)?;
        let Conn { stream, writes, .. } = &mut *self;
        writes.poll(cx, |cx| Pin::new(stream).poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_ended(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_ended(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
