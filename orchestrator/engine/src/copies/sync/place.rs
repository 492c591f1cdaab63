//! What a follower runs, and on which node.

use proto_model::id::NodeId;
use proto_model::label;
use proto_model::node::{FEATURE_SERVER_HOST, FEATURE_SYNC};
use proto_model::spec::{ContainerSpec, Hooks};

use super::duty::{FOLLOWER_PATH, database_mount, primary_task};
use crate::copies::group::{Group, takes_copies};
use crate::model::{Node, Task, Volume};
use crate::placement;
use crate::placement::filter::{Refusal, usable};
use crate::placement::holders::Reader;
use crate::quota;
use crate::state::State;
use crate::words::first_few;

/// For one project. Each is a container, a copy of a database, and a stream of writes to another node.
pub const FOLLOWERS_MAX: usize = 16;
const NODES_NAMED: usize = 3;

/// The node for a new follower, or why there is none.
pub fn place(state: &State, volume: &Volume) -> Result<NodeId, String> {
    let service = primary_task(state, volume).and_then(|task| state.service(&task.service));
    let service = service.ok_or("the database is not running")?;
    if !state.node(volume.key.node).is_some_and(|node| node.info.features.contains(FEATURE_SYNC)) {
        return Err(format!("the agent of {} is too old; upgrade it", state.node_name(volume.key.node)));
    }
    if is_at_limit(state, volume) {
        return Err(format!("the project has reached its limit of {FOLLOWERS_MAX} followers"));
    }
    let is_counted = state.follower_task(volume).is_some();
    if let Some(problem) = quota::admit_one_off(state, service).filter(|_| !is_counted) {
        return Err(format!("with a follower, {}", problem.message));
    }
    let (mut able, mut refusals) = (Vec::new(), Vec::new());
    for node in state.nodes().filter(|node| node.info.id != volume.key.node) {
        match check_node(state, volume, node).and_then(|()| has_room(state, volume, node)) {
            Ok(()) => able.push(node.info.id),
            Err(why) => refusals.push(format!("{} ({why})", node.info.hostname)),
        }
    }
    let is_on = |other: &Volume, node| other.key.node == node || other.follower().is_some_and(|own| own.node == node);
    able.sort_by_cached_key(|node| state.volumes().filter(|other| other.is_live() && is_on(other, *node)).count());
    // The first choice may be too small for the volume, or unable to reach the primary.
    let failures = volume.sync.as_ref().map_or(0, |record| record.failures as usize);
    match failures.checked_rem(able.len()) {
        Some(turn) => Ok(able[turn]),
        None if refusals.is_empty() => Err("the cluster has no other node for the follower".to_owned()),
        None => Err(format!("no other node can have the follower: {}", first_few(refusals, NODES_NAMED))),
    }
}

pub(super) fn is_at_limit(state: &State, volume: &Volume) -> bool {
    let others = state.volumes_in(&volume.key.project).filter(|other| other.key != volume.key && other.is_live());
    others.filter(|other| other.follower().is_some()).count() >= FOLLOWERS_MAX
}

fn check_node(state: &State, volume: &Volume, node: &Node) -> Result<(), String> {
    usable(node).map_err(|refusal| refusal.to_string())?;
    if !node.info.features.contains(FEATURE_SYNC) {
        return Err("its agent is too old".to_owned());
    } else if ends_quorum(state, node) {
        return Err(ENDS_QUORUM.to_owned());
    }
    // A follower is of no use where its database could not run.
    Group::of_one(volume).can_follow(state, node.info.id, Reader::OfProject)?;
    takes_copies(node).then_some(()).ok_or_else(|| "it takes no copies now".to_owned())
}

/// Unlike a promotion, a follower makes no other task give way.
pub(super) fn has_room(state: &State, volume: &Volume, node: &Node) -> Result<(), String> {
    let service = primary_task(state, volume).and_then(|task| state.service(&task.service));
    match service.map(|service| placement::fits_now(state, service, node, None)) {
        None | Some(Ok(()) | Err(Refusal::Data(_))) => Ok(()),
        Some(Err(refusal)) => Err(refusal.to_string()),
    }
}

pub(super) const ENDS_QUORUM: &str =
    "if it were lost, the cluster would have no leader to let commits go on; use three servers, or another node";

/// Whether the servers that are not on the node's host are no majority.
pub(super) fn ends_quorum(state: &State, node: &Node) -> bool {
    let here =
        state.servers().filter_map(|server| state.node_of_server(server)).filter(|own| own.info.id == node.info.id);
    let here = here.count().max(node.info.features.contains(FEATURE_SERVER_HOST).into());
    here > 0 && here * 2 >= state.servers().count()
}

/// The container of a follower of `primary`. Its node mounts the copy in place of the volume, which has one user only.
pub(crate) fn follower_spec(state: &State, volume: &Volume, primary: &Task) -> Option<ContainerSpec> {
    let target = database_mount(state, primary, volume)?.target.clone();
    let mut container = (*primary.container).clone();
    container.mounts.retain(|mount| mount.target != target);
    container.labels.insert(label::FOLLOWER_OF.to_owned(), primary.service.service.to_string());
    container.labels.insert(FOLLOWER_PATH.to_owned(), target);
    Some(ContainerSpec {
        hostname: None,
        container_name: None,
        mac_address: None,
        hooks: Hooks::default(),
        ..container
    })
}
