//! Routes in the form in which they are looked up. Built anew for each change, from the parts that are unchanged.
//!
//! A host that a project names, or covers by a wildcard, gets only that project's routes and certificates.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use ipnet::IpNet;
use proto_route::rule::{Rule, RuleInput, host_name, is_one_host};
use proto_route::{
    CERTIFICATE_PROBLEM, FALLBACK_CERTIFICATE, FEWER_PATTERNS, Footprint, RouteScheme, SERVICE_PROBLEM, address_ranges,
    states_of, wildcard_of,
};
use rustls::sign::CertifiedKey;

use crate::certificate::certified_key;
use crate::config::{GatewayConfig, RouteConfig};
use crate::limits::{IDLE_TIMEOUT, ROUTING_STEPS_MAX};
use crate::middleware::Step;
use crate::monitor::Monitor;
use crate::paths::{PATH_LIMITS, PathCounters};
use crate::trace::Tracer;
use crate::upstream::Upstream;

/// The table that is in effect.
#[derive(Debug, Default)]
pub struct CurrentTable(RwLock<Arc<RouteTable>>);

impl CurrentTable {
    pub fn get(&self) -> Arc<RouteTable> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn set(&self, table: Arc<RouteTable>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = table;
    }
}

#[derive(Debug, Default)]
pub struct RouteTable {
    pub config: GatewayConfig,
    /// How many tables there have been.
    pub generation: u64,
    pub problems: Vec<String>,
    /// By service and port.
    pub upstreams: BTreeMap<(String, u16), Arc<Upstream>>,
    pub has_passthrough: bool,
    pub tracer: Tracer,
    has_patterns: bool,
    /// By service and name.
    pub routes: BTreeMap<(String, String), Arc<ServedRoute>>,
    /// By host or wildcard, the highest priority first.
    by_host: HashMap<String, Vec<Arc<ServedRoute>>>,
    other_hosts: Vec<Arc<ServedRoute>>,
    certificates: HashMap<String, Arc<CertifiedKey>>,
    certificate_without_name: Option<Arc<CertifiedKey>>,
    trusted: Vec<IpNet>,
}

#[derive(Debug)]
pub struct ServedRoute {
    pub config: RouteConfig,
    pub steps: Vec<Step>,
    pub upstream: Arc<Upstream>,
    pub idle_timeout: Duration,
    pub monitor: Option<Monitor>,
    pub paths: Arc<PathCounters>,
    rule: Rule,
    claims: Vec<String>,
    footprint: Footprint,
    /// The states of both rules' patterns: of those for the path, and of those for headers.
    states: [usize; 2],
    /// Its service, and those of forward auth.
    upstreams: Vec<(String, u16)>,
}

impl ServedRoute {
    /// Routes for host patterns of all projects are in one list. One must not spend time on the requests of another.
    fn is_worth_trying(&self, host: &str) -> bool {
        self.states == [0; 2] || self.rule.may_match_host(host)
    }
}

