//! What the endpoint table tells clients of Consul, Eureka and Cloud Map.

use proto_model::discovery::{Registration, ServiceDiscovery};
use proto_model::spec::Protocol;

use crate::model::{Service, Task};
use crate::state::State;

pub(crate) fn of_service(service: &Service) -> Option<ServiceDiscovery> {
    let spec = Some(&service.spec).filter(|spec| !spec.discovery.is_empty())?;
    let exposed = spec.expose.iter().map(|exposed| (exposed.port, exposed.protocol));
    let published = spec.ports.iter().map(|published| (published.target, published.protocol));
    let routed = spec.routes.iter().map(|route| (route.port, Protocol::Tcp));
    let mut ports = exposed.chain(published).chain(routed);
    // A one-off task must not get the clients that find its original by a tag.
    let labels = spec.discovery_labels().filter(|_| !service.is_one_off());
    Some(ServiceDiscovery {
        apis: spec.discovery.clone(),
        one_off: service.is_one_off(),
        labels: labels.map(|(key, value)| (key.clone(), value.clone())).collect(),
        port: ports.find(|(port, protocol)| *port != 0 && *protocol == Protocol::Tcp).map(|(port, _)| port),
    })
}

/// What the task's node has reported for the APIs that its service still has.
pub(crate) fn registrations_of(state: &State, task: &Task) -> Vec<Registration> {
    let reported = state.node(task.node).and_then(|node| node.conditions.registrations.get(&task.id));
    let is_on = |api| state.service(&task.service).is_some_and(|service| service.spec.discovery.contains(api));
    reported.into_iter().flatten().filter(|registration| is_on(&registration.api)).cloned().collect()
}
