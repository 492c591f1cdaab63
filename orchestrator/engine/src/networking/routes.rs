//! Lists the routes of all services and of the console, and what keeps the gateway from serving them.

use proto_model::id::{ProjectName, ServiceKey};
use proto_model::route::{LabelRoutes, Route, RouteScheme, is_label_proxy};
use proto_model::spec::{PortMode, PortSpec, Protocol, ServiceSpec};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::model::Service;
use crate::model::gateway::GatewayState;
use crate::state::State;

/// All routes travel to each node in one message.
pub const ROUTES_MAX_BYTES: usize = 1 << 20;

/// A service as a message refers to it.
#[derive(Debug, Clone, Copy)]
pub enum ShownService<'a> {
    Named(&'a ServiceKey),
    Foreign,
}

impl<'a> ShownService<'a> {
    /// Names the service, unless the message is limited to another project.
    pub fn within(key: &'a ServiceKey, project: Option<&ProjectName>) -> Self {
        if project.is_none_or(|project| *project == key.project) { Self::Named(key) } else { Self::Foreign }
    }
}

impl fmt::Display for ShownService<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(key) => write!(f, "{key}"),
            Self::Foreign => f.write_str("a service of another project"),
        }
    }
}

/// One reason why the gateway does not serve a route.
#[derive(Debug)]
pub enum Obstacle {
    SettingOff(&'static str),
    Published { port: u16, by: ServiceKey },
    LabelProxy(ServiceKey),
}

impl Obstacle {
    /// With a `project`, the services of other projects are not named.
    pub fn describe(&self, project: Option<&ProjectName>) -> String {
        match self {
            Self::SettingOff(setting) => format!("the gateway's setting `{setting}` is off"),
            Self::Published { port, by } => {
                format!("port {port} is published by {}", ShownService::within(by, project))
            }
            Self::LabelProxy(proxy) => format!(
                "routing labels are ignored by Wherry's gateway, because {} is a proxy that reads them",
                ShownService::within(proxy, project)
            ),
        }
    }
}

/// What keeps the gateway from serving routes.
#[derive(Debug)]
pub struct Obstacles {
    pub labels: Option<Obstacle>,
    pub http: Option<Obstacle>,
    pub https: Option<Obstacle>,
}

impl Obstacles {
    pub fn of(state: &State) -> Obstacles {
        let settings = &state.gateway().settings;
        let find = |applies: &dyn Fn(&ServiceSpec) -> bool| state.services().find(|s| applies(&s.spec)).map(|s| &s.key);
        let of_port = |setting: &'static str, port: Option<u16>| match port {
            None => Some(Obstacle::SettingOff(setting)),
            Some(port) => find(&|spec| publishes(spec, port)).map(|key| Obstacle::Published { port, by: key.clone() }),
        };
        let labels = match settings.labels {
            LabelRoutes::On => None,
            LabelRoutes::Off => Some(Obstacle::SettingOff("labels")),
            LabelRoutes::Auto => find(&|spec| is_label_proxy(&spec.container.image)).cloned().map(Obstacle::LabelProxy),
        };
        Obstacles {
            labels,
            http: of_port("http-port", settings.http_port),
            https: of_port("https-port", settings.https_port),
        }
    }

    /// Why the route is not served at all.
    pub fn to(&self, route: &Route) -> Option<&Obstacle> {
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
        .filter(|s| !s.removing || s.is_standing_in())
        .flat_map(|s| s.spec.routes.iter().map(|route| (&s.key, route)))
        .chain(console)
}

pub(crate) fn hosts_of(service: &ServiceSpec) -> BTreeSet<String> {
    service.routes.iter().flat_map(Route::claims).collect()
}

/// The port of a removed service that a new service publishes too.
pub(crate) fn shared_port<'a>(port: &PortSpec, old: &'a ServiceSpec) -> Option<&'a PortSpec> {
    let place = |port: &PortSpec| (port.mode, port.host_ip, port.published, port.protocol);
    old.ports.iter().find(|own| own.published != 0 && own.mode == PortMode::Ingress && place(own) == place(port))
}

/// The removed services that still serve, by each of their successors.
pub(crate) fn stand_ins(state: &State) -> BTreeMap<ServiceKey, Vec<&Service>> {
    let mut found = BTreeMap::<_, Vec<&Service>>::new();
    for old in state.services() {
        for service in old.successors.iter().cloned() {
            found.entry(ServiceKey { project: old.key.project.clone(), service }).or_default().push(old);
        }
    }
    found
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
