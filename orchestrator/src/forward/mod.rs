//! Forwards leader-only calls to the leader along with the caller's identity, so that clients can use any server.
//!
//! # Guarantees
//! A unary call is retried if the leader changes meanwhile; request ids keep changes from being applied twice. A stream
//! ends with UNAVAILABLE when its server loses leadership, and the client reopens it.
//!
//! # Caveats
//! Never decodes messages. Runs after `access::Gate`, so calls are already authorized. A call may wait here for a
//! leader; if this server is elected, the call is authorized again against its up-to-date State.

mod relay;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use proto::calls::{CallRoute, control, route};
use proto::compat::causes::ASK_AGAIN;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::MetadataValue;
use tower::{Layer, Service, ServiceExt};

use crate::access::{CallContext, RevocableBody};
use crate::not_leader::is_not_leading;
use crate::raft::{Leadership, Peers, RaftTerm};

/// How long a call waits for a reachable leader.
const LEADER_WITHIN: Duration = Duration::from_secs(8);
/// The same for a client that can ask other servers. This server may be the only one that is cut off, or was removed.
const LEADER_BRIEFLY_WITHIN: Duration = Duration::from_secs(1);
/// Delay between forwarding attempts.
const AGAIN: Duration = Duration::from_millis(50);
/// Answered locally if the client asks for a stale read.
const GET_SNAPSHOT: &str = control::GetSnapshot.call;

/// A tower layer that forwards calls to the leader while this server is a follower.
#[derive(Debug, Clone)]
pub struct Forward {
    leadership: watch::Receiver<Leadership>,
    peers: Arc<Peers>,
}

// === impl Forward ===

impl Forward {
    pub fn new(leadership: watch::Receiver<Leadership>, peers: Arc<Peers>) -> Forward {
        Forward { leadership, peers }
    }

    /// Waits until a leader is known, or fails at `end`.
    async fn leader(&self, end: Instant) -> Result<Leader, Status> {
        let mut leadership = self.leadership.clone();
        let known = leadership.wait_for(|l| l.leading().is_some() || l.leader().is_some_and(|p| !p.address.is_empty()));
        match tokio::time::timeout_at(end, known).await {
            Ok(Ok(found)) => Ok(match &*found {
                Leadership::Leading(term) => Leader::Here(*term),
                Leadership::Following { leader } => {
                    Leader::There(leader.clone().map(|p| p.address).unwrap_or_default())
                }
            }),
            Ok(Err(_)) => Err(Status::unavailable("this server is shutting down; try another server")),
            Err(_) => Err(no_leader(
                "the cluster has no leader, because a majority of the servers cannot reach each other; bring the \
                 unreachable servers back online (`ctl get servers --stale` shows their last known state)",
            )),
        }
    }

    /// Resolves when another server than the one at `address` leads. A leader that is cut off closes no connection.
    async fn replaced(mut self, address: String) -> Status {
        let _ = self
            .leadership
            .wait_for(|l| l.leading().is_some() || l.leader().is_some_and(|p| p.address != address))
            .await;
        Status::unavailable(format!("another server is now the leader{ASK_AGAIN}"))
    }

    /// Asks the leader at `address`, for as long as it leads.
    async fn ask(&self, address: &str, request: &relay::BufferedRequest) -> Result<Response<Body>, String> {
        tokio::select! {
            answer = relay::ask(&self.peers, address, request.for_another()) => answer,
            status = self.clone().replaced(address.to_owned()) => Err(status.message().to_owned()),
        }
    }

    /// Resolves when this server does not lead in this term any more.
    async fn no_longer(self, term: RaftTerm) -> Status {
        let mut leadership = self.leadership.clone();
        let _ = leadership.wait_for(|l| l.leading().is_none_or(|t| t.term != term.term)).await;
        Status::unavailable(format!("this server is no longer the leader{ASK_AGAIN}"))
    }
}

/// Until when a call that arrives now may wait for a leader.
fn wait_until(request: &Request<Body>) -> Instant {
    let can_fail_over = request.headers().contains_key(proto::CAN_FAIL_OVER);
    Instant::now() + if can_fail_over { LEADER_BRIEFLY_WITHIN } else { LEADER_WITHIN }
}

fn no_leader(message: impl Into<String>) -> Status {
    let mut status = Status::unavailable(message);
    status.metadata_mut().insert(proto::NO_LEADER, MetadataValue::from_static("1"));
    status
}

#[derive(Debug)]
enum Leader {
    Here(RaftTerm),
    There(String),
}

impl<S> Layer<S> for Forward {
    type Service = Forwarding<S>;
    fn layer(&self, inner: S) -> Forwarding<S> {
        Forwarding { forward: self.clone(), inner }
    }
}

