//! Validates a project spec against the current State: limits, names, references and port conflicts.
//!
//! Does not check whether any node can run it; that is left to placement and reported by `ctl why`.

pub mod data;
pub(crate) mod directories;
pub(crate) mod failover;
pub(crate) mod fixed_addresses;
pub(crate) mod forward_auth;
pub mod isolation;
pub mod labels;
pub mod pools;
mod preview_shares;
pub(crate) mod recovered_volumes;
pub mod registrations;
mod reserved_ports;
pub(crate) mod routes;
pub(crate) mod service_addresses;
pub(crate) mod zone;

use proto_model::compat::versions::SLEEP_WITH_JOBS_AND_DATA;
use proto_model::endpoint::OPEN_NETWORK;
use proto_model::id::{ProjectName, ServiceName};
use proto_model::limits::{REPLICAS_MAX, SERVICES_PER_PROJECT_MAX};
use proto_model::preview::{Violation, violations};
use proto_model::spec::{
    MountSource, PortMode, PortSpec, ProjectSpec, Protocol, ServiceMode, ServiceSpec, scaling_problems,
};
use std::collections::{BTreeMap, BTreeSet};

use super::outcome::FieldProblem;
use super::placement::constraint::{ATTRIBUTES, LABEL_PREFIX, ROLE, is_attribute};
use super::state::{SHIPPING, State};

/// Returns all problems with the spec; empty if it is valid.
pub fn admit(state: &State, spec: &ProjectSpec) -> Vec<FieldProblem> {
    let mut problems = Vec::new();
    if spec.services.is_empty() {
        problems.push(problem("services", "a project needs at least one service", "add a service under `services:`"));
    }
    if spec.services.len() > SERVICES_PER_PROJECT_MAX {
        let message = format!(
            "the project has {} services, but at most {SERVICES_PER_PROJECT_MAX} are allowed",
            spec.services.len()
        );
        problems.push(problem("services", &message, "split the project into smaller projects"));
    }
    for (name, service) in &spec.services {
        admit_service(state, spec, name, service, &mut problems);
    }
    problems.extend(scaling_problems(spec).iter().map(|found| problem(&found.field(), &found.message, &found.hint)));
    let of_preview = state.preview_terms(&spec.name).into_iter().flat_map(|terms| violations(spec, &terms));
    problems.extend(of_preview.map(|found| problem(&found.field, &found.message, Violation::HINT)));
    problems.extend(preview_shares::admit(state, spec));
    scale_with_data(state, spec, &mut problems);
    cycles(spec, &mut problems);
    aliases(spec, &mut problems);
    ports(state, spec, &mut problems);
    reserved_ports::admit(state, spec, &mut problems);
    routes::admit(state, spec, &mut problems);
    zone::admit_hosts(state, spec, &mut problems);
    recovered_volumes::admit(state, spec, &mut problems);
    fixed_addresses::admit(state, spec, &mut problems);
    problems.extend(service_addresses::choose(state, spec).err());
    problems
}

/// An older server refuses such a service, and all servers must agree on a log entry.
fn scale_with_data(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    for (name, service) in spec.services.iter().filter(|_| state.version() < SLEEP_WITH_JOBS_AND_DATA) {
        if service.scale.as_ref().is_some_and(|scale| scale.max == 1) && service.local_data().is_some() {
            let message = "a service with local data cannot have `scale` until all servers have been upgraded";
            problems.push(problem(&format!("services.{name}.x-wherry.scale"), message, "run `ctl cluster upgrade`"));
        }
    }
}

fn problem(field: &str, message: &str, hint: &str) -> FieldProblem {
    FieldProblem { field: field.to_owned(), message: message.to_owned(), hint: hint.to_owned() }
}

pub(crate) fn not_uploaded(service: &ServiceName, file: &str) -> FieldProblem {
    let message = format!("the content of `{file}` has not been uploaded");
    problem(&format!("services.{service}.files"), &message, "apply the file again; the content is sent with it")
}

