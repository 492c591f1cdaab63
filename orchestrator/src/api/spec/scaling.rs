//! Checks canary updates and autoscaling for problems that a Compose file does not show.

use proto::id::{ServiceKey, ServiceName};
use proto::node::{FEATURE_CLIENT_ERRORS, FEATURE_LOAD, FEATURE_MONITORS};
use proto::spec::{ProjectSpec, ServiceSpec};

use crate::engine::State;
use crate::engine::outcome::FieldProblem;

pub(super) fn check(spec: &ProjectSpec, state: &State) -> Vec<FieldProblem> {
    let problem = |(name, service): (&ServiceName, &ServiceSpec)| {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let (message, hint) = old_agent(state).or_else(|| volume_of_image(state, &key, service))?;
        Some(FieldProblem { field: format!("services.{name}.x-wherry.update"), message, hint })
    };
    spec.services.iter().filter(|(_, service)| service.canary.is_some()).filter_map(problem).collect()
}

/// Autoscaling is only held back by such a node.
pub(super) fn notice(spec: &ProjectSpec, state: &State) -> Option<String> {
    let (why, _) = spec.services.values().find(|service| service.scale.is_some()).and_then(|_| old_agent(state))?;
    Some(format!("{why}, so no service scales down automatically until you upgrade the agent"))
}

/// Names a node whose gateway does not know a key that the project uses, and services on which a key has no effect.
pub(super) fn ignored_keys(spec: &ProjectSpec, state: &State) -> Vec<String> {
    let rejects = spec.services.values().flat_map(|service| &service.canary).any(|canary| canary.reject_4xx);
    let monitors = spec.services.values().flat_map(|service| &service.routes).any(|route| route.monitor.is_some());
    let guards = spec.services.values().any(|service| service.update.rollback_on_errors);
    // The agents that count 4xx responses also report failing requests.
    let keys = [
        ("on_errors", FEATURE_CLIENT_ERRORS, guards),
        ("reject_4xx", FEATURE_CLIENT_ERRORS, rejects),
        ("scale.monitor", FEATURE_MONITORS, monitors),
    ];
    let notices = keys.into_iter().filter_map(|(key, feature, is_used)| {
        let node = state.nodes().find(|node| is_used && node.is_up() && !node.info.features.contains(feature))?;
        Some(format!("node {} ignores `{key}`; upgrade the agent there", node.info.hostname))
    });
    let is_unwatched = |service: &ServiceSpec| service.routes.iter().all(|route| route.error_threshold().is_none());
    let unwatched =
        spec.services.iter().filter(|(_, service)| service.update.rollback_on_errors && is_unwatched(service));
    let why = "it has no route whose errors the gateway counts";
    notices.chain(unwatched.map(|(name, _)| format!("`on_errors` has no effect on {name}, because {why}"))).collect()
}

fn old_agent(state: &State) -> Option<(String, String)> {
    let node = state.nodes().find(|node| node.is_up() && !node.info.features.contains(FEATURE_LOAD))?;
    Some((
        format!("the agent on node {} is too old for autoscaling and canaries", node.info.hostname),
        "upgrade the agent".to_owned(),
    ))
}

fn volume_of_image(state: &State, key: &ServiceKey, service: &ServiceSpec) -> Option<(String, String)> {
    let mut paths = state.tasks_of(key).flat_map(|task| task.status.volumes.keys());
    let path = paths.find(|path| !service.container.covers(path))?;
    Some((
        format!("the old and the new version cannot run side by side: both write to the volume at `{path}`"),
        format!(
            "remove `canary` or `blue_green` if you need to keep the files in that volume. Otherwise add \
             `tmpfs: [{path}]`"
        ),
    ))
}
