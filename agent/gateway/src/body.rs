//! Bodies on their way through: counted, limited, and never held as a whole.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::{Sleep, sleep};

use crate::compress::Gzip;
use crate::connection::ClientConnection;
use crate::error_page::ErrorPage;
use crate::exchange::Record;
use crate::upstream::Lease;

pub type NextFrame = Poll<Option<io::Result<Frame<Bytes>>>>;

/// How far a request's body has come.
#[derive(Debug)]
pub struct Upload {
    pub bytes: AtomicU64,
    pub waits_for_client: AtomicBool,
    pub failure: OnceLock<ErrorPage>,
    max_bytes: u64,
    client: Arc<ClientConnection>,
}

#[derive(Debug, Default)]
pub struct RequestBody(Option<(Incoming, Arc<Upload>)>);

impl RequestBody {
    pub fn new(body: Incoming, max_bytes: u64, client: &Arc<ClientConnection>) -> RequestBody {
        RequestBody((!body.is_end_stream()).then(|| {
            let (bytes, waits_for_client, failure) = Default::default();
            (body, Arc::new(Upload { bytes, waits_for_client, failure, max_bytes, client: Arc::clone(client) }))
        }))
    }

    /// `None` if there is no body.
    pub fn upload(&self) -> Option<Arc<Upload>> {
        self.0.as_ref().map(|(_, upload)| Arc::clone(upload))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let Some((body, upload)) = &mut self.0 else { return Poll::Ready(None) };
        let next = Pin::new(body).poll_frame(cx);
        upload.waits_for_client.store(next.is_pending(), Relaxed);
        let fail = |page| Err(io::Error::other(upload.failure.get_or_init(|| page).1));
        Poll::Ready(match ready!(next).map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => {
                upload.client.progress.fetch_add(1, Relaxed);
                let total = upload.bytes.fetch_add(data.len() as u64, Relaxed) + data.len() as u64;
                Some(if total > upload.max_bytes { fail(ErrorPage::LARGE_BODY) } else { Ok(Frame::data(data)) })
            }
            // Trailers are dropped: a service might take them for headers, which no check has seen.
            Some(Ok(Err(_))) | None => None,
            Some(Err(_)) => Some(fail(ErrorPage::BAD_BODY)),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}

/// Where a response's bytes come from.
#[derive(Debug)]
pub enum Content {
    Own(Bytes),
    Task(Incoming, Lease),
    Gzip(Box<Gzip>),
}

impl Content {
    pub fn poll_frame(&mut self, cx: &mut Context<'_>) -> NextFrame {
        match self {
            Content::Own(bytes) => Poll::Ready((!bytes.is_empty()).then(|| Ok(Frame::data(std::mem::take(bytes))))),
            Content::Task(body, _) => Pin::new(body).poll_frame(cx).map_err(io::Error::other),
            Content::Gzip(gzip) => gzip.poll_frame(cx),
        }
    }

    pub fn length(&self) -> Option<u64> {
        match self {
            Content::Own(bytes) => Some(bytes.len() as u64),
            Content::Task(body, _) => body.size_hint().exact(),
            Content::Gzip(_) => None,
        }
    }
}

/// Measures for how long a count has stood still, to the second.
#[derive(Debug, Default)]
pub struct Stall {
    seen: u64,
    quiet: Duration,
}

impl Stall {
    pub const TICK: Duration = Duration::from_secs(1);

    pub fn tick(&mut self, count: u64) -> Duration {
        self.quiet =
            if std::mem::replace(&mut self.seen, count) == count { self.quiet + Self::TICK } else { Duration::ZERO };
        self.quiet
    }
}

#[derive(Debug)]
pub struct ResponseBody {
    content: Content,
    record: Record,
    /// Made only for a body that has to be waited for.
    timer: Option<(Pin<Box<Sleep>>, Stall)>,
}

impl ResponseBody {
    pub fn new(content: Content, record: Record) -> ResponseBody {
        ResponseBody { content, record, timer: None }
    }

    fn poll_idle_timeout(&mut self, cx: &mut Context<'_>) -> NextFrame {
        let (timer, stall) = self.timer.get_or_insert_with(|| (Box::pin(sleep(Stall::TICK)), Stall::default()));
        loop {
            ready!(timer.as_mut().poll(cx));
            let quiet = stall.tick(self.record.sample.sent + self.record.received());
            if self.record.route.as_ref().is_none_or(|route| quiet >= route.idle_timeout) {
                return Poll::Ready(Some(Err(io::ErrorKind::TimedOut.into())));
            }
            timer.set(sleep(Stall::TICK));
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> NextFrame {
        let Poll::Ready(next) = self.content.poll_frame(cx) else { return self.poll_idle_timeout(cx) };
        if let Some(Ok(frame)) = &next {
            self.record.sample.sent += frame.data_ref().map_or(0, Bytes::len) as u64;
            self.record.client.progress.fetch_add(1, Relaxed);
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        match &self.content {
            // Trailers may follow the last byte.
            Content::Task(body, _) => body.is_end_stream(),
            other => other.length() == Some(0),
        }
    }

    fn size_hint(&self) -> SizeHint {
        self.content.length().map(SizeHint::with_exact).unwrap_or_default()
    }
}
