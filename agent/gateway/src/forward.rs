//! Sends a request to a task, and to another where that is safe: if it was not sent, or is idempotent without a body.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use http::header::{CONTENT_LENGTH, COOKIE, EXPECT, HOST, SET_COOKIE, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderValue, Request, Response, StatusCode, Uri};
use hyper::body::{Body, Incoming};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::content::Content;
use crate::direct::DirectError;
use crate::error_page::ErrorPage;
use crate::headers::{has_unknown_coding, header_value, remove_hop_by_hop};
use crate::load::Attempt;
use crate::request::target;
use crate::request_body::{RequestBody, Upload};
use crate::stall::Stall;
use crate::upstream::{Backend, HttpSender, Lease, Protocol, Sender, Upstream};
use crate::wait::Wait;

/// A request that crashes its task must not be given to all of them.
const SENDS_MAX: usize = 3;
const RETRY_AFTER: Duration = Duration::from_millis(50);
const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
/// How long a request that cannot be repeated waits for a task on a lost node, which may still run.
const LOST_WITHIN: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct Forwarding<'a> {
    pub upstream: &'a Upstream,
    pub protocol: Protocol,
    pub idle_timeout: Duration,
    /// The cookie's name, and whether it is for HTTPS only.
    pub sticky: Option<(&'a str, bool)>,
    /// Otherwise the request is not counted, and has a connection of its own: one in the pool keeps a service awake.
    pub is_use: bool,
}

enum Failure {
    NotSent(RequestBody),
    /// It may have arrived.
    Unanswered,
    Final(ErrorPage),
}

pub async fn send(
    how: &Forwarding<'_>,
    head: &Parts,
    mut body: RequestBody,
    wait: &mut Wait<'_>,
) -> Result<Response<Content>, ErrorPage> {
    let (upload, sticky) = (body.upload(), how.sticky.and_then(|(name, _)| cookie(head, name)));
    let can_repeat = upload.is_none() && head.method.is_idempotent();
    let _in_flight = if how.is_use { how.upstream.begin_request() } else { None };
    let (mut search, mut sends) = (Search::default(), 0);
    loop {
        let backend = search.next(how.upstream, sticky).await?;
        wait.begin();
        let mut attempt = how.upstream.begin_attempt(&backend);
        // Where one idle connection was dead, others may be.
        let mut sender =
            if sends == 0 && how.is_use { backend.idle_connection(how.protocol, can_repeat) } else { None };
        let is_new = sender.is_none();
        if is_new {
            sender = Box::pin(backend.new_connection(how.protocol)).await;
        }
        let Some(mut sender) = sender else {
            attempt.into_iter().for_each(Attempt::failed);
            // A task that hangs soon has a full queue of connections.
            wait.tick();
            continue;
        };
        sends += 1;
        let answer = {
            let sending = pin!(send_once(&mut sender, head, body));
            watch(how, &backend, upload.as_deref(), can_repeat, (&mut attempt, &mut *wait), sending).await
        };
        if let (Err(_), Some(page)) = (&answer, upload.as_ref().and_then(|upload| upload.failure.get())) {
            return Err(*page);
        } else if is_new && matches!(answer, Err(Failure::Unanswered)) {
            backend.eject();
        }
        attempt.into_iter().for_each(|attempt| count(attempt, &answer, is_new));
        body = match answer {
            Ok(response) => {
                let lease = Lease { backend, sender: Some(sender), is_pooled: how.is_use, _in_flight };
                return finish(how, response, sticky, lease);
            }
            Err(Failure::Final(page)) => return Err(page),
            Err(Failure::NotSent(body)) if sends < SENDS_MAX => body,
            Err(Failure::Unanswered) if sends < SENDS_MAX && can_repeat => RequestBody::default(),
            Err(_) => return Err(ErrorPage::BAD_ANSWER),
        };
        search = Search::default();
    }
}

/// It is not held against a task that it closed an idle connection, or that its client was slow.
fn count<B>(attempt: Attempt<'_>, answer: &Result<Response<B>, Failure>, is_new_connection: bool) {
    match answer {
        Ok(response) => attempt.answered(response),
        Err(Failure::Final(page)) if page.0.is_server_error() => attempt.failed(),
        Err(Failure::Unanswered | Failure::NotSent(_)) if is_new_connection => attempt.failed(),
        Err(_) => attempt.discard(),
    }
}

/// A plain connection to some task.
pub async fn connect(upstream: &Upstream) -> Result<TcpStream, ErrorPage> {
    let (mut search, _in_flight) = (Search::default(), upstream.begin_request());
    loop {
        if let Ok(stream) = search.next(upstream, None).await?.connect().await {
            return Ok(stream);
        }
    }
}

/// Offers each ready task in turn, and then goes on for as long as the service is worth waiting for.
#[derive(Default)]
struct Search {
    tries: usize,
    failing_since: Option<Instant>,
}

impl Search {
    async fn next(&mut self, upstream: &Upstream, sticky: Option<&[u8]>) -> Result<Arc<Backend>, ErrorPage> {
        let mut place = None;
        loop {
            if self.tries > 0 {
                let ((ready, wait), waited) =
                    (upstream.patience(), self.failing_since.get_or_insert_with(Instant::now).elapsed());
                if waited >= if self.tries < ready { GIVE_UP_AFTER } else { wait } {
                    return Err(if upstream.is_down() { ErrorPage::NOT_READY } else { ErrorPage::UNREACHABLE });
                } else if self.tries >= ready {
                    sleep(RETRY_AFTER).await;
                }
            }
            self.tries += 1;
            if let Some(backend) = upstream.choose(sticky) {
                return Ok(backend);
            } else if upstream.is_metered() {
                upstream.wake();
                place = Some(place.or_else(|| upstream.held.try_acquire().ok()).ok_or(ErrorPage::NOT_READY)?);
            }
        }
    }
}

