//! Gives each call the size limit of its row in `proto::calls`. tonic itself has one limit for a whole service.

use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::server::NamedService;
use tower::Service;

/// Wraps a server that tonic has generated. Such a server is always ready, and cheap to clone.
#[derive(Debug, Clone)]
pub struct SizeLimited<S> {
    server: S,
    with_limit: fn(S, usize) -> S,
}

impl<S> SizeLimited<S> {
    /// `with_limit` is the server's `max_decoding_message_size`, which is in no trait.
    pub fn new(server: S, with_limit: fn(S, usize) -> S) -> Self {
        SizeLimited { server, with_limit }
    }
}

impl<S: NamedService> NamedService for SizeLimited<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<Request<Body>> + Clone> Service<Request<Body>> for SizeLimited<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> S::Future {
        let max_bytes = proto::calls::request_max_bytes(request.uri().path());
        (self.with_limit)(self.server.clone(), max_bytes).call(request)
    }
}
