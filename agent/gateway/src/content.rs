//! The bytes of a response: the gateway's own, a task's, or either of them compressed.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use hyper::body::{Body, Frame, Incoming};

use crate::request_body::NextFrame;
use crate::upstream::Lease;

/// Where a response's bytes come from.
#[derive(Debug)]
pub enum Content {
    Own(Bytes),
    /// The body is hyper's, or else is read from the lease's direct connection.
    Task(Option<Incoming>, Lease),
    Gzip(Box<Gzip>),
}

impl Content {
    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        match self {
            Content::Own(bytes) => Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes))))),
            Content::Task(Some(body), _) => Pin::new(body).poll_frame(cx).map_err(io::Error::other),
            Content::Task(None, lease) => lease.direct_mut().map_or(Poll::Ready(None), |direct| direct.poll_frame(cx)),
            Content::Gzip(gzip) => gzip.poll_frame(cx),
        }
    }

    pub fn length(&self) -> Option<u64> {
        match self {
            Content::Own(bytes) => Some(bytes.len() as u64),
            Content::Task(Some(body), _) => body.size_hint().exact(),
            Content::Task(None, lease) => lease.direct()?.length(),
            Content::Gzip(_) => None,
        }
    }
}

/// Each part is sent on as it comes, so streams stay streams.
#[derive(Debug)]
pub struct Gzip {
    content: Content,
    /// `None` after the end.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl Gzip {
    pub fn new(content: Content) -> Gzip {
        Gzip { content, encoder: Some(GzEncoder::new(Vec::new(), Compression::new(2))) }
    }

    fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        let Some(encoder) = &mut self.encoder else { return Poll::Ready(None) };
        let compressed = match ready!(self.content.poll_frame(cx)?).and_then(|frame| frame.into_data().ok()) {
            Some(data) => {
                encoder.write_all(&data).and_then(|()| encoder.flush()).map(|()| std::mem::take(encoder.get_mut()))
            }
            None => self.encoder.take().map_or(Ok(Vec::new()), GzEncoder::finish),
        };
        Poll::Ready(Some(compressed.map(|bytes| Frame::data(bytes.into()))))
    }
}
