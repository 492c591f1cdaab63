//! A connection to the API's unix socket that also takes the `:authority` of gRPC's C library (Python, Ruby, C++).
//!
//! That library sends the socket's path, percent-encoded, and the `h2` crate resets each such call. It sends the header
//! uncompressed, so each `%` can be replaced in passing: no length changes, and nothing is buffered.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tonic::transport::server::{Connected, UdsConnectInfo};

/// RFC 9113, sections 3.4, 4.1 and 6.2.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
/// The name as a literal, after its length (RFC 7541, section 5.2).
const NAME: &[u8] = b"\x0a:authority";

#[derive(Debug)]
pub struct UnixConn {
    stream: UnixStream,
    position: Position,
}

/// Where the next byte from the client stands.
#[derive(Debug, Clone, Copy)]
enum Position {
    Preface(usize),
    FrameHead([u8; FRAME_HEAD_BYTES], usize),
    Headers(usize, Field),
    Skip(usize),
}

#[derive(Debug, Clone, Copy)]
enum Field {
    /// So many bytes of `NAME` have matched.
    Name(usize),
    LongLength,
    Value(u8),
}

impl Field {
    fn next(self, byte: &mut u8) -> Field {
        match (self, *byte) {
            (Field::Name(at), 127) if at == NAME.len() => Field::LongLength,
            (Field::Name(at), length @ 1..127) if at == NAME.len() => Field::Value(length),
            (Field::Name(at), byte) if NAME.get(at) == Some(&byte) => Field::Name(at + 1),
            (Field::LongLength, more @ ..128) => Field::Value(127 + more),
            (Field::Value(left @ 1..), read) => {
                *byte = if read == b'%' { b'-' } else { read };
                Field::Value(left - 1)
            }
            _ => Field::Name(0),
        }
    }
}

impl Position {
    fn repair(&mut self, mut bytes: &mut [u8]) {
        while let Some(&byte) = bytes.first() {
            let (taken, next) = match *self {
                Position::Preface(at) if at == PREFACE.len() => (0, Position::Skip(0)),
                Position::Preface(at) if PREFACE[at] == byte => (1, Position::Preface(at + 1)),
                // HTTP/1.
                Position::Preface(_) => (0, Position::Skip(usize::MAX)),
                Position::Skip(0) | Position::Headers(0, _) => (0, Position::FrameHead([0; _], 0)),
                Position::Skip(left) => (left.min(bytes.len()), Position::Skip(left.saturating_sub(bytes.len()))),
                Position::Headers(left, field) => (1, Position::Headers(left - 1, field.next(&mut bytes[0]))),
                Position::FrameHead([a, b, c, kind, ..], FRAME_HEAD_BYTES) => {
                    let length = u32::from_be_bytes([0, a, b, c]) as usize;
                    (
                        0,
                        if kind == HEADERS {
                            Position::Headers(length, Field::Name(0))
                        } else {
                            Position::Skip(length)
                        },
                    )
                }
                Position::FrameHead(mut head, at) => {
                    head[at] = byte;
                    (1, Position::FrameHead(head, at + 1))
                }
            };
            (*self, bytes) = (next, &mut bytes[taken..]);
        }
    }
}

// === impl UnixConn ===

impl From<UnixStream> for UnixConn {
    fn from(stream: UnixStream) -> UnixConn {
        UnixConn { stream, position: Position::Preface(0) }
    }
}

impl Connected for UnixConn {
    type ConnectInfo = UdsConnectInfo;

    fn connect_info(&self) -> UdsConnectInfo {
        self.stream.connect_info()
    }
}

impl AsyncRead for UnixConn {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.position.repair(&mut buf.filled_mut()[before..]);
        read
    }
}

impl AsyncWrite for UnixConn {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_authority_changes_however_the_bytes_arrive() {
        let frame = |kind, value: &[u8]| [&[0, 0, 19, kind, 0, 0, 0, 0, 1, 0x40], NAME, b"\x05", value, b"%"].concat();
        let stream = |start: &[u8], value: &[u8]| {
            [start, &frame(0, b"a%2Fb"), &frame(HEADERS, value), &frame(0, b"a%2Fb")].concat()
        };
        for (start, wanted) in [(PREFACE, b"a-2Fb"), (b"PUT /", b"a%2Fb")] {
            for size in 1..120 {
                let (mut bytes, mut position) = (stream(start, b"a%2Fb"), Position::Preface(0));
                bytes.chunks_mut(size).for_each(|chunk| position.repair(chunk));
                assert_eq!(bytes, stream(start, wanted));
            }
        }
    }
}
