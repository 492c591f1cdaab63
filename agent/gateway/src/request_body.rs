//! A request's body on its way to a task: counted, limited, and never held as a whole.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Timeout, timeout};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::client_body::ClientBody;
use crate::clients::ClientConnection;
use crate::error_page::ErrorPage;

/// Not every server answers `Expect: 100-continue`.
const CONTINUE_WITHIN: Duration = Duration::from_secs(1);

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
pub struct RequestBody(Option<(ClientBody, Arc<Upload>)>, Option<HeldBack>);

type HeldBack = Pin<Box<Timeout<WaitForCancellationFutureOwned>>>;

impl RequestBody {
    pub fn new(body: ClientBody, max_bytes: u64, client: &Arc<ClientConnection>) -> RequestBody {
        let body = (!body.is_end_stream()).then(|| {
            let (bytes, waits_for_client, failure) = Default::default();
            (body, Arc::new(Upload { bytes, waits_for_client, failure, max_bytes, client: Arc::clone(client) }))
        });
        RequestBody(body, None)
    }

    /// Reads nothing from the client until the token is cancelled, or the task has been silent for a moment.
    pub fn hold_back(&mut self) -> CancellationToken {
        let go_on = CancellationToken::new();
        self.1 = Some(Box::pin(timeout(CONTINUE_WITHIN, go_on.clone().cancelled_owned())));
        go_on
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
        if let Some(held_back) = &mut self.1 {
            let _ = ready!(held_back.as_mut().poll(cx));
            self.1 = None;
        }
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
