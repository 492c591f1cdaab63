//! One connection: admits it, reads one request, holds a blocking query, and answers. Each step has a deadline.
//!
//! Connections are not kept alive. They never leave the node, and an idle one would use up its task's quota.

use std::convert::Infallible;
use std::hash::{BuildHasher, RandomState};
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use proto_model::discovery::DiscoveryApi;
use proto_model::id::{ProjectName, TaskId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::directory::{Caller, Directory};
use crate::message::{Answer, Refusal, Request};
use crate::quota::{CONNECTIONS, Quota, Share, Turn, Turns, UNSENT_BYTES};
use crate::state::State;
use crate::{cloud_map, consul, eureka};

/// For the head, and again for the body.
pub const REQUEST_MAX_BYTES: usize = 16 << 10;
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
const ANSWER_READ_WITHIN: Duration = Duration::from_secs(10);
/// Closing a socket with unread input resets it, and the client could lose the refusal.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_MAX_BYTES: u64 = 1 << 20;

/// What all connections use.
#[derive(Debug)]
pub struct Shared {
    pub state: State,
    /// Cancelled once the registry has been taken over.
    pub opened: CancellationToken,
    /// Blocking queries are answered at once from then on.
    pub closing: CancellationToken,
    connections: Quota,
    unsent: Quota,
    turns: Turns,
    started: Instant,
}

#[derive(Debug)]
pub struct Connection {
    shared: Arc<Shared>,
    api: DiscoveryApi,
    address: Ipv4Addr,
    project: ProjectName,
    task: TaskId,
    turn: Arc<Turn>,
    /// The same socket, to notice that the client of a blocking query has gone.
    watched: TcpStream,
    _place: Share,
    unsent: OnceLock<Share>,
}

impl Shared {
    pub fn new(state: State) -> Shared {
        let (opened, closing, turns) = Default::default();
        Shared {
            state,
            opened,
            closing,
            connections: Quota::new(CONNECTIONS),
            unsent: Quota::new(UNSENT_BYTES),
            turns,
            started: Instant::now(),
        }
    }
}

impl Connection {
    pub fn admit(
        shared: &Arc<Shared>,
        api: DiscoveryApi,
        address: Ipv4Addr,
        watched: TcpStream,
    ) -> Result<Connection, Refusal> {
        let caller = shared.state.directory.borrow().caller(address);
        let caller = caller.filter(|caller| caller.may_use(api)).ok_or_else(|| forbidden(api))?;
        let (project, task) = (caller.project().clone(), caller.id);
        let place = shared.connections.take(&project, task, 1);
        let _place = place.ok_or_else(|| {
            Refusal::too_many("too many connections to service discovery are open; close unused connections")
        })?;
        let (turn, unsent) = (shared.turns.of(task), OnceLock::new());
        Ok(Connection { shared: Arc::clone(shared), api, address, project, task, turn, watched, _place, unsent })
    }

    pub async fn serve(self, mut stream: TcpStream) {
        self.shared.opened.cancelled().await;
        let (this, answered) = (&self, &Notify::new());
        let service = service_fn(|request| async move {
            let response = this.respond(request).await;
            answered.notify_one();
            Ok::<_, Infallible>(response)
        });
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new()).header_read_timeout(REQUEST_WITHIN).max_buf_size(REQUEST_MAX_BYTES);
        http.keep_alive(false).half_close(true).title_case_headers(true);
        tokio::select! {
            // hyper itself refuses what is not HTTP.
            _ = http.serve_connection(TokioIo::new(&mut stream), service) => {}
            () = async { answered.notified().await; sleep(ANSWER_READ_WITHIN).await } => return,
        }
        close(stream, "").await;
    }

    async fn respond(&self, request: http::Request<Incoming>) -> Response<Full<Bytes>> {
        let outcome = async { self.answer_when_due(&read(request, self.shared.started.elapsed()).await?).await }.await;
        let (answer, index) = outcome.unwrap_or_else(|refusal| (refused(self.api, refusal), 1));
        let has_type = self.api != DiscoveryApi::Consul || !answer.body.is_empty();
        let mut response = Response::new(Full::from(answer.body));
        *response.status_mut() = answer.status;
        let headers = response.headers_mut();
        if has_type {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(answer.content_type));
        }
        if self.api == DiscoveryApi::Consul {
            headers.insert("x-consul-index", index.into());
            headers.insert("x-consul-knownleader", HeaderValue::from_static("true"));
            headers.insert("x-consul-lastcontact", HeaderValue::from_static("0"));
        }
        response
    }

    /// Returns the answer with its index. While it waits, it keeps only a hash of what the client has.
    async fn answer_when_due(&self, request: &Request) -> Result<(Answer, u64), Refusal> {
        let (hashes, mut waiting) = (RandomState::new(), None);
        loop {
            let (answer, index) = self.turn.run(|| self.answer_now(request)).await?;
            let hash = hashes.hash_one(&answer.body);
            let (known, deadline) = *waiting.get_or_insert((hash, Instant::now() + answer.wait.unwrap_or_default()));
            if hash != known || Instant::now() >= deadline || self.shared.closing.is_cancelled() {
                let share = self.shared.unsent.take(&self.project, self.task, answer.body.len());
                let share = share.ok_or_else(|| {
                    Refusal::too_many("too many responses are still waiting for clients to read them; retry later")
                })?;
                self.unsent.get_or_init(|| share);
                return Ok((answer, index));
            }
            drop(answer);
            let mut directory = self.shared.state.directory.subscribe();
            let differs = |now: &Directory| self.caller(now).is_none_or(|caller| caller.view.index != index);
            let changed = async { directory.wait_for(differs).await.is_ok() };
            tokio::select! {
                _ = self.shared.closing.run_until_cancelled(timeout_at(deadline, changed)) => {}
                _ = async { self.watched.peek(&mut [0]).await } => waiting = Some((known, Instant::now())),
            }
        }
    }

    fn answer_now(&self, request: &Request) -> Result<(Answer, u64), Refusal> {
        let caller = self.caller(&self.shared.state.directory.borrow()).ok_or_else(|| forbidden(self.api))?;
        let mut answer = answer(self.api, &caller, request);
        if let Some(change) = answer.change.take() {
            self.shared.state.change(&caller, change)?;
        }
        Ok((answer, caller.view.index))
    }

    /// The address may have passed to another task since the connection was made.
    fn caller(&self, directory: &Directory) -> Option<Arc<Caller>> {
        directory.caller(self.address).filter(|caller| caller.id == self.task && caller.may_use(self.api))
    }
}