impl RouteTable {
    pub fn new(config: &GatewayConfig, before: &RouteTable) -> RouteTable {
        let mut table = RouteTable {
            config: config.clone(),
            generation: before.generation + 1,
            has_passthrough: config.routes.iter().any(|r| r.route.scheme == RouteScheme::Passthrough),
            tracer: Tracer::new(config, &before.tracer),
            trusted: address_ranges(&config.settings.trusted_proxies).unwrap_or_default(),
            ..RouteTable::default()
        };
        let (mut unreadable, mut too_large) = (BTreeSet::new(), BTreeSet::new());
        let mut footprints: HashMap<&str, Footprint> = HashMap::new();
        for route in &config.routes {
            if too_large.contains(&route.project) {
                continue;
            }
            match table.add_route(route, before) {
                Err(why) => {
                    table.problems.push(format!("{SERVICE_PROBLEM}{}: {why}; upgrade the node", route.service));
                    unreadable.insert(&route.service);
                }
                // Servers refuse that, but those of an earlier version did not.
                Ok(footprint) => {
                    if let Err(why) = footprints.entry(&route.project).or_default().add(footprint) {
                        table.problems.push(format!("{SERVICE_PROBLEM}{}: {why}; {FEWER_PATTERNS}", route.service));
                        table.routes.retain(|_, served| served.config.project != route.project);
                        too_large.insert(&route.project);
                    }
                }
            }
        }
        // The route that is missing may be the one with the login.
        table.routes.retain(|(service, _), _| !unreadable.contains(service));
        table.has_patterns = table.routes.values().any(|route| route.states != [0; 2]);
        table.index();
        table.share_paths();
        // Their hosts must not fall to a wider route of another project.
        let unserved =
            config.routes.iter().filter(|r| too_large.contains(&r.project) || unreadable.contains(&r.service));
        for host in unserved.flat_map(|unserved| unserved.route.claims()).filter(|claim| host_name(claim).is_ok()) {
            table.by_host.entry(host).or_default();
        }
        table.load_certificates(before);
        table.certificate_without_name = table.certificate(table.first_address().unwrap_or_default());
        table
    }

    fn add_route(&mut self, config: &RouteConfig, before: &RouteTable) -> Result<Footprint, String> {
        let key = (config.service.clone(), config.route.name.clone());
        // An unchanged route keeps its compiled patterns, rate limits and checked passwords.
        let served = match before.routes.get(&key).filter(|known| known.config == *config) {
            Some(known) => {
                known.upstreams.iter().for_each(|(service, port)| drop(self.upstream(service, *port, before)));
                Arc::clone(known)
            }
            None => Arc::new(self.compile(config, before)?),
        };
        let footprint = served.footprint;
        self.routes.insert(key, served);
        Ok(footprint)
    }

    fn compile(&mut self, config: &RouteConfig, before: &RouteTable) -> Result<ServedRoute, String> {
        let (route, rule, mut upstreams) = (&config.route, config.route.check()?, Vec::new());
        let monitor = route.monitor_rule()?;
        let footprint = Footprint::of(&rule, monitor.as_ref(), &route.middlewares)?;
        let mut states = [0; 2];
        let matchers = monitor.iter().chain([&rule]).flat_map(Rule::patterns);
        for matcher in matchers.filter(|matcher| !matches!(matcher, Rule::HostRegexp(_))) {
            states[usize::from(matches!(matcher, Rule::HeaderRegexp(..)))] += matcher.pattern().map_or(0, states_of);
        }
        let mut upstream = |service: &str, port| {
            upstreams.push((service.to_owned(), port));
            self.upstream(service, port, before)
        };
        let steps = route.middlewares.iter().map(|middleware| Step::new(middleware, config, &mut upstream));
        let known = before.routes.get(&(config.service.clone(), route.name.clone()));
        Ok(ServedRoute {
            config: config.clone(),
            states,
            steps: steps.collect::<Result<_, _>>()?,
            upstream: upstream(&config.service, route.port),
            idle_timeout: route.idle_timeout_ms.map_or(IDLE_TIMEOUT, Duration::from_millis),
            monitor: monitor.map(Monitor::new),
            paths: known.map(|known| Arc::clone(&known.paths)).unwrap_or_default(),
            claims: rule.claims(),
            rule,
            footprint,
            upstreams,
        })
    }

    fn upstream(&mut self, service: &str, port: u16, before: &RouteTable) -> Arc<Upstream> {
        let entry = self.upstreams.entry((service.to_owned(), port));
        let known = before.upstreams.get(entry.key()).cloned();
        Arc::clone(entry.or_insert_with(|| known.unwrap_or_else(|| Arc::new(Upstream::new(service, port)))))
    }

    fn share_paths(&self) {
        let shares = PATH_LIMITS.shares(self.routes.values().map(|route| &route.config.project));
        self.routes.values().for_each(|route| route.paths.set_limit(shares[&route.config.project]));
    }

