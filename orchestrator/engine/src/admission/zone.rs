//! Admits the delegated DNS zone: it needs port 53 of the nodes, and its automatic names belong to their projects.

use proto_model::id::ProjectName;
use proto_model::node::FEATURE_ZONE;
use proto_model::route::{GatewaySettings, Route};
use proto_model::spec::{PortSpec, ProjectSpec};
use proto_model::zone::is_reserved_for_other;

use super::problem;
use crate::networking::routes::routes;
use crate::networking::zone::DNS_PORT;
use crate::outcome::FieldProblem;
use crate::state::State;

/// Judges only a zone that is new.
pub(crate) fn admit_setting(state: &State, wanted: &GatewaySettings) -> Result<(), String> {
    let Some(zone) = wanted.zone.as_ref().filter(|_| wanted.zone != state.gateway().settings.zone) else {
        return Ok(());
    };
    let takes_port = |port: &PortSpec| {
        port.published == DNS_PORT || port.among.is_some_and(|range| (range.first..=range.last).contains(&DNS_PORT))
    };
    let mut of_projects = routes(state).filter(|(key, _)| !state.gateway().is_console(key));
    if let Some(node) = state.nodes().find(|node| !node.info.features.contains(FEATURE_ZONE)) {
        Err(format!("node {} does not support `zone`; upgrade the node first", node.info.hostname))
    } else if let Some(service) = state.services().find(|service| service.spec.ports.iter().any(takes_port)) {
        Err(format!(
            "the nodes need port {DNS_PORT} to answer for the zone, but {} publishes it; remove the port from that \
             service's `ports` first",
            service.key
        ))
    } else if [wanted.http_port, wanted.https_port, wanted.health_port].contains(&Some(DNS_PORT)) {
        Err(format!("the nodes need port {DNS_PORT} to answer for the zone; give the gateway other ports"))
    } else if let Some((key, host)) =
        of_projects.find_map(|(key, route)| Some((key, reserved(route, zone, &key.project)?)))
    {
        Err(format!(
            "{key} has a route for {host}, which would be the automatic name of another project; change that host first"
        ))
    } else {
        Ok(())
    }
}

pub(super) fn admit_hosts(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    let Some(zone) = &state.gateway().settings.zone else { return };
    for (name, service) in &spec.services {
        let Some((route, host)) = service.routes.iter().find_map(|r| Some((r, reserved(r, zone, &spec.name)?))) else {
            continue;
        };
        problems.push(problem(
            &super::routes::field(name, route),
            &format!("host {host} is reserved for the automatic names of another project"),
            "choose a name without `--`, or leave `host` out to get this service's own automatic name",
        ));
    }
}

fn reserved(route: &Route, zone: &str, project: &ProjectName) -> Option<String> {
    route.claims().into_iter().find(|host| is_reserved_for_other(host, zone, project))
}
