//! Translates the paths of the engine's problems, which are those of a Compose file, into paths of the request.

use proto::v1;

use crate::engine::outcome::FieldProblem;

/// How a path below a service ends in a Compose file, and in `ServiceSpec`. A service's name may have dots itself.
const ENDINGS: [(&str, &str); 27] = [
    (".image", ".container.image"),
    (".volumes", ".container.mounts"),
    (".files", ".container.files"),
    (".network_mode", ".container.isolation"),
    (".deploy.replicas", ".replicas"),
    (".deploy.placement.max_replicas_per_node", ".placement.max_per_node"),
    (".deploy.placement.constraints", ".placement.constraints"),
    (".deploy.placement.preferences", ".placement.spread"),
    (".x-wherry", ".failover"),
    (".x-wherry.lost_after", ".failover.lost_after_ms"),
    (".x-wherry.scale", ".scale"),
    (".x-wherry.scale.min", ".scale.min"),
    (".x-wherry.scale.max", ".scale.max"),
    (".x-wherry.scale.cpu", ".scale.cpu_millis"),
    (".x-wherry.scale.requests", ".scale.requests"),
    (".x-wherry.scale.idle", ".scale.idle_ms"),
    (".x-wherry.scale.shrink_after", ".scale.shrink_after_ms"),
    (".x-wherry.scale.metric", ".scale.metric"),
    (".x-wherry.scale.metric.path", ".scale.metric.path"),
    (".x-wherry.scale.metric.name", ".scale.metric.name"),
    (".x-wherry.update", ".canary"),
    (".x-wherry.update.canary.steps", ".canary.steps"),
    (".x-wherry.update.canary.each", ".canary.each_ms"),
    (".x-wherry.auto_update", ".auto_update"),
    (".x-wherry.placement", ".affinity"),
    (".x-wherry.placement.beside", ".affinity.beside"),
    (".x-wherry.placement.away_from", ".affinity.away_from"),
];

pub(super) const APPLY: &str = "ApplyProject";

pub(super) fn located(problems: &[FieldProblem], call: &str) -> Vec<v1::FieldProblem> {
    let locate =
        |FieldProblem { field, message, hint }| v1::FieldProblem { path: path(&field, call), field, message, hint };
    problems.iter().cloned().map(locate).collect()
}

fn path(field: &str, call: &str) -> String {
    match call {
        APPLY => format!("project.{}", in_project(field)),
        "LabelNode" => field.replacen("labels", "set", 1),
        "ChangeLifecycle" if field != "message" => "services".to_owned(),
        "ScaleService" if field.ends_with(".replicas") => "replicas".to_owned(),
        _ if field == "lost-after" => "lost_after_ms".to_owned(),
        _ if field.starts_with("services.") => "service".to_owned(),
        _ => field.to_owned(),
    }
}

fn in_project(field: &str) -> String {
    // A network's subnet is written in each service that is on it.
    let Some(below) = field.strip_prefix("services.") else { return "services".to_owned() };
    let ending = ENDINGS.iter().find_map(|(file, schema)| Some((below.strip_suffix(file)?, schema)));
    match (ending, field.rsplit_once(".networks.")) {
        (Some((name, ending)), _) => format!("services.{name}{ending}"),
        (_, Some((service, rest))) if let Some(network) = rest.strip_suffix(".aliases") => {
            format!("{service}.aliases.{network}")
        }
        (_, Some((service, rest))) if rest.ends_with(".ipv4_address") => {
            format!("{service}.connectivity.networks.{rest}")
        }
        _ => field.to_owned(),
    }
}
