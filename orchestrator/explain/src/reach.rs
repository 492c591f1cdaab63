//! The answer of `ctl why A B`: whether one service reaches another, and what to do if not.

use proto_model::command;
use proto_model::endpoint::OPEN_NETWORK;
use proto_model::id::{NodeId, ServiceKey};
use proto_model::overlay::OverlayNode;
use proto_model::task_state::Phase;
use std::collections::BTreeSet;

use super::Explanation;
use orchestrator_engine::model::Service;
use orchestrator_engine::networking::networks;
use orchestrator_engine::projection::overlay::overlay_nodes;
use orchestrator_engine::state::State;

/// `None` if either service does not exist.
pub fn why(state: &State, from: &ServiceKey, to: &ServiceKey) -> Option<Explanation> {
    let (caller, callee) = (state.service(from)?, state.service(to)?);
    let mut detail =
        [caller, callee].map(|s| format!("networks of {}: {}", s.key, names(state, s).join(", "))).to_vec();
    let nodes: BTreeSet<NodeId> = state.tasks_of(from).chain(state.tasks_of(to)).map(|task| task.node).collect();
    let troubled = nodes.iter().filter_map(|id| state.node(*id)).filter(|n| !n.conditions.network_problem.is_empty());
    detail.extend(troubled.map(|node| format!("node {}: {}", node.info.hostname, node.conditions.network_problem)));
    let (now, cause, next) = match link(state, caller, callee).and_then(|how| runs(state, caller, callee).map(|()| how))
    {
        Ok(how) => {
            let name = if from.project == to.project {
                to.service.to_string()
            } else {
                format!("{}.{}", to.service, to.project)
            };
            let at = callee.address.map(|address| format!(" and at {address}")).unwrap_or_default();
            let next = "if a connection still fails, check the port, and that the program listens on 0.0.0.0";
            (format!("{from} reaches {to} as `{name}`{at}"), how, next.to_owned())
        }
        Err((cause, next)) => (format!("{from} does not reach {to}"), cause, next),
    };
    Some(Explanation { now, cause, next: next.into(), detail })
}

/// A cause and its remedy.
type Obstacle = (String, String);

/// The networks of a service as people are shown them; `none` and `host` as in Docker.
pub fn names(state: &State, service: &Service) -> Vec<String> {
    match &service.spec.container.isolation {
        isolation if isolation.no_network => vec!["none".to_owned()],
        isolation if isolation.host_network => vec!["host".to_owned()],
        _ => networks::of(state, service).into_keys().filter(|network| network != OPEN_NETWORK).collect(),
    }
}

/// What connects the two according to their manifests.
fn link(state: &State, caller: &Service, callee: &Service) -> Result<String, Obstacle> {
    if let Some(alone) = [caller, callee].into_iter().find(|s| s.spec.container.isolation.no_network) {
        return Err((
            format!("{} has `network_mode: none`", alone.key),
            "remove `network_mode: none` and apply again".to_owned(),
        ));
    }
    if caller.spec.container.isolation.host_network {
        return Ok(format!("{} is on the host's network, which reaches every container", caller.key));
    }
    if callee.spec.container.isolation.host_network && networks::is_internal(state, caller, &networks::internal(state))
    {
        let cause = format!("all networks of {} are internal, and {} is on the host's network", caller.key, callee.key);
        return Err((cause, format!("add a network that is not internal to {}", networks::owner(state, caller).key)));
    }
    let theirs = networks::of(state, callee);
    match networks::of(state, caller).into_keys().rfind(|network| theirs.contains_key(network)) {
        Some(_) if callee.spec.container.isolation.host_network => {
            Ok(format!("{} is on the host's network", callee.key))
        }
        Some(open) if open == OPEN_NETWORK => {
            Ok("both services were deployed before network isolation was introduced".to_owned())
        }
        Some(network) => Ok(format!("both are on network {network}")),
        None => Err((
            "the services share no network".to_owned(),
            match caller.key.project == callee.key.project {
                true => "list the same network under `networks` of both services, and apply".to_owned(),
                false => "declare the same network with `external: true` in both files, attach both services to it, \
                     and apply"
                    .to_owned(),
            },
        )),
    }
}

fn runs(state: &State, caller: &Service, callee: &Service) -> Result<(), Obstacle> {
    let nodes = |service: &Service| -> BTreeSet<NodeId> {
        let running =
            state.tasks_of(&service.key).filter(|t| t.status.phase == Phase::Running && !t.status.has_lost_process());
        running.map(|task| task.node).filter(|id| state.node(*id).is_some_and(|node| node.is_up())).collect()
    };
    let (here, there) = (nodes(caller), nodes(callee));
    if there.is_empty() {
        return Err((
            format!("no container of {} is running", callee.key),
            format!("see `{}`", command!("ctl why {}", callee.key)),
        ));
    }
    let overlay = overlay_nodes(state);
    let reaches_none = |from: &OverlayNode| {
        let targets = overlay.iter().filter(|node| there.contains(&node.id));
        targets.map(|to| from.tunnel_to(to).err()).collect::<Option<Vec<String>>>()?.pop()
    };
    if let Some(why) = overlay.iter().filter(|n| here.contains(&n.id) && !there.contains(&n.id)).find_map(reaches_none)
    {
        return Err(("the services run on nodes that are not connected".to_owned(), why));
    }
    Ok(())
}