/// A service wrapped by the `Forward` layer.
#[derive(Debug, Clone)]
pub struct Forwarding<S> {
    forward: Forward,
    inner: S,
}

/// The service that answers a call on this server.
trait LocalService: Service<Request<Body>, Response = Response<Body>> + Clone {}
impl<S: Service<Request<Body>, Response = Response<Body>> + Clone> LocalService for S {}

type Handled<E> = Result<Response<Body>, E>;
type Answering<E> = Pin<Box<dyn Future<Output = Handled<E>> + Send>>;

impl<S> Service<Request<Body>> for Forwarding<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Answering<S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let route = match request.uri().path() {
            GET_SNAPSHOT if request.headers().contains_key(proto::STALE) => CallRoute::Here,
            path => route(path),
        };
        // Use the instance that `poll_ready` was called on, and leave the clone in its place.
        let next = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, next);
        if route == CallRoute::Here {
            return Box::pin(inner.call(request));
        }
        let forward = self.forward.clone();
        let leads = forward.leadership.borrow().leading().copied();
        match (route, leads) {
            (CallRoute::Leader | CallRoute::Command, _) => {
                Box::pin(once(forward, inner, request, route == CallRoute::Command))
            }
            // This server is the leader, so the request needs no buffering.
            (_, Some(term)) => Box::pin(here(forward, inner, request, term)),
            (_, None) => Box::pin(stream(forward, inner, request, route)),
        }
    }
}

/// Answers a stream as long as this server leads.
async fn here<S: LocalService>(
    forward: Forward,
    mut inner: S,
    request: Request<Body>,
    term: RaftTerm,
) -> Handled<S::Error> {
    let response = inner.call(request).await?;
    Ok(response.map(|body| RevocableBody::response(body, forward.no_longer(term))))
}

