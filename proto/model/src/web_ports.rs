//! Guesses which published ports serve a project's own web pages, and makes the route for one.
//!
//! A wrong guess puts a database's or a tool's port on the internet, so what is known to be one is left out.

use std::collections::BTreeSet;

use crate::id::ServiceName;
use crate::image_name::{is_data_image, repository};
use crate::route::{Route, is_label_proxy};
use crate::spec::{PortSpec, ProjectSpec, Protocol, ServiceMode, ServiceSpec};

/// A server that has one of these beside another port serves the same pages there, with TLS.
pub const TLS_PORTS: [u16; 2] = [443, 8443];
/// Of databases, brokers, caches and search engines.
const DATA_PORTS: &[u16] = &[
    1433, 1521, 1883, 2181, 2379, 3306, 4222, 5432, 5433, 5671, 5672, 5984, 6333, 6334, 6379, 6380, 6432, 7474, 7687,
    7700, 8108, 8123, 8883, 8983, 9042, 9092, 9093, 9094, 9200, 9300, 11211, 11300, 15672, 26257, 27017, 29092, 33060,
    61616,
];
/// FTP, SSH, mail, DNS, LDAP and gRPC.
const OTHER_PROTOCOL_PORTS: &[u16] = &[21, 22, 25, 53, 110, 143, 389, 465, 587, 636, 993, 995, 1025, 2222, 50051];
/// Of debuggers, live reload, asset servers, Flower, Storybook and mail catchers.
const DEVELOPMENT_PORTS: &[u16] =
    &[2345, 3035, 3036, 5005, 5555, 5678, 5858, 6006, 8025, 9003, 9229, 9230, 24678, 35729];
/// Parts of the names of tools' images, between slashes. A service that is built is known by such a name too.
#[rustfmt::skip]
const TOOLS: &[&str] = &[
    "adminer", "akhq", "alertmanager", "bull-board", "cadvisor", "cloudbeaver", "dbgate", "dozzle", "flower", "grafana",
    "inbucket", "jaeger", "jaegertracing", "kafdrop", "kafka-ui", "keycloak", "kibana", "mailcatcher", "maildev",
    "mailhog", "mailpit", "mongo-express", "opensearch-dashboards", "otel", "pgadmin", "pgadmin4", "pghero", "pgweb",
    "phpmyadmin", "phpredisadmin", "portainer", "prom", "prometheus", "redis-commander", "redisinsight", "selenium",
    "smtp4dev", "storybook", "swagger-ui", "zipkin",
];

/// The services and container ports that may be the project's web app, in order.
pub fn candidates(spec: &ProjectSpec) -> Vec<(ServiceName, u16)> {
    let runs = |service: &ServiceSpec| {
        service.job.is_none() && (service.replicas_max() > 0 || service.mode == ServiceMode::Global)
    };
    let own = spec.services.iter().filter(|(name, service)| runs(service) && !TOOLS.contains(&name.as_str()));
    own.flat_map(|(name, service)| public_ports(service).into_iter().map(move |port| (name.clone(), port))).collect()
}

fn public_ports(service: &ServiceSpec) -> BTreeSet<u16> {
    let is_public = |port: &&PortSpec| {
        port.protocol == Protocol::Tcp && !port.host_ip.is_some_and(|address| address.to_canonical().is_loopback())
    };
    web_among(service, service.ports.iter().filter(is_public).map(|port| port.target))
}

/// Those of these ports of the service that may serve web pages. One for TLS counts only if there is no other.
pub fn web_among(service: &ServiceSpec, ports: impl Iterator<Item = u16>) -> BTreeSet<u16> {
    let (with_tls, plain): (BTreeSet<u16>, BTreeSet<u16>) =
        ports.filter(|port| is_web(service, *port)).partition(|port| TLS_PORTS.contains(port));
    if plain.is_empty() { with_tls } else { plain }
}

