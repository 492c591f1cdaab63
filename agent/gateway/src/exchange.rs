//! One request from its head to its response.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use http::header::{ACCEPT, CONNECTION, CONTENT_TYPE, UPGRADE};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::{Body, Incoming};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use proto_route::RouteScheme;
use proto_route::rule::RuleInput;

use crate::client_body::ClientBody;
use crate::clients::ClientConnection;
use crate::config::Entrypoint;
use crate::content::Content;
use crate::error_page::ErrorPage;
use crate::forward::{self, Forwarding};
use crate::middleware::RoutedRequest;
use crate::monitor::{self, MonitorRequest};
use crate::own_response;
use crate::record::Record;
use crate::request::{self, Origin};
use crate::request_body::RequestBody;
use crate::response_body::ResponseBody;
use crate::table::{RouteTable, ServedRoute};
use crate::upstream::Protocol;
use crate::visitor_page;

pub async fn answer(
    client: Arc<ClientConnection>,
    table: Arc<RouteTable>,
    request: Request<Incoming>,
) -> Response<ResponseBody> {
    let (mut head, body) = request.into_parts();
    let body = ClientBody::new(body, head.version);
    let mut record = Record::begin(client, &head, &table);
    let (is_http1, is_head) = (head.version < Version::HTTP_2, head.method == Method::HEAD);
    let mut response = respond(&table, &mut head, body, &mut record).await.unwrap_or_else(Response::from);
    let status = response.status();
    record.sample.code = status.as_u16();
    record.count_path();
    // What follows a malformed request cannot be trusted to be a request.
    let is_malformed =
        matches!(record.sample.code, 400 | 408 | 413 | 431 | 501) && matches!(response.body(), Content::Own(_));
    if is_http1 && !status.is_informational() && (is_malformed || record.client.traffic.draining.load(Relaxed)) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    *response.version_mut() = Version::HTTP_11;
    response.map(|content| ResponseBody::new(if is_head { Content::Own(Bytes::new()) } else { content }, record))
}

async fn respond(
    table: &RouteTable,
    head: &mut Parts,
    body: ClientBody,
    record: &mut Record,
) -> Result<Response<Content>, ErrorPage> {
    let (host, client) = (&request::normalize(head)?, &record.client);
    let peer = Origin { client: client.peer.ip(), is_https: client.entrypoint == Entrypoint::Https };
    let (settings, trusts) = (&table.config.settings, |address| table.trusts(address));
    let origin =
        request::set_forwarded(&mut head.headers, peer, &client.peer_header, trusts, &settings.trusted_headers);
    if let Some(entry) = &mut record.entry {
        (entry.client, entry.host) = (origin.client, host.clone());
    }
    if let Some(token) = head.uri.path().strip_prefix("/.well-known/acme-challenge/")
        && let Some(challenge) = table.config.challenges.iter().find(|c| c.token == token && c.host == *host)
    {
        return Ok(own_response::text(StatusCode::OK, challenge.key_authorization.clone()));
    }
    let route = choose_route(table, head, host, origin)?;
    record.trace(table, route, head, host, origin);
    if route.config.route.forward_auths().next().is_some() {
        request::forget_claimed_url(&mut head.headers, origin);
    }
    let mut request = RoutedRequest {
        head,
        host,
        origin,
        settings,
        body_max: u64::MAX,
        accepts_gzip: false,
        pattern_steps: 0,
        cookies: Vec::new(),
    };
    if !origin.is_https && matches!(route.config.route.scheme, RouteScheme::Https | RouteScheme::Passthrough) {
        return Ok(request.redirect_to_https(true));
    }
    record.set_route(route, request.head.uri.path(), origin.client);
    record.client.idle_timeout_s.fetch_max(route.idle_timeout.as_secs(), Relaxed);
    // A middleware may change it.
    let accept = request.head.headers.get(ACCEPT).cloned();
    if route.config.route.refused.is_some() {
        let mut response = Response::from(ErrorPage::REFUSED);
        visitor_page::replace(&mut response, accept.as_ref(), &request.head.method, &route.upstream);
        return Ok(response);
    }
    let of_monitor = route.monitor.as_ref().and_then(|monitor| monitor.recognise(request.head, host, origin));
    let (is_monitor, mut passed) = (of_monitor.is_some(), 0);
    let mut response = loop {
        let Some(step) = route.steps.get(passed) else {
            break to_service(route, &mut request, body, record, of_monitor).await.unwrap_or_else(Response::from);
        };
        match step.before(&mut request).await {
            Some(response) => break response,
            None => passed += 1,
        }
    };
    visitor_page::replace(&mut response, accept.as_ref(), &request.head.method, &route.upstream);
    request.pass_cookies(response.headers_mut());
    route.steps[..passed].iter().rev().for_each(|step| step.after(&request, &mut response));
    if is_monitor {
        monitor::forbid_caching(&mut response);
    }
    Ok(response)
}

