//! Routes on the screen: `ctl get routes`, `ctl why HOST`, and the addresses at the end of `ctl apply`.

use std::net::{Ipv4Addr, ToSocketAddrs};
use std::time::Duration;

use proto::route::rule::{Rule, RuleInput, is_one_host, typed_host_name};
use proto::route::{FALLBACK_CERTIFICATE, wildcard_of};
use proto::spec::ProjectSpec;
use proto::states::{CertificateIssuer, RouteState};
use proto::v1::{self, RouteStatus};
use serde_json::{Value, json};
use tonic::codegen::http::{HeaderMap, Method, Uri};

use crate::args::{Format, GetArgs};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::name::full;
use crate::notice::NoticeKind;
use crate::output::json::{List, to_json, to_yaml};
use crate::output::table::{Cell, Table};
use crate::session::Session;
use crate::time::rfc3339;

const WATCH_EVERY: Duration = Duration::from_secs(1);
const RESOLVED_WITHIN: Duration = Duration::from_secs(5);

fn service(route: &RouteStatus) -> String {
    route.service.as_ref().map(full).unwrap_or_default()
}

fn name(route: &RouteStatus) -> String {
    format!("{}/{}", service(route), route.name)
}

fn target(route: &RouteStatus) -> String {
    if route.port == 0 { service(route) } else { format!("{}:{}", service(route), route.port) }
}

/// The host of a URL, or the text itself.
pub fn host_of(text: &str) -> &str {
    let rest = text.split_once("://").map_or(text, |(_, rest)| rest);
    rest.split(['/', ':']).next().unwrap_or(rest).trim_end_matches('.')
}

/// Whether a name that is no service, project or node can be a host. `web.3` is a slot.
pub fn is_host(text: &str) -> bool {
    let host = host_of(text);
    host.parse::<Ipv4Addr>().is_ok()
        || host.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic))
}

/// The same for a host or `PROJECT/SERVICE/ROUTE`.
pub fn is_route(text: &str) -> bool {
    is_host(text) || text.matches('/').count() == 2
}

fn is_full_name(asked: &str) -> bool {
    asked.contains('/') && !asked.contains("://") && !is_host(asked)
}

/// The routes of a host or URL, or the one with this full name.
async fn select(client: &Client, project: Option<&str>, asked: &str) -> Result<v1::GetGatewayResponse, Failure> {
    let is_name = is_full_name(asked);
    let mut answer = client.gateway(project.unwrap_or_default(), if is_name { "" } else { host_of(asked) }).await?;
    answer.routes.retain(|route| !is_name || name(route) == asked || service(route) == asked);
    if answer.routes.is_empty() && !asked.is_empty() {
        let hint = "list the routes with `ctl get routes`; to add a route, set `x-wherry: {http: {host: \
             NAME}}` in a service";
        return Err(Failure::refused(format!("no route matches `{asked}`")).hint(hint));
    }
    Ok(answer)
}

pub async fn list(session: &mut Session, args: &GetArgs) -> Result<Exit, Failure> {
    if args.stale {
        return Err(Failure::usage("--stale does not work with routes"));
    }
    let (client, format, mut shown) = (session.client().await?, args.output.or_names(args.quiet).format, None);
    loop {
        let answer = select(&client, args.scope.project.as_deref(), args.name.as_deref().unwrap_or_default()).await?;
        if shown.as_ref() != Some(&answer.routes) {
            match render(&answer, format, session.terminal.width).as_str() {
                "" => {
                    session.terminal.say("no routes; to add a route, set `x-wherry: {http: {host: NAME}}` in a service")
                }
                text => session.terminal.print(text)?,
            }
        }
        shown = Some(answer.routes);
        if !args.watch || tokio::time::timeout(WATCH_EVERY, tokio::signal::ctrl_c()).await.is_ok() {
            return Ok(Exit::Done);
        }
    }
}

fn render(answer: &v1::GetGatewayResponse, format: Format, width: Option<usize>) -> String {
    let list =
        || List { kind: "RouteList", revision: answer.revision, items: answer.routes.iter().map(item).collect() };
    match format {
        Format::Json => to_json(&list()),
        Format::Yaml => to_yaml(&list()),
        _ if answer.routes.is_empty() => String::new(),
        Format::Name => answer.routes.iter().map(|route| name(route) + "\n").collect(),
        Format::Table => table(&answer.routes, 5).render(width),
        Format::Wide => table(&answer.routes, 8).render(None),
    }
}

