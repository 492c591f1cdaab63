//! Finds the routes of a project that claim the same requests, of which only one would ever get any.

use crate::id::ServiceName;
use crate::route::rule::{ANY_HOST, replace_host_matchers};
use crate::route::{Route, RouteScheme};
use crate::spec::ProjectSpec;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone)]
pub struct Duplicate<'a> {
    pub host: String,
    /// In order of name. Both may be one service.
    pub services: [&'a ServiceName; 2],
    /// The later of the two routes.
    pub route: &'a Route,
    /// Either comes from labels. The proxies that those are written for accept such a pair.
    pub is_from_labels: bool,
}

impl Duplicate<'_> {
    pub fn warning(&self) -> String {
        let who = match self.services {
            [first, second] if first == second => format!("`{first}` has two routes"),
            [first, second] => format!("`{first}` and `{second}` both have a route"),
        };
        format!("{who} for the same requests to {}, and only one gets them; change the host or path of one", self.host)
    }
}

/// At most one for each route.
pub fn duplicates(spec: &ProjectSpec) -> Vec<Duplicate<'_>> {
    find(spec, priority)
}

/// The same, also where a priority decides between the two.
pub fn overlaps(spec: &ProjectSpec) -> Vec<Duplicate<'_>> {
    find(spec, |_| 0)
}

/// Those of `all` whose host and services are not among the `known` ones.
pub fn without<'a>(mut all: Vec<Duplicate<'a>>, known: &[Duplicate<'_>]) -> Vec<Duplicate<'a>> {
    let key = |pair: &Duplicate<'_>| (pair.host.clone(), pair.services.map(ServiceName::clone));
    let known = BTreeSet::from_iter(known.iter().map(key));
    all.retain(|pair| !known.contains(&key(pair)));
    all
}

fn find(spec: &ProjectSpec, priority: fn(&Route) -> i64) -> Vec<Duplicate<'_>> {
    let (mut owners, mut found) = (BTreeMap::<_, BTreeMap<_, (&ServiceName, &Route)>>::new(), Vec::new());
    for (service, route) in spec.services.iter().flat_map(|(name, s)| s.routes.iter().map(move |route| (name, route))) {
        let alike = owners.entry((without_hosts(&route.rule), priority(route), &route.entrypoints)).or_default();
        let mut duplicate = None;
        for host in route.claims().into_iter().filter(|claim| claim != ANY_HOST) {
            for uses_tls in listeners(route.scheme) {
                let Some((other, earlier)) = alike.insert((host.clone(), *uses_tls), (service, route)) else {
                    continue;
                };
                let is_from_labels = route.from_labels || earlier.from_labels;
                // Traefik's routers for HTTP and for HTTPS often have one rule.
                if other != service || !is_from_labels {
                    duplicate.get_or_insert(Duplicate {
                        host: host.clone(),
                        services: [other, service],
                        route,
                        is_from_labels,
                    });
                }
            }
        }
        found.extend(duplicate);
    }
    found
}

fn without_hosts(rule: &str) -> String {
    let mut rest = replace_host_matchers(rule, |_| Some("@".to_owned())).replace(' ', "");
    while rest.contains("@||@") || rest.contains("(@)") {
        rest = rest.replace("@||@", "@").replace("(@)", "@");
    }
    rest
}

/// Without what the list of hosts adds to it: Traefik's default is the rule's length, and ours is lower for a wildcard.
fn priority(route: &Route) -> i64 {
    match route.from_labels {
        true if usize::try_from(route.priority) == Ok(route.rule.len()) => 0,
        true => route.priority,
        false => route.priority.saturating_add(route.claims().iter().any(|host| host.starts_with("*.")).into()),
    }
}

/// For each listener on which the route serves, whether it is the one with TLS.
fn listeners(scheme: RouteScheme) -> &'static [bool] {
    match scheme {
        RouteScheme::Http => &[false],
        RouteScheme::Https | RouteScheme::Passthrough => &[true],
        RouteScheme::Both => &[false, true],
    }
}