/// Refuses a path whose route depends on how it is read, such as `//admin` beside a route for `/admin`. If that is only
/// for needless escapes, as in `/%61dmin`, the request goes on without them.
pub fn choose_route<'t>(
    table: &'t RouteTable,
    head: &mut Parts,
    host: &str,
    origin: Origin,
) -> Result<&'t Arc<ServedRoute>, ErrorPage> {
    let (path, lenient) = (head.uri.path(), request::lenient_path(head.uri.path())?);
    if table.is_too_costly(host, &lenient, &head.headers) || table.is_too_costly(host, path, &head.headers) {
        return Err(ErrorPage::LONG_PATH);
    }
    let schemes = &[RouteScheme::Http, RouteScheme::Https, RouteScheme::Passthrough][usize::from(origin.is_https)..];
    let find = |path: &str| {
        let input = RuleInput { host, path, method: &head.method, headers: &head.headers, client: origin.client };
        schemes.iter().find_map(|scheme| table.find(&input, *scheme))
    };
    let found = find(&lenient);
    let agrees = |path: &str| path == lenient || find(path).map(Arc::as_ptr) == found.map(Arc::as_ptr);
    if !agrees(path) {
        head.uri =
            request::normal_target(&head.uri).filter(|normal| agrees(normal.path())).ok_or(ErrorPage::BAD_PATH)?;
    }
    let route = found.ok_or(ErrorPage::NO_ROUTE)?;
    if origin.is_https && route.config.route.scheme == RouteScheme::Passthrough {
        return Err(ErrorPage(
            StatusCode::MISDIRECTED_REQUEST,
            "Your browser reused a connection that cannot serve this site. Retry on a new connection.",
        ));
    }
    Ok(route)
}

async fn to_service(
    route: &ServedRoute,
    request: &mut RoutedRequest<'_>,
    body: ClientBody,
    record: &mut Record,
    mut of_monitor: Option<MonitorRequest<'_>>,
) -> Result<Response<Content>, ErrorPage> {
    let (head, config) = (&mut *request.head, &route.config.route);
    if config.port == 0 {
        return Err(if config.port_from_image { ErrorPage::NOT_READY } else { ErrorPage::NO_ROUTE });
    } else if body.size_hint().lower() > request.body_max {
        return Err(ErrorPage::LARGE_BODY);
    }
    let is_use = of_monitor.as_ref().is_none_or(MonitorRequest::follows_failure);
    if !is_use && route.upstream.sleeps_undisturbed() {
        return Ok(monitor::sleeping());
    }
    let upgrade = head.extensions.remove::<OnUpgrade>().filter(|_| head.headers.contains_key(UPGRADE));
    let is_grpc = head.version == Version::HTTP_2 && head.headers.get(CONTENT_TYPE).is_some_and(is_grpc);
    record.sample.protocol = if upgrade.is_some() {
        "websocket"
    } else if is_grpc {
        "grpc"
    } else {
        "http"
    };
    let body = RequestBody::new(body, request.body_max, &record.client);
    record.upload = body.upload();
    let forwarding = Forwarding {
        upstream: &route.upstream,
        protocol: Protocol {
            http2: (config.h2c || is_grpc) && upgrade.is_none(),
            tls: config.backend_tls,
            is_simple: record.upload.is_none() && upgrade.is_none(),
        },
        idle_timeout: route.idle_timeout,
        sticky: config.sticky_cookie.as_deref().map(|cookie| (cookie, request.origin.is_https)),
        is_use,
    };
    of_monitor.iter_mut().for_each(MonitorRequest::begin);
    let mut response = {
        let mut wait = record.wait();
        let answer = forward::send(&forwarding, head, body, &mut wait).await;
        wait.end();
        answer?
    };
    of_monitor.into_iter().for_each(|asked| asked.answered(response.status()));
    if let Content::Task(_, lease) = response.body() {
        record.set_task(lease.backend.address);
        route.paths.count_retry_after(&response);
    }
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let tunnel = tokio::spawn(tunnel(upgrade.ok_or(ErrorPage::BAD_ANSWER)?, hyper::upgrade::on(&mut response)));
        record.client.share.add_holder(tunnel.abort_handle());
    }
    Ok(response)
}

/// gRPC-Web is ordinary HTTP.
fn is_grpc(content_type: &HeaderValue) -> bool {
    content_type.as_bytes().strip_prefix(b"application/grpc").is_some_and(|rest| !rest.starts_with(b"-"))
}

async fn tunnel(client: OnUpgrade, task: OnUpgrade) {
    if let Ok((client, task)) = tokio::try_join!(client, task) {
        // Either side may end it in any way.
        let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(task)).await;
    }
}