/// Runs a unary call on the leader, retrying across leader changes.
async fn once<S: LocalService>(
    forward: Forward,
    inner: S,
    request: Request<Body>,
    mut as_command: bool,
) -> Handled<S::Error> {
    let end = wait_until(&request);
    let kept = match relay::BufferedRequest::of(request).await {
        Ok(kept) => kept,
        Err(status) => return Ok(status.into_http()),
    };
    loop {
        let response = match forward.leader(end).await {
            Err(status) => return Ok(status.into_http()),
            Ok(Leader::Here(_)) => by_this(inner.clone(), &kept).await?,
            Ok(Leader::There(_)) if std::mem::take(&mut as_command) => {
                let response = by_this(inner.clone(), &kept).await?;
                if is_not_leading(response.headers()) {
                    continue;
                }
                response
            }
            Ok(Leader::There(address)) => match forward.ask(&address, &kept).await {
                Ok(response) => response,
                Err(problem) => {
                    if Instant::now() + AGAIN >= end {
                        return Ok(no_leader(format!("the leader cannot be reached: {problem}")).into_http());
                    }
                    tokio::time::sleep(AGAIN).await;
                    continue;
                }
            },
        };
        if !is_not_leading(response.headers()) || Instant::now() + AGAIN >= end {
            return Ok(response);
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Authorizes the call again and handles it on this server.
async fn by_this<S: LocalService>(inner: S, kept: &relay::BufferedRequest) -> Handled<S::Error> {
    if let Err(status) = kept.still() {
        return Ok(status.into_http());
    }
    let mut inner = inner.ready_oneshot().await?;
    inner.call(kept.again()).await
}

/// Runs a streaming call on the current leader, without retries.
async fn stream<S: LocalService>(
    forward: Forward,
    inner: S,
    request: Request<Body>,
    route: CallRoute,
) -> Handled<S::Error> {
    match forward.leader(wait_until(&request)).await {
        Err(status) => Ok(status.into_http()),
        Ok(Leader::Here(term)) => match CallContext::of(request.extensions()).and_then(|call| call.still()) {
            Err(status) => Ok(status.into_http()),
            Ok(()) => {
                let inner = inner.ready_oneshot().await?;
                here(forward, inner, request, term).await
            }
        },
        Ok(Leader::There(address)) => {
            let passed = tokio::select! {
                passed = relay::pass(&forward.peers, &address, request, route == CallRoute::LeaderStream) => passed,
                status = forward.clone().replaced(address.clone()) => return Ok(status.into_http()),
            };
            match passed {
                Ok(response) => Ok(response.map(|body| RevocableBody::response(body, forward.replaced(address)))),
                Err(problem) => Ok(no_leader(format!("the leader cannot be reached: {problem}")).into_http()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Gate, Refusals};
    use crate::engine::command::Enrolling;
    use crate::engine::model::{Grant, Ranges, Token};
    use crate::engine::{Command, STATE_VERSION, Stamped, State, apply};
    use crate::listener::TlsPeer;
    use crate::pki::authority::Authority;
    use crate::pki::sealer::Sealer;
    use crate::raft::{Clock, SystemClock};
    use proto::id::ClusterId;
    use proto::identity::{CertificateName, OperatorName, OperatorRole, Subject};
    use proto::peer::PrivateKey;
    use proto::revision::{Epoch, Time, Wall};
    use std::convert::Infallible;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tonic::Code;

    /// A State that knows an operator, the same once she is revoked, and her certificate.
    fn known_and_revoked(clock: &dyn Clock) -> ([Arc<State>; 2], Vec<u8>) {
        let (cluster, now) = (ClusterId(7), clock.wall());
        let dir = tempfile::tempdir().expect("a temporary directory");
        let sealer = Sealer::open(&dir.path().join("seal.key"), true).expect("a key");
        let authority = Authority::found(cluster, now, &sealer).expect("founded");
        let authority = Authority::open(&authority, cluster, &sealer).expect("opens");
        let key = PrivateKey::generate().expect("a key").public().to_vec();
        let (name, hash): (OperatorName, _) = ("ada".parse().expect("a name"), "0".repeat(64));
        let (subject, until) = (Subject::Operator(name.clone()), Wall(now.0 + 3_600_000));
        let shown = CertificateName { cluster, subject: subject.clone(), epoch: Epoch(1), until };
        let certificate = authority.issue(&shown, &key, now).expect("issued");
        let grant = Grant::Operator { role: OperatorRole::Admin, project: None, name, more_roles: Vec::new() };
        let token = Token {
            id: 1,
            hash: hash.clone(),
            grant,
            uses: 1,
            used: 0,
            made: now,
            expires: until,
            history: Default::default(),
        };
        let mut states = vec![State::empty()];
        for command in [
            Command::Bootstrap { cluster, ranges: Ranges::default() },
            Command::RaiseVersion { to: STATE_VERSION },
            Command::PutToken { token },
            Command::Enrol { token: 1, hash, who: Enrolling::Operator, key },
            Command::RevokeIdentity { subject },
        ] {
            let mut state = states[states.len() - 1].clone();
            apply(&mut state, &Stamped { at: Time(0), wall: now, request: None, by: None, command });
            states.push(state);
        }
        let revoked = states.pop().map(Arc::new).expect("there are several");
        ([states.pop().map(Arc::new).expect("there are several"), revoked], certificate)
    }

    /// The call was authorized on arrival, against a State that has since changed.
    #[tokio::test(start_paused = true)]
    async fn a_call_that_waited_for_a_leader_is_looked_at_again_by_the_one_that_this_server_became() {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
        let ([known, revoked], certificate) = known_and_revoked(&*clock);
        for path in ["/wherry.v1.Control/ApplyProject", "/wherry.v1.Control/PutBlob", "/wherry.v1.Control/WatchEvents"]
        {
            for (later, wanted) in [(known.clone(), (1, None)), (revoked.clone(), (0, Some(Code::Unauthenticated)))] {
                let (states, state) = watch::channel(known.clone());
                let (leads, leadership) = watch::channel(Leadership::Following { leader: None });
                let carried_out = Arc::new(AtomicU32::new(0));
                let counted = carried_out.clone();
                let inner = tower::service_fn(move |_: Request<Body>| {
                    counted.fetch_add(1, Ordering::Relaxed);
                    std::future::ready(Ok::<_, Infallible>(Response::new(Body::empty())))
                });
                let gate = Gate::remote(state, clock.clone(), Refusals::new().0, None);
                let mut service = gate.layer(Forward::new(leadership, Arc::default()).layer(inner));
                let mut request = Request::new(Body::empty());
                *request.uri_mut() = path.parse().expect("a path");
                let (address, certificate) = (([192, 0, 2, 7], 40_001).into(), Some(certificate.clone()));
                request.extensions_mut().insert(Arc::new(TlsPeer::new(address, certificate)));
                let answer = tokio::spawn(service.call(request));
                tokio::time::sleep(LEADER_WITHIN / 2).await;
                states.send_replace(later);
                leads.send_replace(Leadership::Leading(RaftTerm::begin(1, Time(0), &*clock)));
                let Ok(answer) = answer.await.expect("no panic");
                let refused = Status::from_header_map(answer.headers()).map(|status| status.code());
                assert_eq!((carried_out.load(Ordering::Relaxed), refused), wanted, "{path}");
            }
        }
    }
}
