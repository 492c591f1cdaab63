//! After a restore State may not know which node has a volume's data. Says so before a service starts on the wrong ones.

use proto_model::command;
use proto_model::spec::{ProjectSpec, ServiceMode};

use super::problem;
use crate::adoption;
use crate::outcome::FieldProblem;
use crate::state::State;

/// The volumes that must have one copy: a global service has one on each node, and `on_lost: replace` leaves some.
fn single_volumes(spec: &ProjectSpec) -> impl Iterator<Item = &String> {
    let is_single = |name: &&String| {
        let mut users =
            spec.services.values().filter(|s| s.container.mounts.iter().any(|m| m.volume() == Some(name))).peekable();
        users.peek().is_some()
            && users.all(|service| service.mode != ServiceMode::Global && !service.failover.leaves_volumes())
    };
    spec.volumes.iter().filter(|(_, volume)| !volume.external).map(|(name, _)| name).filter(is_single)
}

/// Refuses a volume of which adoption found several copies, and none in use.
pub(super) fn admit(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    // `data` has this rule since `INVENTORIES`.
    for name in state.recovery().filter(|_| !state.has_inventories()).into_iter().flat_map(|_| single_volumes(spec)) {
        let copies = Vec::from_iter(state.volumes_named(&spec.name, name).filter(|v| !v.abandoned && !v.removing));
        if copies.len() > 1 && !copies.iter().any(|copy| state.is_volume_used(copy)) {
            let nodes = Vec::from_iter(copies.iter().map(|copy| state.node_name(copy.key.node))).join(" and ");
            let message =
                format!("there are copies on {nodes}, and the restored cluster does not know which is current");
            let hint = format!(
                "remove the outdated copies with `{}`",
                command!("ctl volume remove {}/{} --node NODE", spec.name, name)
            );
            problems.push(problem(&format!("volumes.{name}"), &message, &hint));
        }
    }
}

/// For volumes that start empty although a node that has not reported may have them.
pub(crate) fn notices(state: &State, spec: &ProjectSpec) -> Vec<String> {
    let missing = adoption::missing(state).join(", ");
    if missing.is_empty() {
        return Vec::new();
    }
    single_volumes(spec)
        .filter(|name| state.volumes_named(&spec.name, name).next().is_none())
        .filter(|name| state.found_on(&spec.volumes[*name].name_in_docker(&spec.name, name)).next().is_none())
        .map(|name| {
            format!(
                "volume `{name}` starts empty; its data may be on {missing}, which the cluster has not seen since \
                 the restore. If you need that data, bring {missing} back before you use the volume"
            )
        })
        .collect()
}
