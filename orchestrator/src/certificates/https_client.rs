//! The ACME library's way to a certificate authority.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use tokio_rustls::TlsConnector;

use super::Failure;
use crate::http_client;

const ANSWER_WITHIN: Duration = Duration::from_secs(30);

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
    Ok(http_client::send(Some(tls), request, ANSWER_WITHIN).await?.map(Full::new).into())
}
