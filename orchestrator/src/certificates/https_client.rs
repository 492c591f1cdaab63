//! The ACME library's way to a certificate authority. It notes how long a busy authority asks its clients to wait, which
//! the library's errors do not tell.

use std::cell::Cell;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::header::RETRY_AFTER;
use hyper::{HeaderMap, Request, StatusCode};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use tokio_rustls::TlsConnector;

use super::Failure;
use crate::http_client;

const ANSWER_WITHIN: Duration = Duration::from_secs(30);

tokio::task_local! {
    /// For each order, because all share one client and a rate limit may concern one name only.
    static ASKED_WAIT: Cell<Option<Duration>>;
}

/// Runs requests, within which `asked_wait` works.
pub(super) fn noting_waits<T>(requests: impl Future<Output = T>) -> impl Future<Output = T> {
    ASKED_WAIT.scope(Cell::new(None), requests)
}

/// The `Retry-After` of the latest answer, if that was a refusal.
pub(super) fn asked_wait() -> Option<Duration> {
    ASKED_WAIT.try_with(Cell::get).ok().flatten()
}

pub(super) struct HttpsClient(TlsConnector);

impl HttpsClient {
    pub(super) fn trusting(roots: Option<&str>) -> Result<HttpsClient, Failure> {
        http_client::connector(roots).map(HttpsClient)
    }
}

impl HttpClient for HttpsClient {
    fn request(&self, request: Request<BodyWrapper<Bytes>>) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let (tls, url) = (self.0.clone(), request.uri().clone());
        Box::pin(async move {
            send(tls, request).await.map_err(|error| Error::Other(format!("cannot reach {url}: {error}").into()))
        })
    }
}

async fn send(tls: TlsConnector, request: Request<BodyWrapper<Bytes>>) -> Result<BytesResponse, Failure> {
    let (head, body) = request.into_parts();
    let request = Request::from_parts(head, body.collect().await?.to_bytes());
    let answer = http_client::send(Some(tls), request, ANSWER_WITHIN).await?;
    let is_busy = matches!(answer.status(), StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE);
    let wait = retry_after(answer.headers(), SystemTime::now()).filter(|_| is_busy);
    // Nobody asks for it outside an order.
    let _ = ASKED_WAIT.try_with(|asked| asked.set(wait));
    Ok(answer.map(Full::new).into())
}

/// Seconds or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    let until = || Some(httpdate::parse_http_date(text).ok()?.duration_since(now).unwrap_or_default());
    text.parse().ok().map(Duration::from_secs).or_else(until)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_given_in_seconds_or_as_a_date() {
        let seconds = |text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            retry_after(&headers, SystemTime::UNIX_EPOCH).map(|wait| wait.as_secs())
        };
        assert_eq!(["120", "Thu, 01 Jan 1970 01:00:00 GMT", "soon"].map(seconds), [Some(120), Some(3_600), None]);
    }
}
