//! The host names that a Git source gives to services whose Compose file has no routes.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use crate::id::ServiceName;
use crate::route::rule::typed_host_name;
use crate::spec::{ExposedPort, ProjectSpec, Protocol, ServiceSpec};
use crate::web_ports;
use crate::zone::AUTOMATIC_HOST;

/// The gateway needs these ports of every node.
const GATEWAY_PORTS: [u16; 2] = [80, 443];

/// `SERVICE[:PORT][=HOST]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceHost {
    pub service: ServiceName,
    pub port: Option<u16>,
    /// `None` is the service's name in the cluster's zone.
    pub host: Option<String>,
}

impl FromStr for SourceHost {
    type Err = String;

    fn from_str(text: &str) -> Result<SourceHost, String> {
        let (target, host) = text.split_once('=').map_or((text, None), |(target, host)| (target, Some(host)));
        let (service, port) = target.split_once(':').map_or((target, None), |(service, port)| (service, Some(port)));
        let form = || format!("`{text:.80}` is not SERVICE[:PORT][=HOST], such as web:8000=shop.example.com");
        Ok(SourceHost {
            service: service.parse().map_err(|_| form())?,
            port: port.map(|port| port.parse().ok().filter(|port| *port > 0).ok_or_else(form)).transpose()?,
            host: host.map(typed_host_name).transpose()?,
        })
    }
}

impl fmt::Display for SourceHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.service)?;
        self.port.iter().try_for_each(|port| write!(f, ":{port}"))?;
        self.host.iter().try_for_each(|host| write!(f, "={host}"))
    }
}

/// What has become of a host name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostOutcome {
    Added,
    /// The file has routes of its own for the service or the name.
    Overridden,
    /// Nothing answers under the name.
    Unusable,
}

/// The TCP ports that the file says the service has.
pub fn known_ports(spec: &ServiceSpec) -> BTreeSet<u16> {
    let all = spec.ports.iter().map(|p| (p.target, p.protocol)).chain(spec.expose.iter().map(|e| (e.port, e.protocol)));
    all.filter(|(_, protocol)| *protocol == Protocol::Tcp).map(|(port, _)| port).collect()
}

/// Adds a route for each, and says what has happened.
pub fn add_routes(spec: &mut ProjectSpec, hosts: &[SourceHost]) -> Vec<(HostOutcome, String)> {
    let file = spec.clone();
    let claimed =
        BTreeSet::from_iter(file.services.values().flat_map(|it| &it.routes).flat_map(|route| route.claims()));
    let add = |wanted: &SourceHost| {
        let (name, host) = (&wanted.service, wanted.host.as_deref());
        let its = format!("the host name `{wanted}` of the project's Git source");
        let Some((written, service)) =
            file.services.get(name).filter(|it| it.job.is_none()).zip(spec.services.get_mut(name))
        else {
            return (HostOutcome::Unusable, format!("{its} is for a service that the file does not have"));
        };
        // Another route to the service would get round the file's logins and limits.
        if !written.routes.is_empty() || host.is_some_and(|host| claimed.contains(host)) {
            return (HostOutcome::Overridden, format!("{its} is not used, because the file's own routes win"));
        }
        let known = known_ports(written);
        let web = web_ports::web_among(written, known.iter().copied());
        let port = match (wanted.port, Vec::from_iter(if web.is_empty() { known } else { web }).as_slice()) {
            (Some(port), _) | (None, &[port]) => Some(web_ports::target_of(written, port)),
            (None, []) => None,
            (None, _) => return (HostOutcome::Unusable, format!("{its} needs a port, because `{name}` has several")),
        };
        let number = service.routes.len() + 1;
        let mut route = web_ports::route(&format!("source-{number}"), host.unwrap_or(AUTOMATIC_HOST), port);
        route.backend_tls = port.is_some_and(|port| web_ports::TLS_PORTS.contains(&port));
        service.routes.push(route);
        let instead = unpublish(service, port);
        (HostOutcome::Added, format!("`{name}` gets a route from {its}{instead}"))
    };
    hosts.iter().map(add).collect()
}

/// Returns the end of a sentence about that.
fn unpublish(service: &mut ServiceSpec, port: Option<u16>) -> String {
    let mut dropped = BTreeSet::new();
    service.ports.retain(|one| {
        let goes =
            one.protocol == Protocol::Tcp && (Some(one.target) == port || GATEWAY_PORTS.contains(&one.published));
        dropped.extend(goes.then_some(one.target));
        !goes
    });
    let exposed = dropped.iter().map(|port| ExposedPort { port: *port, protocol: Protocol::Tcp });
    let new = Vec::from_iter(exposed.filter(|port| !service.expose.contains(port)));
    service.expose.extend(new);
    let ports = Vec::from_iter(dropped.iter().map(u16::to_string)).join(" and ");
    if ports.is_empty() { ports } else { format!(", and does not publish port {ports}") }
}

#[cfg(test)]
mod tests {
    use super::HostOutcome::{Added, Overridden, Unusable};
    use super::*;
    use crate::web_ports::tests::publishing;

    #[test]
    fn a_host_name_replaces_a_published_port_unless_the_file_has_routes() {
        let mut spec = publishing(&[("web", "app", &[8000, 9229]), ("two", "app", &[81, 82]), ("own", "app", &[80])]);
        let own = spec.services.get_mut(&"own".parse::<ServiceName>().unwrap()).unwrap();
        own.routes.push(web_ports::route("http-1", "own.test", Some(80)));
        let hosts = ["web=Shop.test", "web", "web=own.test", "own=other.test", "two", "two:82", "gone"];
        let outcomes = add_routes(&mut spec, &hosts.map(|text| text.parse().unwrap()));
        let outcomes = Vec::from_iter(outcomes.into_iter().map(|(outcome, _)| outcome));
        assert_eq!(outcomes, [Added, Added, Overridden, Overridden, Unusable, Added, Unusable]);
        let shown = spec.services.values().map(|service| {
            let routes = service.routes.iter().map(|route| format!("{}:{}", route.claims().concat(), route.port));
            Vec::from_iter(routes.chain(service.ports.iter().map(|port| port.target.to_string()))).join(" ")
        });
        let expected = ["own.test:80 80", "automatic.invalid:82 81", "shop.test:8000 automatic.invalid:8000 9229"];
        assert_eq!(Vec::from_iter(shown), expected);
        let mut spec = publishing(&[("web", "app", &[80])]);
        spec.services.values_mut().for_each(|web| web.ports[0].published = 8080);
        add_routes(&mut spec, &["web:8080".parse().unwrap()]);
        assert!(spec.services.values().all(|web| web.routes[0].port == 80 && web.ports.is_empty()));
        assert!(
            ["", "web:0", "web:x", "web=", "web=https://a.test"].iter().all(|it| it.parse::<SourceHost>().is_err())
        );
    }
}