fn admit_service(
    state: &State,
    spec: &ProjectSpec,
    name: &ServiceName,
    service: &ServiceSpec,
    problems: &mut Vec<FieldProblem>,
) {
    let at = |field: &str| format!("services.{name}.{field}");
    problems.extend(failover::admit(spec, name, service));
    if service.container.image.is_empty() {
        problems.push(problem(&at("image"), "the service has no image", "add `image:`"));
    }
    if service.replicas > REPLICAS_MAX {
        let message = format!("{} replicas are requested, but at most {REPLICAS_MAX} are allowed", service.replicas);
        problems.push(problem(&at("deploy.replicas"), &message, "reduce the number of replicas"));
    }
    for mount in &service.container.mounts {
        if !mount.target.starts_with('/') {
            let message = format!("mount target `{}` is not an absolute path", mount.target);
            problems.push(problem(&at("volumes"), &message, "start the path with `/`"));
        }
        if let MountSource::Volume { name: volume, .. } = &mount.source
            && !spec.volumes.contains_key(volume)
        {
            let message = format!("volume `{volume}` is not defined");
            problems.push(problem(&at("volumes"), &message, "add the volume under the top-level `volumes:` key"));
        }
    }
    let missing = service.blobs().filter(|(_, _, digest)| state.blob(digest).is_none());
    problems.extend(missing.map(|(_, file, _)| not_uploaded(name, file)));
    admit_network(spec, name, service, problems);
    admit_placement(state, &at("deploy.placement"), service, problems);
    for (dependency, how) in &service.depends_on {
        if how.required && !spec.services.contains_key(dependency) {
            let message = format!("depends on `{dependency}`, which is not a service of this project");
            problems.push(problem(
                &at("depends_on"),
                &message,
                "use the name of an existing service, or set `required: false`",
            ));
        }
    }
}

fn admit_network(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec, problems: &mut Vec<FieldProblem>) {
    let mut networks = service.connectivity.iter().flat_map(|connectivity| connectivity.networks.values());
    if networks.any(|on| matches!(on.name.as_deref(), Some("" | OPEN_NETWORK))) {
        problems.push(problem(
            &format!("services.{name}.networks"),
            "a network's name cannot be empty or `*`",
            "use letters and digits",
        ));
    }
    let isolation = &service.container.isolation;
    let at = format!("services.{name}.network_mode");
    if u8::from(isolation.no_network) + u8::from(isolation.host_network) + u8::from(isolation.network_of.is_some()) > 1
    {
        problems.push(problem(&at, "several network modes are set", "keep only one network mode"));
    }
    let Some(named) = &isolation.network_of else { return };
    let (fault, hint) = match spec.services.get(named) {
        None => ("is not a service of this project", "use the name of a service in this project"),
        Some(owner) if !owner.container.isolation.is_on_bridge() => {
            ("has a `network_mode` itself", "set the same `network_mode` for both services")
        }
        Some(owner) if owner.mode == ServiceMode::Replicated && owner.replicas > 1 => (
            "must have one replica to share its network, but has several",
            "scale that service to 1, or use `mode: global` for both services",
        ),
        Some(_) => return,
    };
    problems.push(problem(&at, &format!("`{name}` uses the network of `{named}`, which {fault}"), hint));
}

fn admit_placement(state: &State, at: &str, service: &ServiceSpec, problems: &mut Vec<FieldProblem>) {
    let placement = &service.placement;
    if service.mode == ServiceMode::Global && placement.max_per_node > 0 {
        let message = "a global service always runs one task per node";
        problems.push(problem(&format!("{at}.max_replicas_per_node"), message, "remove this setting"));
    }
    let constraints = placement.constraints.iter().map(|c| ("constraints", &c.attribute));
    let spread = placement.spread.iter().map(|attribute| ("preferences", attribute));
    for (field, attribute) in constraints.chain(spread) {
        if !(is_attribute(attribute) || attribute == ROLE && state.version() >= SHIPPING) {
            let message = format!("nodes have no attribute `{attribute}`");
            let hint = format!("use one of {}, or {LABEL_PREFIX}KEY", ATTRIBUTES.join(", "));
            problems.push(problem(&format!("{at}.{field}"), &message, &hint));
        }
    }
}