pub fn answer(api: DiscoveryApi, caller: &Caller, request: &Request) -> Answer {
    let outcome = match api {
        DiscoveryApi::Consul => consul::answer(caller, request),
        DiscoveryApi::Eureka => eureka::answer(caller, request),
        DiscoveryApi::CloudMap => cloud_map::answer(caller, request),
    };
    outcome.unwrap_or_else(|refusal| refused(api, refusal))
}

fn refused(api: DiscoveryApi, refusal: Refusal) -> Answer {
    if api == DiscoveryApi::CloudMap { cloud_map::refused(&refusal) } else { refusal.into() }
}

fn forbidden(api: DiscoveryApi) -> Refusal {
    let setting = format!("x-wherry: {{discovery: [{}]}}", api.name());
    Refusal::new(StatusCode::FORBIDDEN, format!("only tasks of a project with `{setting}` may call this API"))
}

async fn read(request: http::Request<Incoming>, uptime: Duration) -> Result<Request, Refusal> {
    let too_large = || {
        Refusal::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("the request body must not exceed {REQUEST_MAX_BYTES} bytes"),
        )
    };
    let (head, body) = request.into_parts();
    if body.size_hint().lower() > REQUEST_MAX_BYTES as u64 {
        return Err(too_large());
    }
    let (mut body, mut bytes) = (Limited::new(body, REQUEST_MAX_BYTES), Vec::new());
    let deadline = Instant::now() + REQUEST_WITHIN;
    loop {
        match timeout_at(deadline, body.frame()).await {
            // Copied, since each small frame would keep a whole read buffer alive.
            Ok(Some(Ok(frame))) => bytes.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Ok(None) => return Ok(Request::new(&head, bytes.into(), RandomState::new().hash_one(0) as usize, uptime)),
            Ok(Some(Err(error))) if error.is::<LengthLimitError>() => return Err(too_large()),
            Ok(Some(Err(_))) => return Err(Refusal::invalid("the request body is malformed or incomplete")),
            Err(_) => return Err(Refusal::new(StatusCode::REQUEST_TIMEOUT, "the request body did not arrive in time")),
        }
    }
}

/// Answers without parsing the request.
pub async fn refuse(stream: TcpStream, api: DiscoveryApi, refusal: Refusal) {
    let Answer { status, content_type, body, .. } = refused(api, refusal);
    // Some clients discard an answer that comes before they have asked.
    let _ = timeout(LINGER, stream.readable()).await;
    let headers = format!("Content-Type: {content_type}\r\nContent-Length: {}\r\nConnection: close", body.len());
    close(stream, &format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}")).await;
}

async fn close(mut stream: TcpStream, last: &str) {
    let finish = async {
        stream.write_all(last.as_bytes()).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream.take(LINGER_MAX_BYTES), &mut tokio::io::sink()).await
    };
    // The socket is closed in any case.
    let _ = timeout(LINGER, finish).await;
}