fn table(routes: &[RouteStatus], columns: usize) -> Table {
    let mut table =
        Table::new(&["URL", "SERVICE", "STATE", "CERTIFICATE", "REASON", "NAME", "MIDDLEWARES", "RULE"][..columns]);
    for route in routes {
        for url in &route.urls {
            let certificate = route.certificates.iter().find(|c| c.name == host_of(url)).or(route.certificates.last());
            let issuer = certificate.map_or("-", |certificate| &certificate.issuer);
            let rest = [issuer, &route.cause, &route.name, &route.middlewares.join(","), &route.rule].map(Cell::from);
            table.row(
                [url.into(), target(route).into(), Cell::state(&route.state)]
                    .into_iter()
                    .chain(rest)
                    .take(columns)
                    .collect(),
            );
        }
    }
    table
}

fn expiry(certificate: &v1::CertificateStatus) -> Option<String> {
    Some(certificate.expires_at_unix_ms).filter(|at| *at > 0).and_then(rfc3339)
}

fn item(route: &RouteStatus) -> Value {
    let certificates =
        route.certificates.iter().map(|c| json!({"name": c.name, "issuer": c.issuer, "expires_at": expiry(c)}));
    json!({
        "name": name(route), "service": service(route), "port": route.port, "urls": route.urls, "rule": route.rule,
        "state": route.state, "reason": route.cause, "ready": route.ready_tasks, "middlewares": route.middlewares,
        "certificates": Vec::from_iter(certificates),
    })
}

/// Explains the first route that is not ready, and lists all.
pub async fn why(client: &Client, project: Option<&str>, asked: &str) -> Result<v1::WhyResponse, Failure> {
    let routes = select(client, project, asked).await?.routes;
    let dns = if is_full_name(asked) { None } else { Box::pin(dns_status(client, project, host_of(asked))).await? };
    let worst = routes
        .iter()
        .min_by_key(|route| (route.state() == Some(RouteState::Ready), route.cause.is_empty()))
        .cloned()
        .unwrap_or_default();
    let all =
        routes.iter().map(|r| format!("{} -> {}: {}, ready tasks: {}", r.rule, target(r), r.state, r.ready_tasks));
    let certificates = worst
        .certificates
        .iter()
        .filter_map(|c| Some(format!("certificate {} ({}) expires {}", c.name, c.issuer, expiry(c)?)));
    let now = format!("the route to {} is {}", target(&worst), worst.state);
    let mut detail =
        Vec::from_iter(all.chain(certificates).chain(dns.iter().map(|dns| format!("DNS: {}", dns.summary))));
    let of_dns = dns.map(|dns| (dns.cause, dns.next)).filter(|(cause, _)| !cause.is_empty());
    let of_route = url_problem(asked, &routes).filter(|_| worst.state() == Some(RouteState::Ready));
    let (cause, next) = match (of_route.unwrap_or((worst.cause, worst.next)), of_dns) {
        ((cause, _), Some(of_dns)) if cause.is_empty() => of_dns,
        (of_route, of_dns) => {
            detail.extend(of_dns.map(|(cause, next)| format!("DNS: {cause}; {next}")));
            of_route
        }
    };
    Ok(v1::WhyResponse { now, cause, next, detail })
}

/// Resolves the host as a visitor on this machine would, and asks the cluster whose addresses those are.
async fn dns_status(client: &Client, project: Option<&str>, host: &str) -> Result<Option<v1::DnsStatus>, Failure> {
    let is_name =
        |host: &String| is_one_host(host) && !host.ends_with(".localhost") && host.parse::<Ipv4Addr>().is_err();
    let Some(host) = typed_host_name(host).ok().filter(is_name) else { return Ok(None) };
    // On a thread of its own, because the runtime would wait for a lookup that hangs before ctl exits.
    let (sender, found) = tokio::sync::oneshot::channel();
    let name = host.clone();
    std::thread::spawn(move || sender.send((name.as_str(), 0).to_socket_addrs().map(Vec::from_iter)));
    // Resolvers keep trying name servers that are dead, and a visitor would give up too.
    let found = tokio::time::timeout(RESOLVED_WITHIN, found).await.ok().and_then(|found| found.ok()?.ok());
    let resolved = Some(v1::StringList { items: found.iter().flatten().map(|at| at.ip().to_string()).collect() });
    let project = project.unwrap_or_default().to_owned();
    Ok(client.call(v1::GetGatewayRequest { project, host, resolved }).await?.dns)
}

