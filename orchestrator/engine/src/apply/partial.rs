//! `ctl apply SERVICE...`: completes a spec of some services with all the rest of the present release.

use proto_model::id::ServiceName;
use proto_model::spec::{DependencyCondition, NetworkAttachment, ProjectSpec, ServiceSpec, copy_problems};
use std::collections::BTreeSet;

use crate::model::service::volumes_used;
use crate::networking::networks::attachments;
use crate::outcome::FieldProblem;

/// Fails if `part` would change one of the other services, or does not work with it as it is deployed.
pub(super) fn completed(present: &ProjectSpec, part: &ProjectSpec) -> Result<ProjectSpec, FieldProblem> {
    let changed_networks = changed_networks(present, part);
    for (name, other) in present.services.iter().filter(|(name, _)| !part.services.contains_key(*name)) {
        let network = attachments(other).find(|(key, _)| changed_networks.contains(key)).map(|(key, _)| {
            (
                format!("networks.{key}"),
                format!("the network's definition has changed, and service `{name}` is on it too"),
            )
        });
        let conflict = changed_volume(present, part, name, other).or(network);
        if let Some((field, message)) = conflict.or_else(|| broken_dependency(present, part, name, other)) {
            let hint = format!("add {name} to the services that you apply, or apply the whole file");
            return Err(FieldProblem { field, message, hint });
        }
    }
    let (mut whole, part) = (present.clone(), part.clone());
    whole.copies.retain(|key, _| !part.volumes.contains_key(key));
    whole.copies.extend(part.copies.clone());
    whole.services.extend(part.services);
    whole.volumes.extend(part.volumes.clone());
    whole.networks.extend(part.networks);
    whole.directories.extend(part.directories);
    let applied_volumes = ProjectSpec { volumes: part.volumes, copies: part.copies, ..whole.clone() };
    let Some(problem) = copy_problems(&applied_volumes).into_iter().next() else { return Ok(whole) };
    let hint = "add that service to the services that you apply, or apply the whole file".to_owned();
    Err(FieldProblem { field: problem.field, message: problem.message, hint })
}

/// A field of the Compose file, and what is wrong with it.
type Conflict = (String, String);

fn changed_volume(
    present: &ProjectSpec,
    part: &ProjectSpec,
    name: &ServiceName,
    other: &ServiceSpec,
) -> Option<Conflict> {
    let mut volumes = volumes_used(other, &present.volumes).into_iter();
    let (key, _) = volumes.find(|(key, old)| part.volumes.get(key).is_some_and(|new| new != old))?;
    Some((format!("volumes.{key}"), format!("the volume's definition has changed, and service `{name}` mounts it too")))
}

/// Each service has its own copy of a network's definition, so a new name would split the network in two.
fn changed_networks<'a>(present: &ProjectSpec, part: &'a ProjectSpec) -> BTreeSet<&'a str> {
    let definition =
        |key: &str, on: &NetworkAttachment| (key.to_owned(), on.name_in_cluster(&part.name, key), on.internal);
    let known =
        BTreeSet::from_iter(present.services.values().flat_map(attachments).map(|(key, on)| definition(key, on)));
    let on_bridge = part.services.values().filter(|service| service.container.isolation.is_on_bridge());
    on_bridge
        .flat_map(attachments)
        .filter(|(key, on)| !known.contains(&definition(key, on)))
        .map(|(key, _)| key)
        .collect()
}

fn broken_dependency(
    present: &ProjectSpec,
    part: &ProjectSpec,
    name: &ServiceName,
    other: &ServiceSpec,
) -> Option<Conflict> {
    other.depends_on.iter().find_map(|(needed, how)| {
        let fault = |spec: &ProjectSpec| {
            let service = spec.services.get(needed)?;
            let waits_forever = how.condition == DependencyCondition::Completed && service.restart.never_completes();
            let is_job = service.job.is_some() && other.job.is_none();
            is_job.then_some("become a job").or(waits_forever.then_some("be set to always restart"))
        };
        let change = fault(part).filter(|_| fault(present).is_none())?;
        Some((format!("services.{needed}"), format!("`{needed}` cannot {change} while service `{name}` waits for it")))
    })
}