async fn send_once(
    sender: &mut Sender,
    head: &Parts,
    body: RequestBody,
) -> Result<Response<Option<Incoming>>, Failure> {
    let HttpSender::Direct(connection) = &mut sender.http else {
        return Ok(Box::pin(send_by_hyper(sender, head, body)).await?.map(Some));
    };
    match connection.send(head).await {
        Ok(response) => Ok(response.map(|()| None)),
        Err(DirectError::NotSent) => Err(Failure::NotSent(body)),
        Err(DirectError::Unanswered) => Err(Failure::Unanswered),
        Err(DirectError::Malformed) => Err(Failure::Final(ErrorPage::BAD_ANSWER)),
    }
}

async fn send_by_hyper(sender: &mut Sender, head: &Parts, body: RequestBody) -> Result<Response<Incoming>, Failure> {
    let mut request = Request::new(body);
    (*request.method_mut(), *request.uri_mut(), *request.headers_mut()) =
        (head.method.clone(), head.uri.clone(), head.headers.clone());
    // The length is stated anew from the body itself, so the task cannot see another end than the gateway did.
    let length = request.body().size_hint().exact();
    let expects =
        request.headers_mut().remove(EXPECT).filter(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    if let (Some(expects), HttpSender::Http1(_), false) = (expects, &sender.http, length == Some(0)) {
        // The client is told to go on when its body is first asked for. Until then the task can refuse it.
        let go_on = request.body_mut().hold_back();
        hyper::ext::on_informational(&mut request, move |answer| {
            if answer.status() == StatusCode::CONTINUE {
                go_on.cancel();
            }
        });
        request.headers_mut().insert(EXPECT, expects);
    }
    let headers = request.headers_mut();
    if let (Some(_), Some(length)) = (headers.remove(CONTENT_LENGTH), length) {
        headers.insert(CONTENT_LENGTH, length.into());
    }
    let scheme = if sender.tls { "https" } else { "http" };
    let answer = match &mut sender.http {
        HttpSender::Direct(_) => return Err(Failure::NotSent(request.into_body())),
        HttpSender::Http1(sender) => {
            if length.is_none() {
                headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
            }
            sender.try_send_request(request).await
        }
        HttpSender::Http2(sender) => {
            let host = headers.remove(HOST).unwrap_or(HeaderValue::from_static("localhost"));
            let uri = Uri::builder().scheme(scheme).authority(host.as_bytes()).path_and_query(target(head)).build();
            *request.uri_mut() = uri.map_err(|_| Failure::Final(ErrorPage::BAD_PATH))?;
            sender.try_send_request(request).await
        }
    };
    answer.map_err(|mut error| match error.take_message() {
        Some(request) => Failure::NotSent(request.into_body()),
        None if error.into_error().is_parse() => Failure::Final(ErrorPage::BAD_ANSWER),
        None => Failure::Unanswered,
    })
}

/// Waits for the response's head, while the request makes progress and the task's node is there.
async fn watch<T>(
    how: &Forwarding<'_>,
    backend: &Backend,
    upload: Option<&Upload>,
    can_repeat: bool,
    (attempt, wait): (&mut Option<Attempt<'_>>, &mut Wait<'_>),
    mut sending: impl Future<Output = Result<T, Failure>> + Unpin,
) -> Result<T, Failure> {
    let mut stall = Stall::default();
    loop {
        if let Ok(answer) = timeout(Stall::TICK, &mut sending).await {
            return answer;
        }
        attempt.iter_mut().for_each(Attempt::still_waits);
        wait.tick();
        let quiet = stall.tick(upload.map_or(0, |upload| upload.bytes.load(Relaxed)));
        if (can_repeat || quiet >= LOST_WITHIN) && how.upstream.is_lost(backend) {
            return Err(Failure::Unanswered);
        } else if quiet >= how.idle_timeout {
            let is_clients_fault = upload.is_some_and(|upload| upload.waits_for_client.load(Relaxed));
            return Err(Failure::Final(if is_clients_fault { ErrorPage::SLOW_BODY } else { ErrorPage::NO_ANSWER }));
        }
    }
}

fn finish(
    how: &Forwarding<'_>,
    mut response: Response<Option<Incoming>>,
    sticky: Option<&[u8]>,
    lease: Lease,
) -> Result<Response<Content>, ErrorPage> {
    if has_unknown_coding(response.headers()) {
        return Err(ErrorPage::BAD_ANSWER);
    } else if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        remove_hop_by_hop(response.headers_mut());
    }
    if let Some((name, is_https)) = how.sticky.filter(|_| sticky != Some(lease.backend.id.as_bytes())) {
        let secure = if is_https { "; Secure" } else { "" };
        let cookie = format!("{name}={}; Path=/; HttpOnly; SameSite=Lax{secure}", lease.backend.id);
        response.headers_mut().append(SET_COOKIE, header_value(cookie));
    }
    Ok(response.map(|body| Content::Task(body, lease)))
}

fn cookie<'a>(head: &'a Parts, name: &str) -> Option<&'a [u8]> {
    let mut cookies = head.headers.get(COOKIE)?.as_bytes().split(|byte| *byte == b';');
    cookies.find_map(|cookie| cookie.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}
