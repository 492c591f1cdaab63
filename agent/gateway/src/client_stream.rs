//! A client's socket, whose first bytes can be looked at before it is known who will read them.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;

use crate::limits::{HEAD_MAX_BYTES, Permit};
use crate::proxy_protocol::{self, ProxyHeader};

/// Up to this size, a copy and `send` cost less than `writev`.
const COPIED_MAX_BYTES: usize = 4_096;
const LINGER: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct ClientStream {
    /// `None` only while it is dropped.
    socket: Option<(TcpStream, Permit)>,
    read_ahead: BytesMut,
}

impl ClientStream {
    pub fn new(socket: TcpStream, permit: Permit) -> ClientStream {
        ClientStream { socket: Some((socket, permit)), read_ahead: BytesMut::new() }
    }

    pub fn socket(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        Ok(Pin::new(&mut self.socket.as_mut().ok_or(io::ErrorKind::NotConnected)?.0))
    }

    /// Reads until `decide` can tell something from the bytes so far.
    async fn peek<T>(&mut self, mut decide: impl FnMut(&[u8]) -> Option<T>) -> io::Result<T> {
        loop {
            if let Some(decision) = decide(&self.read_ahead) {
                return Ok(decision);
            }
            let (socket, permit) = self.socket.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            self.read_ahead.reserve(2_048);
            permit.share.charge(self.read_ahead.capacity());
            if self.read_ahead.len() > HEAD_MAX_BYTES || socket.read_buf(&mut self.read_ahead).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Consumes the PROXY header.
    pub async fn proxied_client(&mut self) -> io::Result<Option<SocketAddr>> {
        let header = self.peek(|bytes| Some(proxy_protocol::parse(bytes)).filter(|h| *h != ProxyHeader::Incomplete));
        let ProxyHeader::Complete { length, client } = header.await? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        self.read_ahead.advance(length);
        Ok(client)
    }

    /// Whether it begins with HTTP/2's preface.
    pub async fn is_http2(&mut self) -> io::Result<bool> {
        self.peek(|bytes| bytes.first_chunk().map(|start| start == b"PRI ")).await
    }

    /// The name in the TLS ClientHello; empty if it has none or is not valid.
    pub async fn server_name(&mut self) -> io::Result<String> {
        let (mut acceptor, mut fed) = (Box::<rustls::server::Acceptor>::default(), 0);
        self.peek(|bytes| {
            while fed < bytes.len() {
                let Ok(read @ 1..) = acceptor.read_tls(&mut &bytes[fed..]) else { return Some(String::new()) };
                fed += read;
                if let Some(hello) = acceptor.accept().transpose() {
                    return Some(
                        hello.ok().and_then(|h| Some(h.client_hello().server_name()?.to_owned())).unwrap_or_default(),
                    );
                }
            }
            None
        })
        .await
    }
}

/// Closing with unread input would reset the connection, and the client would not see why its upload was refused.
impl Drop for ClientStream {
    fn drop(&mut self) {
        if let Some((mut socket, permit)) = self.socket.take()
            && socket.try_read(&mut [0; 64]).is_ok_and(|read| read == 64)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move {
                let _ = socket.shutdown().await;
                let _ = tokio::time::timeout(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await;
                drop(permit);
            });
        }
    }
}

impl AsyncRead for ClientStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.read_ahead.is_empty() {
            let (socket, permit) = self.socket.as_mut().ok_or(io::ErrorKind::NotConnected)?;
            let (before, read) = (buf.filled().len(), Pin::new(socket).poll_read(cx, buf));
            permit.share.charge(buf.filled().len() - before);
            return read;
        }
        let bytes = std::mem::take(&mut self.read_ahead);
        let (now, later) = bytes.split_at(bytes.len().min(buf.remaining()));
        buf.put_slice(now);
        self.read_ahead.extend_from_slice(later);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.socket()?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        if length > COPIED_MAX_BYTES {
            return self.socket()?.poll_write_vectored(cx, slices);
        }
        let mut joined = Vec::with_capacity(length);
        slices.iter().for_each(|slice| joined.extend_from_slice(slice));
        self.poll_write(cx, &joined)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket()?.poll_shutdown(cx)
    }
}
