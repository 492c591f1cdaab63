//! Checks a project that has a discovery API.

use std::sync::Arc;

use proto::command;
use proto::node::FEATURE_DISCOVERY;
use proto::spec::{DiscoveryProblem, ProjectSpec, discovery_problems};

use crate::engine::State;
use crate::engine::model::Service;
use crate::engine::outcome::FieldProblem;

pub(super) fn check(spec: &ProjectSpec, state: &State, prune: bool) -> Vec<FieldProblem> {
    if spec.services.values().all(|service| service.discovery.is_empty()) {
        return Vec::new();
    }
    let mut whole = spec.clone();
    for kept in state.services_of(&spec.name).filter(|service| !prune && !service.removing && !service.is_one_off()) {
        whole.services.entry(kept.key.service.clone()).or_insert_with(|| (*kept.spec).clone());
    }
    let mut problems = discovery_problems(&whole);
    for of_kept in problems.iter_mut().filter(|problem| !spec.services.contains_key(&problem.service)) {
        of_kept.hint =
            "this service is no longer in the Compose file, but is still deployed. Remove it with `ctl apply --prune`"
                .to_owned();
    }
    let problems = problems.into_iter().chain(old_agent(spec, state));
    problems
        .map(|DiscoveryProblem { service, message, hint }| FieldProblem {
            field: format!("services.{service}"),
            message,
            hint,
        })
        .collect()
}

/// Switching an API on replaces no container, and most programs register only when they start.
pub(super) fn notice(spec: &ProjectSpec, state: &State) -> Option<String> {
    let runs_on = |service: &&Arc<Service>| {
        let next = spec.services.get(&service.key.service).filter(|next| next.container == service.spec.container);
        next.is_some_and(|next| !next.discovery.is_subset(&service.spec.discovery))
            && state.tasks_of(&service.key).next().is_some()
    };
    let key = &state.services_of(&spec.name).find(runs_on)?.key;
    Some(format!(
        "enabling discovery does not restart containers; if a service registers itself only at startup, restart that \
         service, for example with `{}`",
        command!("ctl restart {}", key)
    ))
}

fn old_agent(spec: &ProjectSpec, state: &State) -> Option<DiscoveryProblem> {
    let (name, _) = spec.services.iter().find(|(_, service)| !service.discovery.is_empty())?;
    let node = state.nodes().find(|node| node.is_up() && !node.info.features.contains(FEATURE_DISCOVERY))?;
    let message = format!("the agent on node {} is too old for `x-wherry.discovery`", node.info.hostname);
    Some(DiscoveryProblem {
        service: name.clone(),
        message,
        hint: "upgrade the agent with `ctl cluster upgrade`".to_owned(),
    })
}
