//! Projection: how the gateway passes the published console's requests to the servers.

use proto_model::gateway::CONSOLE_PATH;
use proto_model::route::{Middleware, RateLimit, RewritePath, Route};
use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::state::State;

pub const NOT_PUBLISHED: &str = "the console is not published; an admin can run `ctl console publish HOST`";
pub const LINK_IS_OVER: &str =
    "this link has already been used, has expired, or is incomplete; ask an admin for a new link";

/// For each client address. A page loads some dozens of files, and a terminal sends a request for each key.
const RATE_LIMIT: RateLimit = RateLimit { average: 100, period_ms: 1_000, burst: 500 };
/// Webhooks are the largest requests on this route.
pub const BODY_MAX_BYTES: u64 = proto_model::source::WEBHOOK_MAX_BYTES as u64;

/// The port and addresses of the servers' API. A route has one port, so it is the one that most servers have.
pub fn servers(state: &State) -> Option<(u16, Vec<IpAddr>)> {
    let mut by_port = BTreeMap::<u16, Vec<IpAddr>>::new();
    for (host, port) in state.servers().filter_map(|server| server.info.operators.rsplit_once(':')) {
        if let (Ok(address), Ok(port)) = (host.trim_matches(['[', ']']).parse(), port.parse()) {
            by_port.entry(port).or_default().push(address);
        }
    }
    by_port.into_iter().max_by_key(|(_, addresses)| addresses.len())
}

/// Such as `https://console.example.com/`, if it is published.
pub fn url(state: &State) -> Option<String> {
    let gateway = state.gateway();
    Some(format!("https://{}{}/", gateway.console.as_ref()?.host, gateway.settings.port_suffix(true)))
}

/// The route as nodes get it. The prefix keeps the public from all else on the servers' port.
pub(crate) fn served(route: &Route) -> Route {
    let prefix = RewritePath { pattern: "^/".to_owned(), replacement: format!("{CONSOLE_PATH}/") };
    let middlewares =
        vec![Middleware::RateLimit(RATE_LIMIT), Middleware::BodyLimit(BODY_MAX_BYTES), Middleware::RewritePath(prefix)];
    Route { h2c: true, backend_tls: true, middlewares, ..route.clone() }
}
