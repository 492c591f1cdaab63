//! A request's body, which either the call reads or the REST layer discards.

use bytes::Bytes;
use http_body_util::BodyExt;
use proto::limits::MESSAGE_MAX_BYTES;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tonic::Status;
use tonic::body::Body;

use crate::access::anonymous_body::AnonymousBody;
use crate::errors;

const DISCARD_WITHIN: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub(super) struct SharedBody(Arc<Mutex<Body>>);

impl SharedBody {
    pub(super) fn new(body: Body) -> SharedBody {
        SharedBody(Arc::new(Mutex::new(body)))
    }

    pub(super) async fn read(self, max_bytes: usize, is_public: bool) -> Result<Vec<u8>, Status> {
        let mut body = self.0.lock().await;
        let (mut whole, mut anonymous) = (Vec::new(), is_public.then(AnonymousBody::default));
        while let Some(frame) = body.frame().await {
            let frame = frame
                .map_err(|_| Status::invalid_argument("the request body is incomplete; send the request again"))?;
            whole.extend_from_slice(&frame.into_data().unwrap_or_default());
            if whole.len() > max_bytes {
                return Err(errors::too_large(&format!("the request body must not be larger than {max_bytes} bytes")));
            }
            anonymous.as_mut().map_or(Ok(()), |body| body.grow_to(whole.len()))?;
        }
        Ok(whole)
    }

    /// A body that is left unread resets the connection, and the client may never see why it was refused.
    pub(super) async fn discard(self) {
        let to_the_end = async {
            let (mut body, mut bytes) = (self.0.lock().await, 0);
            while bytes <= MESSAGE_MAX_BYTES
                && let Some(Ok(frame)) = body.frame().await
            {
                bytes += frame.data_ref().map_or(0, Bytes::len);
            }
        };
        let _ = tokio::time::timeout(DISCARD_WITHIN, to_the_end).await;
    }
}