fn cycles(spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    let mut done = BTreeSet::new();
    for start in spec.services.keys() {
        let mut path = Vec::new();
        if let Some(cycle) = find_cycle(spec, start, &mut path, &mut done) {
            let words: Vec<&str> = cycle.iter().map(|n| n.as_str()).collect();
            let message = format!("services wait for each other: {}", words.join(" -> "));
            problems.push(problem(
                &format!("services.{start}.depends_on"),
                &message,
                "remove one of these dependencies",
            ));
            return;
        }
    }
}

/// Checks that each alias belongs to one service and is not another's name, so that DNS names are unambiguous.
fn aliases(spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    let mut owners: BTreeMap<&str, &ServiceName> = BTreeMap::new();
    let mut in_dns: BTreeMap<String, Vec<&ServiceName>> = BTreeMap::new();
    spec.services.keys().for_each(|name| in_dns.entry(name.in_dns().to_string()).or_default().push(name));
    for (name, service) in &spec.services {
        for (network, aliases) in &service.aliases {
            let field = format!("services.{name}.networks.{network}.aliases");
            for alias in aliases {
                if in_dns.get(alias).into_iter().flatten().any(|other| *other != name) {
                    let message = format!("alias `{alias}` is the name of another service");
                    problems.push(problem(&field, &message, "choose another alias"));
                }
                if let Some(owner) = owners.insert(alias, name).filter(|owner| *owner != name) {
                    let message = format!("alias `{alias}` is already used by service `{owner}`");
                    problems.push(problem(
                        &field,
                        &message,
                        "an alias can belong to only one service; choose another alias",
                    ));
                }
            }
        }
    }
}

/// Depth-first; the path is at most as deep as there are services, which admission bounds.
fn find_cycle(
    spec: &ProjectSpec,
    at: &ServiceName,
    path: &mut Vec<ServiceName>,
    done: &mut BTreeSet<ServiceName>,
) -> Option<Vec<ServiceName>> {
    if let Some(begin) = path.iter().position(|n| n == at) {
        let mut cycle = path[begin..].to_vec();
        cycle.push(at.clone());
        return Some(cycle);
    }
    if done.contains(at) || path.len() > SERVICES_PER_PROJECT_MAX {
        return None;
    }
    path.push(at.clone());
    for next in spec.services.get(at).into_iter().flat_map(|s| s.depends_on.keys()) {
        if let Some(cycle) = find_cycle(spec, next, path, done) {
            return Some(cycle);
        }
    }
    path.pop();
    done.insert(at.clone());
    None
}

/// A published port and the service that publishes it.
type Owner = (ProjectName, ServiceName, PortSpec);

/// Checks that each published port is used by only one service in the cluster.
fn ports(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    let mut wanted: BTreeMap<(Protocol, u16), Vec<Owner>> = BTreeMap::new();
    for service in state.services().filter(|s| s.key.project != spec.name && !s.removing) {
        for port in published(&service.spec) {
            let owner = (service.key.project.clone(), service.key.service.clone(), port.clone());
            wanted.entry((port.protocol, port.published)).or_default().push(owner);
        }
    }
    for (name, service) in &spec.services {
        for (index, port) in service.ports.iter().enumerate() {
            if port.target == 0 {
                let field = format!("services.{name}.ports[{index}]");
                problems.push(problem(&field, "the target port cannot be 0", "specify the port inside the container"));
            }
            if port.published == 0 {
                continue;
            }
            let owners = wanted.entry((port.protocol, port.published)).or_default();
            let overlapping = owners.iter().find(|(_, _, other)| {
                other.host_ip.is_none() || port.host_ip.is_none() || other.host_ip == port.host_ip
            });
            if let Some((project, owner, _)) = overlapping {
                let message =
                    format!("port {}/{} is published by `{project}/{owner}`", port.published, port.protocol.as_str());
                problems.push(problem(
                    &format!("services.{name}.ports[{index}]"),
                    &message,
                    "choose another published port",
                ));
            }
            owners.push((spec.name.clone(), name.clone(), port.clone()));
        }
    }
}

fn published(spec: &ServiceSpec) -> impl Iterator<Item = &PortSpec> {
    spec.ports.iter().filter(|p| p.published != 0 && matches!(p.mode, PortMode::Ingress | PortMode::Host))
}
