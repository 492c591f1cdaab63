//! A plain HTTP/1 connection to a task that the request's own future drives, for requests without a body or an upgrade.
//!
//! hyper's client, which takes all others, runs as a tokio task of its own behind channels. For these requests, which are
//! most, that was a sixth of the gateway's CPU time.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use http::Response;
use http::request::Parts;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::http1_codec::{BodyState, Malformed, read_head, write_request};
use crate::limits::BUFFER_BYTES;
use crate::request_body::NextFrame;

/// Reads begin this small, and grow while the task fills them.
const FIRST_READ_BYTES: usize = 8 << 10;

#[derive(Debug)]
pub struct DirectConnection {
    stream: TcpStream,
    input: BytesMut,
    read_bytes: usize,
    body: BodyState,
    /// False from the start of a request until its response says otherwise.
    is_kept: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum DirectError {
    NotSent,
    /// It may have arrived.
    Unanswered,
    Malformed,
}

impl DirectConnection {
    pub fn new(stream: TcpStream) -> DirectConnection {
        let (input, read_bytes) = (BytesMut::new(), FIRST_READ_BYTES);
        DirectConnection { stream, input, read_bytes, body: BodyState::END, is_kept: true }
    }

    /// Whether it can take a request: the last response was read to its end, and since then the task has neither closed
    /// it nor sent bytes that the next client would take for its answer. Asks the kernel only if that has reported something.
    pub fn is_ready(&self) -> bool {
        self.is_kept
            && self.body == BodyState::END
            && self.input.is_empty()
            && self.stream.try_read(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }

    /// The body comes from `poll_frame`.
    pub async fn send(&mut self, head: &Parts) -> Result<Response<()>, DirectError> {
        self.is_kept = false;
        let mut request = Vec::with_capacity(1_024);
        write_request(head, &mut request);
        // Without its last line it is no request.
        self.stream.write_all(&request).await.map_err(|_| DirectError::NotSent)?;
        drop(request);
        loop {
            let known = self.input.len();
            if !matches!(poll_fn(|cx| self.poll_input(cx)).await, Ok(1..)) {
                return Err(DirectError::Unanswered);
            }
            // A head that trickles in is not parsed again for each byte.
            let new = &self.input[known.saturating_sub(2)..];
            if known > 0 && self.input.len() < BUFFER_BYTES && !has_empty_line(new) {
                continue;
            }
            if let Some(read) = read_head(&mut self.input, &head.method).map_err(|Malformed| DirectError::Malformed)? {
                (self.body, self.is_kept) = (read.body, read.is_kept);
                return Ok(read.response);
            }
        }
    }

    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        loop {
            let frame = self.body.read(&mut self.input).map_err(|Malformed| io::Error::from(ErrorKind::InvalidData))?;
            if self.has_ended() && self.read_bytes > FIRST_READ_BYTES && self.input.is_empty() {
                (self.input, self.read_bytes) = (BytesMut::new(), FIRST_READ_BYTES);
            }
            if frame.is_some() || self.has_ended() {
                return Poll::Ready(frame.map(Ok));
            }
            match (ready!(self.poll_input(cx))?, self.body) {
                (0, BodyState::UntilClosed) => self.body = BodyState::END,
                (0, _) => return Poll::Ready(Some(Err(ErrorKind::UnexpectedEof.into()))),
                _ => {}
            }
        }
    }

    /// Drops what has arrived of the body. If that was all, such as a login's `OK`, the connection can be used again.
    pub fn skip_received(&mut self) {
        while let Ok(Some(_)) = self.body.read(&mut self.input) {}
    }

    pub fn has_ended(&self) -> bool {
        self.body == BodyState::END
    }

    /// What is left of the body, if that is known.
    pub fn length(&self) -> Option<u64> {
        if let BodyState::Length(left) = self.body { Some(left) } else { None }
    }

    fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.input.capacity() - self.input.len() < self.read_bytes / 2 {
            self.input.reserve(self.read_bytes);
        }
        let read = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(cx))?;
        if self.input.len() == self.input.capacity() {
            self.read_bytes = (self.read_bytes * 4).min(BUFFER_BYTES);
        }
        Poll::Ready(Ok(read))
    }
}

fn has_empty_line(bytes: &[u8]) -> bool {
    bytes.windows(2).any(|pair| pair == b"\n\n") || bytes.windows(3).any(|three| three == b"\n\r\n")
}

#[cfg(test)]
mod tests;
