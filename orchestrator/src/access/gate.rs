//! A tower layer that authenticates and authorizes every gRPC call.
//!
//! Never decodes messages. Attaches a `CallContext` to the request, and ends streams whose caller loses permission.

use proto::id::ClusterId;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::{Layer, Service};

use super::authenticator::Authenticator;
use super::token_uses::TokenUses;
use super::{CallContext, Caller, Refusals, RevocableBody, rights};
use crate::engine::State;
use crate::raft::Clock;

#[derive(Debug, Clone)]
pub struct Gate {
    authenticator: Arc<Authenticator>,
    refusals: Refusals,
    uses: Option<TokenUses>,
}

// === impl Gate ===

impl Gate {
    /// For a unix socket that only its owner can open: every caller is local.
    pub fn local(state: watch::Receiver<Arc<State>>, clock: Arc<dyn Clock>, refusals: Refusals) -> Gate {
        Gate { authenticator: Arc::new(Authenticator::local(state, clock)), refusals, uses: None }
    }

    /// For a TLS listener: callers are identified by certificate, or are anonymous without one.
    pub fn remote(
        state: watch::Receiver<Arc<State>>,
        clock: Arc<dyn Clock>,
        refusals: Refusals,
        joins: Option<ClusterId>,
    ) -> Gate {
        Gate { authenticator: Arc::new(Authenticator::remote(state, clock, joins)), refusals, uses: None }
    }

    pub fn recording(self, uses: TokenUses) -> Gate {
        Gate { uses: Some(uses), ..self }
    }
}

impl<S> Layer<S> for Gate {
    type Service = Gated<S>;
    fn layer(&self, inner: S) -> Gated<S> {
        Gated { gate: self.clone(), inner }
    }
}

#[derive(Debug, Clone)]
pub struct Gated<S> {
    gate: Gate,
    inner: S,
}

impl<S> Service<Request<Body>> for Gated<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Gate { authenticator, refusals, uses } = &self.gate;
        let authorized = CallContext::new(authenticator, refusals, &request).and_then(|context| {
            // A forwarded call was noted by the server that was shown the token.
            if let (Some(uses), Caller::Program { token, .. } | Caller::Console { token, .. }) =
                (uses, context.caller())
                && context.is_direct()
            {
                uses.note(*token, &authenticator.state(), authenticator.clock.wall());
            }
            match rights::allow(context.caller(), request.uri().path()) {
                Ok(()) => Ok(Arc::new(context)),
                // Not audited: anonymous callers could fill the Raft log, and an unknown method denies nothing.
                Err(why) if *context.caller() == Caller::Nobody || why.code() == tonic::Code::Unimplemented => Err(why),
                Err(why) => Err(context.refused("", String::new(), why)),
            }
        });
        let context = match authorized {
            Ok(context) => context,
            Err(status) => {
                tracing::debug!(call = request.uri().path(), %status, "refused");
                return Box::pin(async move { Ok(status.into_http()) });
            }
        };
        request.extensions_mut().insert(context.clone());
        // The answer to `SignOut` comes after its caller has lost all permissions.
        if !context.is_direct() || context.name() == "SignOut" {
            return Box::pin(self.inner.call(request));
        }
        let (of_request, of_response) = (context.clone().ended(), context.ended());
        let request = request.map(|inner| RevocableBody::request(inner, of_request));
        let answer = self.inner.call(request);
        Box::pin(async move {
            let response = answer.await?;
            Ok(response.map(|inner| RevocableBody::response(inner, of_response)))
        })
    }
}
