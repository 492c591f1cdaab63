//! `ctl apply SERVICE...`: completes a spec of some services with all the rest of the present release.

use proto_model::spec::ProjectSpec;

use crate::model::service::volumes_used;
use crate::outcome::FieldProblem;

/// Fails if `part` would change one of the other services.
pub(super) fn completed(present: &ProjectSpec, part: &ProjectSpec) -> Result<ProjectSpec, FieldProblem> {
    for (name, service) in present.services.iter().filter(|(name, _)| !part.services.contains_key(*name)) {
        let mut volumes = volumes_used(service, &present.volumes).into_iter();
        if let Some((key, _)) = volumes.find(|(key, old)| part.volumes.get(key).is_some_and(|new| new != old)) {
            return Err(FieldProblem {
                field: format!("volumes.{key}"),
                message: format!("the volume's definition has changed, and service `{name}` mounts it too"),
                hint: format!("add {name} to the services that you apply, or apply the whole file"),
            });
        }
    }
    let (mut whole, part) = (present.clone(), part.clone());
    whole.copies.retain(|key, _| !part.volumes.contains_key(key));
    whole.copies.extend(part.copies);
    whole.services.extend(part.services);
    whole.volumes.extend(part.volumes);
    whole.networks.extend(part.networks);
    whole.directories.extend(part.directories);
    Ok(whole)
}
