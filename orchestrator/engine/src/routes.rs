//! Lists the routes of all services and of the console, and what keeps the gateway from serving them.

use proto_model::id::ServiceKey;
use proto_model::route::{LabelRoutes, Route, RouteScheme, is_label_proxy};
use proto_model::spec::{Protocol, ServiceSpec};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::gateway::GatewayState;
use crate::state::State;

/// All routes travel to each node in one message.
pub(crate) const ROUTES_MAX_BYTES: usize = 1 << 20;

/// What keeps the gateway from serving routes, in words.
#[derive(Debug)]
pub struct Obstacles {
    pub labels: Option<String>,
    pub http: Option<String>,
    pub https: Option<String>,
}

impl Obstacles {
    pub fn of(state: &State) -> Obstacles {
        let settings = &state.gateway().settings;
        let find = |applies: &dyn Fn(&ServiceSpec) -> bool| state.services().find(|s| applies(&s.spec)).map(|s| &s.key);
        let of_port = |setting: &str, port: Option<u16>| match port {
            None => Some(format!("the gateway's setting `{setting}` is off")),
            Some(port) => find(&|spec| publishes(spec, port)).map(|key| format!("port {port} is published by {key}")),
        };
        let labels = match settings.labels {
            LabelRoutes::On => None,
            LabelRoutes::Off => Some("the gateway's setting `labels` is off".to_owned()),
            LabelRoutes::Auto => find(&|spec| is_label_proxy(&spec.container.image))
                .map(|key| format!("routes defined by labels are left to the proxy {key}")),
        };
        Obstacles {
            labels,
            http: of_port("http-port", settings.http_port),
            https: of_port("https-port", settings.https_port),
        }
    }

    /// Why the route is not served at all.
    pub fn to(&self, route: &Route) -> Option<&String> {
        self.labels.as_ref().filter(|_| route.from_labels).or(match route.scheme {
            RouteScheme::Http => self.http.as_ref(),
            RouteScheme::Both => self.http.as_ref().and(self.https.as_ref()),
            RouteScheme::Https | RouteScheme::Passthrough => self.https.as_ref(),
        })
    }
}

pub fn publishes(spec: &ServiceSpec, port: u16) -> bool {
    spec.ports.iter().any(|published| published.published == port && published.protocol == Protocol::Tcp)
}

pub fn routes(state: &State) -> impl Iterator<Item = (&ServiceKey, &Route)> {
    let console = state.gateway().console.iter().map(|console| (&console.service, &console.route));
    state
        .services()
        .filter(|s| !s.removing)
        .flat_map(|s| s.spec.routes.iter().map(|route| (&s.key, route)))
        .chain(console)
}

/// About how many bytes routes add to that message. It stops counting soon after `limit`.
///
/// A route that is refused for lack of a middleware counts as it is written, which it will at least be once that exists.
pub(crate) fn weight<'a>(gateway: &GatewayState, routes: impl Iterator<Item = &'a Route>, limit: usize) -> usize {
    let mut sum = 0;
    for route in routes {
        let written = proto_model::gateway::weight(route);
        sum += match gateway.with_middlewares(route) {
            Cow::Borrowed(_) => written,
            Cow::Owned(resolved) => written.max(proto_model::gateway::weight(&resolved)),
        };
        if sum > limit {
            break;
        }
    }
    sum
}

/// The services whose routes refer to each named middleware, directly or through a chain.
pub fn users_of(state: &State) -> BTreeMap<&str, BTreeSet<&ServiceKey>> {
    let mut users = BTreeMap::<_, BTreeSet<_>>::new();
    for (key, route) in routes(state) {
        for name in state.gateway().expand(&route.middlewares).names {
            users.entry(name.as_str()).or_default().insert(key);
        }
    }
    users
}
