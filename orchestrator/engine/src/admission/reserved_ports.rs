//! Keeps published ports off the cluster's own. Whoever binds first has a port, and after a restart that may be a task.

use proto_model::overlay::{VXLAN_PORT, WIREGUARD_PORT};
use proto_model::spec::{PortMode, PortSpec, ProjectSpec, Protocol};
use std::collections::{BTreeMap, BTreeSet};

use super::problem;
use crate::networking::zone::DNS_PORT;
use crate::outcome::FieldProblem;
use crate::state::{ISOLATION, State};

/// Who uses each port.
type Users = BTreeMap<(Protocol, u16), String>;

/// What the project publishes already may stay.
pub(super) fn admit(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    if state.version() < ISOLATION || spec.services.values().all(|service| service.ports.is_empty()) {
        return;
    }
    let had = BTreeSet::from_iter(state.services_of(&spec.name).flat_map(|service| &service.spec.ports));
    let reserved = of_cluster(state);
    for (name, service) in &spec.services {
        for (index, port) in service.ports.iter().enumerate().filter(|(_, port)| !had.contains(port)) {
            let clash = match port.among.filter(|_| port.published == 0) {
                None => reserved.get(&(port.protocol, port.published)).map(|user| (port.published, user.clone())),
                Some(range) => {
                    let users = reserved.clone().into_iter().chain(closed_to_range(state, spec, port));
                    let mut users = users.filter(|((protocol, _), _)| *protocol == port.protocol);
                    let found = users.find(|((_, number), _)| (range.first..=range.last).contains(number));
                    found.map(|((_, number), user)| (number, user))
                }
            };
            if let Some((number, user)) = clash {
                let message = format!("port {number}/{} is used by {user}", port.protocol.as_str());
                let hint = "choose a published port or range that does not include this port";
                problems.push(problem(&format!("services.{name}.ports[{index}]"), &message, hint));
            }
        }
    }
}

fn of_cluster(state: &State) -> Users {
    let addresses = state.servers().flat_map(|server| [&server.info.peers, &server.info.operators]);
    let of_servers = addresses.filter_map(|address| address.rsplit_once(':')?.1.parse().ok());
    let of_nodes = state.nodes().filter_map(|node| Some(node.info.wireguard?.port));
    let mut users = Users::new();
    users.extend(of_servers.map(|port| ((Protocol::Tcp, port), "the cluster's servers".to_owned())));
    let health = state.gateway().settings.health_port;
    users.extend(health.map(|port| ((Protocol::Tcp, port), "the gateway's `health-port` setting".to_owned())));
    if state.gateway().settings.zone.is_some() {
        let user = || "the name servers of the gateway's `zone`".to_owned();
        users.extend([Protocol::Tcp, Protocol::Udp].map(|protocol| ((protocol, DNS_PORT), user())));
    }
    let tunnels = of_nodes.chain([VXLAN_PORT, WIREGUARD_PORT]);
    users.extend(tunnels.map(|port| ((Protocol::Udp, port), "the tunnels between nodes".to_owned())));
    users.retain(|(_, port), _| *port > 0);
    users
}

/// The gateway gives way only to a service that names its port. A node binds fixed ports before it chooses among a
/// range, but not where Docker binds either of them.
fn closed_to_range(state: &State, spec: &ProjectSpec, range: &PortSpec) -> Users {
    let settings = &state.gateway().settings;
    let of_gateway = [settings.http_port, settings.https_port].into_iter().flatten();
    let mut users = Users::from_iter(of_gateway.map(|port| ((Protocol::Tcp, port), "the gateway".to_owned())));
    for service in state.services().filter(|service| service.key.project != spec.name) {
        let fixed = service.spec.ports.iter().filter(|port| [port.mode, range.mode].contains(&PortMode::Host));
        users.extend(fixed.map(|port| ((port.protocol, port.published), format!("`{}`", service.key))));
    }
    users
}
