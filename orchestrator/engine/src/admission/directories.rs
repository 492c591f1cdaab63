//! Keeps a ctl that knows nothing of relative paths from taking a service off the volume that such a path has become.
//!
//! A recent ctl always sends the project's `directories` again. An old one sends none, and the path of its own machine.

use proto_model::spec::{Mount, ProjectSpec};

use super::problem;
use crate::outcome::FieldProblem;

pub(crate) fn admit(present: &ProjectSpec, spec: &ProjectSpec) -> Vec<FieldProblem> {
    if !spec.directories.is_empty() {
        return Vec::new();
    }
    let volumes = present.directories.iter().filter(|(_, known)| known.mode.is_volume());
    let volumes = Vec::from_iter(volumes.map(|(key, known)| known.volume(key)));
    let is_directory = |mount: &&Mount| mount.volume().is_some_and(|name| volumes.iter().any(|known| known == name));
    let mut problems = Vec::new();
    for (name, service) in &spec.services {
        let had = present.services.get(name).into_iter().flat_map(|had| &had.container.mounts).filter(is_directory);
        for Mount { target, .. } in had {
            if service.container.mounts.iter().any(|mount| mount.target == *target && mount.host_path().is_some()) {
                let message = format!(
                    "the service's data at {target} is in a volume, which this version of ctl would replace \
                         with a host path"
                );
                problems.push(problem(
                    &format!("services.{name}.volumes"),
                    &message,
                    "use a version of ctl that is as new as the cluster",
                ));
            }
        }
    }
    problems
}