/// Why a URL fails although its host's routes are ready: the cause, and what happens next.
fn url_problem(asked: &str, routes: &[RouteStatus]) -> Option<(String, String)> {
    let url = asked.parse::<Uri>().ok().filter(|url| url.scheme().is_some())?;
    let (host, path) = (&host_of(asked).to_ascii_lowercase(), url.path());
    let input = RuleInput { host, path, method: &Method::GET, headers: &HeaderMap::new(), client: [0; 4].into() };
    if !routes.iter().any(|route| route.rule.parse().is_ok_and(|rule: Rule| rule.matches(&input))) {
        return Some((
            format!("no routing rule matches a plain GET request for {path}"),
            "the gateway responds to such a request with 404".to_owned(),
        ));
    }
    let names = Vec::from_iter(routes.iter().flat_map(|route| &route.certificates).map(|c| c.name.as_str()));
    let has_own = names.iter().any(|name| name == host || Some(*name) == wildcard_of(host).as_deref());
    (url.scheme_str() == Some("https") && names.contains(&FALLBACK_CERTIFICATE) && !has_own).then(|| {
        (
            format!("the route does not specify a host name, so there is no certificate for {host}"),
            "clients show a certificate warning until you add the host name to the router's `tls.domains`".to_owned(),
        )
    })
}

/// Each service with the addresses that the gateway serves for it. Says what is wrong with the others.
pub async fn urls(session: &mut Session, client: &Client, spec: &ProjectSpec) -> Vec<(String, String)> {
    if spec.services.values().all(|service| service.routes.is_empty()) {
        return Vec::new();
    }
    // The project runs, whatever this answers.
    let routes = settled(client, spec.name.as_str()).await.unwrap_or_default();
    session.terminal.notices(
        NoticeKind::RouteProblem,
        routes.is_empty().then_some("the routes' status could not be read; see `ctl get routes`"),
    );
    let troubled =
        routes.iter().filter(|route| matches!(route.state(), Some(RouteState::Degraded | RouteState::Unavailable)));
    session
        .terminal
        .notices(NoticeKind::RouteProblem, troubled.map(|route| format!("{}: {}", route.urls.join(", "), route.cause)));
    let served = routes.iter().filter(|route| matches!(route.state(), Some(RouteState::Ready | RouteState::Pending)));
    let mut urls = Vec::from_iter(
        served.flat_map(|r| r.urls.iter().filter_map(|url| Some((r.service.clone()?.service, url.clone())))),
    );
    urls.dedup();
    urls
}

/// Gives the leader a few seconds for an image's port and a first certificate, but does not wait for ACME.
async fn settled(client: &Client, project: &str) -> Option<Vec<RouteStatus>> {
    let is_new = |r: &RouteStatus| {
        r.state() == Some(RouteState::Pending)
            && (r.port == 0 || r.certificates.iter().any(|c| c.issuer() == Some(CertificateIssuer::NotYet)))
    };
    let mut looks = 0..15;
    loop {
        let routes = client.gateway(project, "").await.ok()?.routes;
        if !routes.iter().any(is_new) || looks.next().is_none() {
            return Some(routes);
        }
        tokio::time::sleep(WATCH_EVERY / 5).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn routes_are_told_from_services() {
        assert_eq!(["a.test", "192.0.2.1", "shop/web/http-1"].map(is_route), [true; 3]);
        assert_eq!(["web", "web.3", "shop/web.3"].map(is_route), [false; 3]);
    }

    #[test]
    fn a_url_can_fail_on_a_ready_route() {
        let certificates = [FALLBACK_CERTIFICATE, "*.b.test"]
            .map(|name| v1::CertificateStatus { name: name.into(), ..Default::default() });
        let routes = [RouteStatus {
            rule: "PathPrefix(`/api`)".into(),
            certificates: certificates.into(),
            ..Default::default()
        }];
        let cause = |url| url_problem(url, &routes).unwrap_or_default().0;
        assert!(cause("http://a.test/x").contains("GET request for /x"));
        assert!(cause("https://a.test/api").contains("no certificate for a.test"));
        assert_eq!(["a.test", "http://a.test/api", "https://a.b.test/api"].map(cause), [""; 3]);
    }
}