/// False for a known database, broker, cache or tool, and for the port of a debugger or of another protocol.
pub fn is_web(service: &ServiceSpec, port: u16) -> bool {
    let container = &service.container;
    // Flower runs from the app's own image.
    let mut words = container.command.iter().flatten().flat_map(|argument| argument.split_whitespace());
    let is_other = [DATA_PORTS, OTHER_PROTOCOL_PORTS, DEVELOPMENT_PORTS].iter().any(|ports| ports.contains(&port))
        || is_data_image(&container.image)
        || repository(&container.image).split('/').any(|part| TOOLS.contains(&part))
        || is_label_proxy(&container.image)
        || words.any(|word| word == "flower" || word.ends_with("start-flower"));
    !is_other
}

/// The container's port, also if somebody has named the one that it is published as.
pub fn target_of(service: &ServiceSpec, port: u16) -> u16 {
    let mut tcp = service.ports.iter().filter(|one| one.protocol == Protocol::Tcp);
    let is_own = tcp.clone().any(|one| one.target == port) || service.expose.iter().any(|one| one.port == port);
    tcp.find(|one| !is_own && one.published == port).map_or(port, |one| one.target)
}

/// What `x-wherry.http: {host, port}` lowers to. Without a port, it takes the image's.
pub fn route(name: &str, host: &str, port: Option<u16>) -> Route {
    Route {
        name: name.to_owned(),
        rule: format!("Host(`{host}`)"),
        priority: 2 + i64::from(!host.starts_with('*')),
        port: port.unwrap_or(0),
        port_from_image: port.is_none(),
        ..Route::default()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::spec::{ContainerSpec, PortMode};

    /// Each service with its image and the ports that it publishes.
    pub(crate) fn publishing(all: &[(&str, &str, &[u16])]) -> ProjectSpec {
        let port = |target: &u16| PortSpec {
            name: None,
            target: *target,
            published: 0,
            among: None,
            host_ip: None,
            protocol: Protocol::Tcp,
            mode: PortMode::Ingress,
        };
        let (services, volumes, networks, directories, copies) = Default::default();
        let name = "shop-pr-1".parse().unwrap();
        let mut spec = ProjectSpec { name, services, volumes, networks, directories, copies };
        for (name, image, ports) in all {
            let container = Arc::new(ContainerSpec { image: (*image).to_owned(), ..ContainerSpec::default() });
            let service = ServiceSpec { container, ports: ports.iter().map(port).collect(), ..ServiceSpec::default() };
            spec.services.insert(name.parse().unwrap(), service);
        }
        spec
    }

    fn found(spec: &ProjectSpec) -> Vec<String> {
        candidates(spec).iter().map(|(service, port)| format!("{service}:{port}")).collect()
    }

    #[test]
    fn databases_tools_and_debuggers_are_no_candidates() {
        let spec = publishing(&[
            ("api", "me/redis-browser", &[3000, 3000, 9229]),
            ("db", "me/db", &[5432]),
            ("files", "quay.io/minio/minio:latest", &[9000, 9001]),
            ("mail", "axllent/mailpit", &[80]),
            ("pgadmin", "me/tool", &[80]),
            ("proxy", "nginx", &[443, 80]),
            ("secure", "nginx", &[443]),
        ]);
        assert_eq!(found(&spec), ["api:3000", "proxy:80", "secure:443"]);
    }

    #[test]
    fn a_candidate_is_a_public_tcp_port_of_a_service_that_runs() {
        let changes: [fn(&mut ServiceSpec); 5] = [
            |web| web.ports[0].host_ip = "127.0.0.1".parse().ok(),
            |web| web.ports[0].host_ip = "::1".parse().ok(),
            |web| web.ports[0].protocol = Protocol::Udp,
            |web| web.replicas = 0,
            |web| Arc::make_mut(&mut web.container).command = Some(vec!["celery -A shop flower".to_owned()]),
        ];
        for change in changes {
            let mut spec = publishing(&[("web", "shop", &[8000])]);
            assert_eq!(found(&spec), ["web:8000"]);
            spec.services.values_mut().for_each(change);
            assert_eq!(found(&spec), [""; 0]);
        }
    }
}
