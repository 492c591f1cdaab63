//! REST in front of the gate: a JSON request becomes a gRPC call, and its answer JSON or server-sent events.
//!
//! Routes, JSON and the OpenAPI description all come from the compiled schema, so a new call needs no code here.
//! Decides nothing: rights, audit, forwarding and validation are those of the gRPC call.

mod body;
mod console;
mod from_json;
mod openapi;
mod request;
mod response;
mod routes;
mod to_json;
mod webhook;

use futures_util::future::{BoxFuture, Either};
use proto::calls::METRICS;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Method, Request, Response, header};
use tower::{Layer, Service};

use crate::errors;
use body::SharedBody;
use routes::Route;

const DESCRIPTION_PATH: &str = "/v1/openapi.json";
const GRPC: &str = "application/grpc";
const JSON: &str = "application/json";
const EVENTS: &str = "text/event-stream";
/// With the time for discarding a body, below the gRPC server's own timeout, which answers with HTTP status 200.
const ANSWER_WITHIN: Duration = Duration::from_secs(24);

#[derive(Debug, Clone, Copy)]
pub struct Rest;

#[derive(Debug, Clone)]
pub struct RestService<S>(S);

impl<S> Layer<S> for Rest {
    type Service = RestService<S>;
    fn layer(&self, inner: S) -> Self::Service {
        RestService(inner)
    }
}

impl<S> Service<Request<Body>> for RestService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send + 'static, Error: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let is_for_console = console::enter(&mut request);
        let kind = request.headers().get(header::CONTENT_TYPE);
        if !is_for_console && kind.is_some_and(|kind| kind.as_bytes().starts_with(GRPC.as_bytes())) {
            return Either::Left(self.0.call(request));
        }
        let request = request.map(SharedBody::new);
        let (path, body) = (request.uri().path(), request.body().clone());
        let at_once = |response| Either::Right(std::future::ready(Ok(response)));
        let response = match routes::find(request.method(), path) {
            Ok(route) => Either::Left(translate(Some(route), self.0.call(request::to_grpc(route, request)))),
            Err(_) if let Some(route) = webhook::route(&request) => {
                Either::Left(translate(Some(route), self.0.call(webhook::to_grpc(route, request))))
            }
            Err(allowed) if is_for_console => {
                at_once(console::file(&request).unwrap_or_else(|| response::no_route(&allowed)))
            }
            Err(_) if path.starts_with(METRICS) => {
                Either::Left(translate(None, self.0.call(request.map(|_| Body::empty()))))
            }
            Err(_) if path == DESCRIPTION_PATH && request.method() == Method::GET => {
                at_once(response::with_type(JSON, openapi::DESCRIPTION.clone()))
            }
            Err(allowed) => at_once(response::no_route(&allowed)),
        };
        Either::Right(Box::pin(async move {
            let response = response.await;
            body.discard().await;
            response
        }))
    }
}

/// Without a route the answer is plain HTTP already, unless it is an error.
async fn translate<E>(
    route: Option<&'static Route>,
    answer: impl Future<Output = Result<Response<Body>, E>>,
) -> Result<Response<Body>, E> {
    let Ok(answer) = tokio::time::timeout(ANSWER_WITHIN, answer).await else {
        return Ok(response::error(&Status::deadline_exceeded(
            "the request timed out, so its outcome is unknown; check whether it took effect before you repeat it",
        )));
    };
    let answer = answer?;
    Ok(match (errors::in_headers(answer.headers()), route) {
        (Some(status), _) => response::error(&status),
        (None, Some(route)) => response::from_grpc(&route.call, answer.into_body()).await,
        (None, None) => answer,
    })
}
