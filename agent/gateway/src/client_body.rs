//! A request's body as the client sends it. If the response does not wait for it, its rest is read and discarded.
//!
//! An HTTP/2 stream that is dropped before the client has finished sending is reset. RFC 9113, 8.1 allows that, but
//! clients such as curl 7.88 then report a protocol error instead of the response.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::Version;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::limits::{DISCARD_MAX_BYTES, DISCARD_WITHIN};

#[derive(Debug)]
pub struct ClientBody {
    /// `None` only while it is dropped.
    body: Option<Incoming>,
    is_http2: bool,
}

impl ClientBody {
    pub fn new(body: Incoming, version: Version) -> ClientBody {
        ClientBody { body: Some(body), is_http2: version == Version::HTTP_2 }
    }
}

impl Body for ClientBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.body.as_mut().map_or(Poll::Ready(None), |body| Pin::new(body).poll_frame(cx))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map_or(SizeHint::with_exact(0), Body::size_hint)
    }
}

impl Drop for ClientBody {
    fn drop(&mut self) {
        if let Some(body) = self.body.take_if(|body| self.is_http2 && !body.is_end_stream())
            && let Ok(runtime) = Handle::try_current()
        {
            // The stream stays open meanwhile, so `STREAMS_MAX` also limits the number of these tasks.
            runtime.spawn(timeout(DISCARD_WITHIN, discard(body)));
        }
    }
}

async fn discard(mut body: Incoming) {
    let mut bytes = 0;
    while bytes <= DISCARD_MAX_BYTES
        && let Some(Ok(frame)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}