    /// A host is compared only with the routes that name it, and with the wider ones of their project.
    fn index(&mut self) {
        let mut ranked = Vec::from_iter(self.routes.values());
        // In a tie, the route that lets fewer requests pass wins.
        ranked.sort_by_key(|served| {
            let route = &served.config.route;
            Reverse((route.priority, route.refused.is_some(), route.may_restrict_access(), served.steps.len()))
        });
        // Places in `ranked`.
        let (mut naming, mut wide) = (HashMap::<&str, Vec<usize>>::new(), HashMap::<&str, Vec<usize>>::new());
        for (place, route) in ranked.iter().enumerate() {
            let (named, other): (Vec<_>, Vec<_>) = route.claims.iter().partition(|claim| host_name(claim).is_ok());
            self.other_hosts.extend(other.first().map(|_| Arc::clone(route)));
            named.into_iter().for_each(|host| naming.entry(host).or_default().push(place));
            if !route.claims.iter().all(|claim| is_one_host(claim)) {
                wide.entry(&route.config.project).or_default().push(place);
            }
        }
        for (host, places) in naming {
            let project = ranked[places[0]].config.project.as_str();
            let places = BTreeSet::from_iter(places.iter().chain(wide.get(project).into_iter().flatten()));
            let of_project = places.into_iter().map(|place| ranked[*place]).filter(|r| r.config.project == project);
            let possible = of_project.filter(|r| host.starts_with('*') || r.rule.may_match_host(host));
            let mut possible = Vec::from_iter(possible.cloned());
            // A route with both names and wildcards has the priority of a wildcard, but still wins for its names. That
            // must not take a request away from a route with a login.
            possible.sort_by_key(|served| {
                let (route, is_named) = (&served.config.route, served.claims.iter().any(|claim| claim == host));
                let restricts = route.may_restrict_access();
                Reverse((
                    route.priority,
                    route.refused.is_some(),
                    restricts,
                    is_named && !route.from_labels && !restricts,
                ))
            });
            self.by_host.insert(host.to_owned(), possible);
        }
    }

    /// A certificate that cannot be used leaves its predecessor in place.
    fn load_certificates(&mut self, before: &RouteTable) {
        for (name, pem) in &self.config.certificates {
            let mut loaded = before.certificates.get(name).cloned();
            if !before.problems.is_empty() || before.config.certificates.get(name) != Some(pem) {
                match certified_key(pem) {
                    Ok(key) => loaded = Some(Arc::new(key)),
                    Err(why) => self.problems.push(format!("{CERTIFICATE_PROBLEM}{name}` cannot be used: {why}")),
                }
            }
            self.certificates.extend(loaded.map(|key| (name.clone(), key)));
        }
    }

    fn candidates(&self, host: &str) -> &[Arc<ServedRoute>] {
        self.by_host
            .get(host)
            .or_else(|| self.by_host.get(&wildcard_of(host)?))
            .map_or(&self.other_hosts[..], |routes| routes)
    }

    /// Whether the host's patterns could take too long on this path and these headers.
    pub fn is_too_costly(&self, host: &str, path: &str, headers: &HeaderMap) -> bool {
        self.has_patterns && {
            let header_bytes = headers.values().map(HeaderValue::len).sum::<usize>();
            let steps = |route: &Arc<ServedRoute>| route.states[0] * path.len() + route.states[1] * header_bytes;
            self.candidates(host).iter().filter(|route| route.is_worth_trying(host)).map(steps).sum::<usize>()
                > ROUTING_STEPS_MAX
        }
    }

    /// The best route for a request that came by `scheme`.
    pub fn find(&self, input: &RuleInput<'_>, scheme: RouteScheme) -> Option<&Arc<ServedRoute>> {
        let fits = |route: &proto_route::Route| match (route.scheme, scheme) {
            (RouteScheme::Both, RouteScheme::Http | RouteScheme::Https) => true,
            // It redirects, and so keeps a wider plain route from serving its paths. Labels rank as in Traefik.
            (RouteScheme::Https, RouteScheme::Http) => !route.from_labels,
            (served, asked) => served == asked,
        };
        self.candidates(input.host)
            .iter()
            .find(|route| fits(&route.config.route) && route.is_worth_trying(input.host) && route.rule.matches(input))
    }

