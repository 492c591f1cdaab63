//! Gives the routes without a host their names, before the log. A release therefore keeps its names if the zone changes.

use std::collections::BTreeMap;

use proto::id::ServiceKey;
use proto::spec::{ProjectSpec, ServiceSpec};
use proto::zone::{AUTOMATIC_HOST, automatic_host};

use crate::engine::State;
use crate::engine::outcome::FieldProblem;

/// So that the same file works under `ctl dev`.
const DEV_ZONE: &str = "localhost";

pub(in crate::api) fn zone(state: &State, is_dev: bool) -> Option<&str> {
    state.gateway().settings.zone.as_deref().or(is_dev.then_some(DEV_ZONE))
}

/// Returns a problem for each service that cannot get a name.
pub(super) fn fill(spec: &mut ProjectSpec, state: &State, is_dev: bool) -> Vec<FieldProblem> {
    let zone = zone(state, is_dev);
    let (placeholder, mut owners, mut problems) = (format!("`{AUTOMATIC_HOST}`"), BTreeMap::new(), Vec::new());
    let is_unnamed = |service: &ServiceSpec| service.routes.iter().any(|route| route.rule.contains(&placeholder));
    for (name, service) in spec.services.iter_mut().filter(|(_, service)| is_unnamed(service)) {
        let mut refuse = |message: String, hint: &str| {
            let field = format!("services.{name}.x-wherry.http");
            problems.push(FieldProblem { field, message, hint: hint.to_owned() });
        };
        let Some(zone) = zone else {
            refuse(
                "the route has no `host`, and the cluster has no DNS zone in which it could get one".to_owned(),
                "write `host: shop.example.com`, or have an admin run `ctl gateway settings zone=apps.example.com`",
            );
            continue;
        };
        let host = automatic_host(&ServiceKey { project: spec.name.clone(), service: name.clone() }, zone);
        for route in &mut service.routes {
            route.rule = route.rule.replace(&placeholder, &format!("`{host}`"));
        }
        if let Some(other) = owners.insert(host.clone(), name) {
            refuse(format!("`{other}` has the same automatic name, {host}"), "give one of the two services a `host`");
        }
    }
    problems
}
