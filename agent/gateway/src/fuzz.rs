//! Mutated requests through everything between hyper's parser and the task; also PROXY headers and rules.
//!
//! `WHERRY_FUZZ` is the number of requests that hyper's types must have accepted. Each run has the same inputs.

use std::net::IpAddr;

use http::{HeaderValue, Request, request::Parts};
use proto_route::rule::Rule;
use proto_route::{Middleware, Redirect, RewritePath, Route};

use crate::config::{GatewayConfig, RouteConfig};
use crate::exchange::choose_route;
use crate::middleware::RoutedRequest;
use crate::proxy_protocol::{self, ProxyHeader};
use crate::request::{self, Origin};
use crate::table::RouteTable;

const REQUESTS: [&str; 4] = [
    "GET\n/admin/x?y\nhost\na.test\nx_real_ip\nforged",
    "POST\nhttps://a.test:443/api/admin\ntransfer-encoding\nchunked\ncookie\na\ncookie\nb",
    "GET\n/x/admin\nhost\nA.test.\nconnection\nupgrade, te\nupgrade\nwebsocket\nte\ntrailers",
    "PUT\n/old/x\nhost\n[::1]:80\nx-forwarded-for\nforged, 10.0.0.1\naccept-encoding\ngzip;q=0.5",
];
const WORDS: &str = "/ // .. /../ . %2e %2F %5c \\ ; % %61 %00 ? # : @ , [ ] é admin /api host h2c ` ( ) ! && || {a:b}";
const RULE: &str = "(Host(`a.test`, `*.b`) || HostRegexp(`{n:.+}.c`)) && !Path(\"/x\")";

struct Mutator(u64, Vec<&'static str>);

impl Mutator {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % limit
    }

    fn changed(&mut self, sound: impl Into<Vec<u8>>) -> Vec<u8> {
        let mut bytes = sound.into();
        for _ in 0..=self.below(4) {
            let reach = if self.below(2) == 0 { bytes.len() } else { bytes.len().min(20) };
            let (at, byte, word) = (self.below(reach + 1), [self.below(256) as u8], self.below(self.1.len() + 4));
            let end = bytes.len().min(at + self.below(3));
            bytes.splice(at..end, self.1.get(word).map_or(&byte[..], |word| word.as_bytes()).iter().copied());
        }
        bytes
    }
}

/// `/admin` is the path that no other route may lead to.
fn table() -> RouteTable {
    let open = vec![
        Middleware::Redirect(Redirect { pattern: "^https://(.)/".into(), replacement: "/$1".into(), permanent: true }),
        Middleware::StripPrefix(vec!["/api".into()]),
        Middleware::RewritePath(RewritePath { pattern: "^/old".into(), replacement: "/new/".into() }),
        Middleware::COMPRESS,
    ];
    let routes = [("admin", "PathPrefix(`/admin`, `/api/admin`)", 1, Vec::new()), ("open", "PathPrefix(`/`)", 0, open)];
    let routes = routes.map(|(name, rule, priority, middlewares)| RouteConfig {
        route: Route { name: name.into(), rule: rule.into(), priority, port: 1, middlewares, ..Route::default() },
        ..RouteConfig::default()
    });
    RouteTable::new(&GatewayConfig { routes: routes.into(), ..Default::default() }, &RouteTable::default())
}

fn parse(bytes: &[u8]) -> Option<Parts> {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let mut request = Request::builder().method(lines.next()?).uri(lines.next()?);
    while let (Some(name), Some(value)) = (lines.next(), lines.next()) {
        request = request.header(name, value);
    }
    Some(request.body(()).ok()?.into_parts().0)
}

/// `Some` if the open route forwards it.
async fn forwarded(table: &RouteTable, head: &mut Parts, is_trusted: bool) -> Option<()> {
    let (host, peer) =
        (&request::normalize(head).ok()?, Origin { client: IpAddr::from([10, 0, 0, 2]), is_https: true });
    let origin =
        request::set_forwarded(&mut head.headers, peer, &HeaderValue::from_static("peer"), |_| is_trusted, &[]);
    let route = choose_route(table, head, host, origin).ok().filter(|route| route.config.route.name == "open")?;
    let mut request = RoutedRequest {
        head,
        host,
        origin,
        settings: &table.config.settings,
        body_max: 0,
        accepts_gzip: false,
        pattern_steps: 0,
        cookies: Vec::new(),
    };
    for step in &route.steps {
        step.before(&mut request).await.is_none().then_some(())?;
    }
    Some(())
}

fn is_harmless(Parts { uri, headers, .. }: &Parts, is_trusted: bool) -> bool {
    let escapes = [("%2e", "."), ("%2F", "/"), ("%5c", "/"), ("\\", "/"), ("%61", "a")];
    let path = escapes.iter().fold(uri.path().to_owned(), |path, (from, to)| path.replace(from, to));
    !path.trim_start_matches('/').starts_with("admin")
        && !path.split('/').any(|segment| matches!(segment, "." | ".."))
        && uri.authority().is_none()
        && headers.get_all("host").iter().count() == 1
        && !["transfer-encoding", "x_real_ip"].iter().any(|name| headers.contains_key(*name))
        && (is_trusted || headers.get_all("x-forwarded-for").iter().eq(["peer"]))
}

#[tokio::test]
async fn no_input_panics_or_gets_past_a_route() {
    let count: usize = std::env::var("WHERRY_FUZZ").map_or(20_000, |count| count.parse().unwrap());
    let (table, mut mutator, mut passed) = (table(), Mutator(1, WORDS.split(' ').collect()), 0);
    let clients = ["192.0.2.1:9", "[2001:db8::1]:9"].map(|address| address.parse().unwrap());
    for case in 0..count {
        let mut head =
            std::iter::repeat_with(|| mutator.changed(REQUESTS[case % 4])).find_map(|bytes| parse(&bytes)).unwrap();
        let (asked, is_trusted) = (head.uri.clone(), case % 3 == 0);
        if forwarded(&table, &mut head, is_trusted).await.is_some() {
            assert!(is_harmless(&head, is_trusted), "case {case}: {asked} became {head:?}");
            passed += 1;
        }
        if case % 10 == 0 {
            let client = clients[mutator.below(2)];
            let header = proxy_protocol::header(1 + mutator.below(2) as u32, client, clients[mutator.below(2)]);
            assert_eq!(
                proxy_protocol::parse(&header),
                ProxyHeader::Complete { length: header.len(), client: Some(client) }
            );
            assert_eq!(proxy_protocol::parse(&header[..mutator.below(header.len())]), ProxyHeader::Incomplete);
            let header = mutator.changed(header);
            assert!(
                !matches!(proxy_protocol::parse(&header), ProxyHeader::Complete { length, .. } if length > header.len())
            );
            assert!(
                !String::from_utf8_lossy(&mutator.changed(RULE))
                    .parse()
                    .is_ok_and(|rule: Rule| rule.claims().is_empty())
            );
        }
    }
    assert!(passed > count / 10, "only {passed} were forwarded");
}