    pub fn certificate(&self, host: &str) -> Option<Arc<CertifiedKey>> {
        let routes = self.candidates(host).iter().filter(|route| route.rule.may_match_host(host));
        let mut own = routes.filter_map(|route| route.config.route.own_certificate(&route.config.project));
        let found = own.find_map(|name| self.certificates.get(&name)).or_else(|| self.certificates.get(host));
        let found = found.or_else(|| self.certificates.get(&wildcard_of(host)?));
        found.or_else(|| self.certificates.get(FALLBACK_CERTIFICATE)).cloned()
    }

    /// Clients send no server name for an address. Of several, the first by its text is taken to be meant.
    pub fn certificate_without_name(&self) -> Option<Arc<CertifiedKey>> {
        self.certificate_without_name.clone()
    }

    /// Among the hosts that are addresses and need a certificate.
    fn first_address(&self) -> Option<&str> {
        let addresses = self.by_host.iter().filter(|(host, routes)| {
            host.parse::<IpAddr>().is_ok() && routes.iter().any(|r| r.config.route.scheme.needs_certificate())
        });
        addresses.map(|(host, _)| host.as_str()).min()
    }

    pub fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|range| range.contains(&address))
    }
}

#[cfg(test)]
mod tests {
    use proto_route::Route;

    use super::*;
    use crate::certificate::challenge_certificate;

    #[test]
    fn a_name_wins_a_tie_with_a_wildcard() {
        let rules = [("a", "Host(`*.a.test`)"), ("b", "Host(`shop.a.test`, `*.b.test`)")];
        let routes = rules.map(|(name, rule)| RouteConfig {
            route: Route { name: name.into(), rule: rule.into(), port: 1, ..Route::default() },
            ..RouteConfig::default()
        });
        let table =
            RouteTable::new(&GatewayConfig { routes: routes.into(), ..Default::default() }, &Default::default());
        let first = |host| table.candidates(host)[0].config.route.name.as_str();
        assert_eq!(["shop.a.test", "other.a.test"].map(first), ["b", "a"]);
    }

    #[test]
    fn a_client_without_a_server_name_gets_the_certificate_of_the_first_address() {
        // A PEM that cannot be used leaves these certificates in place.
        let names = [FALLBACK_CERTIFICATE, "10.0.0.1", "10.0.0.2", "10.0.0.3"];
        let key = || Arc::new(challenge_certificate("a.test", "").unwrap());
        let before = RouteTable { certificates: names.map(|name| (name.into(), key())).into(), ..Default::default() };
        let chosen = |hosts: &[(&str, RouteScheme)]| {
            let routes = hosts.iter().map(|&(host, scheme)| RouteConfig {
                route: Route {
                    name: host.into(),
                    rule: format!("Host(`{host}`)"),
                    scheme,
                    port: 1,
                    ..Route::default()
                },
                ..RouteConfig::default()
            });
            let certificates = names.map(|name| (name.into(), crate::config::CertificatePem("".into()))).into();
            let config = GatewayConfig { routes: routes.collect(), certificates, ..Default::default() };
            let found = RouteTable::new(&config, &before).certificate_without_name()?;
            names.into_iter().find(|name| Arc::ptr_eq(&before.certificates[*name], &found))
        };
        let (http, https) = (RouteScheme::Http, RouteScheme::Https);
        assert_eq!(chosen(&[("10.0.0.3", https), ("10.0.0.1", http), ("10.0.0.2", https)]), Some("10.0.0.2"));
        assert_eq!(chosen(&[("a.test", https), ("10.0.0.1", http)]), Some(FALLBACK_CERTIFICATE));
    }
}
