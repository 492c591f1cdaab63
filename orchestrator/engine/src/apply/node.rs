//! Commands about nodes.

use proto_model::id::{NodeId, TaskId};
use proto_model::identity::Subject;
use proto_model::limits::REMOVED_NODES_KEPT;
use proto_model::node::{NodeConditions, NodeInfo};
use proto_model::revision::{Revision, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::done;
use crate::admission;
use crate::copies::{restore, standby};
use crate::liveness::failover;
use crate::model::{Brake, EventKind, EventSubject, Node, Reachability, Service, VolumeKey};
use crate::outcome::{Outcome, Rejection};
use crate::placement::moves;
use crate::state::State;
use crate::words::{first_few, span};
use proto_model::compat::versions::UNIQUE_NODE_NAMES;

/// Registers a new node with a free subnet, or updates a known node's details.
pub(super) fn register(state: &mut State, info: &NodeInfo) -> Outcome {
    let info = &NodeInfo { hostname: unique_name(state, info), ..info.clone() };
    if let Some(known) = state.nodes.get(&info.id) {
        if *known.info == *info {
            return done(state, false);
        }
        let mut node = (**known).clone();
        node.info = Arc::new(info.clone());
        node.modified = state.revision;
        state.nodes.insert(info.id, Arc::new(node));
        return done(state, true);
    }
    if state.was_node_removed(info.id) {
        return Outcome::Rejected(Rejection::NodeRemoved(info.id));
    }
    let Some(ranges) = state.ranges else { return Outcome::Rejected(Rejection::NoNode(info.id)) };
    let taken: BTreeSet<u32> = state.nodes.values().map(|n| n.subnet_index).collect();
    let mut free = (0..ranges.node_count()).filter(|index| !taken.contains(index));
    // A node that joined after a restored backup, and has not reported yet, has one of the lowest.
    let chosen = if crate::adoption::missing(state).is_empty() { free.next() } else { free.next_back() };
    let Some(subnet_index) = chosen else {
        return Outcome::Rejected(Rejection::RangeExhausted);
    };
    let node = Node {
        uid: state.uid(),
        info: Arc::new(info.clone()),
        subnet_index,
        network: ranges.node_network(subnet_index),
        reachability: Reachability::Up,
        conditions: NodeConditions::default(),
        verdicts: BTreeMap::new(),
        last_host: 0,
        registered_at: state.wall,
        modified: state.revision,
        labels: BTreeMap::new(),
        labelled: Revision(0),
        draining: false,
        brake: Brake::Off,
        returned: None,
        refill_at: super::failover::auto_refill(state),
        leases_renewed: Time(0),
        engine_down_since: None,
        dataplane_failed_since: None,
        last_lost: None,
        withdrawn_at: None,
        machine: None,
        claimants: Vec::new(),
        mark: 0,
    };
    state.record(EventSubject::cluster(&info.hostname), EventKind::NodeRegistered, format!("node {} joined", info.id));
    state.nodes.insert(info.id, Arc::new(node));
    done(state, true)
}

/// The name that a node asks for, or `NAME-2`, `NAME-3` if that is taken. It keeps what it got until it asks for another.
fn unique_name(state: &State, info: &NodeInfo) -> String {
    let asked = &info.hostname;
    let present = state.nodes.get(&info.id).map(|node| &node.info.hostname);
    if state.version < UNIQUE_NODE_NAMES || present == Some(asked) {
        return asked.clone();
    }
    let number = |name: &str| name.strip_prefix(asked)?.strip_prefix('-')?.parse::<u16>().ok();
    if let Some(present) = present.filter(|name| number(name).is_some()) {
        return present.clone();
    }
    let taken: BTreeSet<&String> =
        state.nodes().map(|node| &node.info.hostname).filter(|name| name.starts_with(asked)).collect();
    let mut names = [asked.clone()].into_iter().chain((2_u32..).map(|number| format!("{asked}-{number}")));
    names.find(|name| !taken.contains(name)).unwrap_or_default()
}

/// Removes a node with its tasks, volume records and identity; it must enrol again to return. Rejected if the node is
/// up and has tasks.
pub(super) fn remove(state: &mut State, id: NodeId) -> Outcome {
    let Some(known) = state.nodes.get(&id).cloned() else { return Outcome::Rejected(Rejection::NoNode(id)) };
    let tasks: Vec<TaskId> = state.tasks_on(id).map(|task| task.id).collect();
    let count = u32::try_from(tasks.len()).unwrap_or(u32::MAX);
    let name = known.info.hostname.clone();
    let is_drained = known.draining && moves::active_on(state, id).next().is_none();
    if known.is_up() && count > 0 && !is_drained {
        return Outcome::Rejected(Rejection::NodeInUse { node: name, tasks: count });
    }
    let has_data_here = |service: &Service| state.local_copies(service).iter().any(|copy| copy.key.node == id);
    let sleeper = state.services().find(|s| s.is_active() && s.spec.can_sleep() && has_data_here(s));
    if let Some(Service { key, .. }) = sleeper.filter(|_| known.is_up()).map(|service| &**service) {
        let why = format!("{key} keeps its data on {name}, also while it sleeps; see `ctl volume move`");
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    let leases = moves::active_on(state, id).filter_map(|(_, task)| failover::lease_end(state, task));
    if let Some(end) = leases.max().filter(|end| *end > state.clock) {
        let why = format!(
            "a task with `on_lost: fence` may still be running on {name}, and must have time to stop itself; try \
             again in {}",
            span(end.since_ms(state.clock))
        );
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    if let Some(why) = standby::needs_node(state, id).or_else(|| restore::needs_node(state, id)) {
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    for task in tasks {
        state.remove_task(task);
    }
    if state.lineage.removed_by.contains_key(&id) {
        Arc::make_mut(&mut state.lineage).removed_by.remove(&id);
    }
    let lost: Vec<VolumeKey> = state.volumes.keys().filter(|key| key.node == id).cloned().collect();
    for key in &lost {
        let was_abandoned = super::volume::forget(state, key).is_some_and(|volume| volume.abandoned);
        // Servers of State 10 must record the same events.
        let (kind, what) = match was_abandoned && state.has_inventories() {
            true => (EventKind::VolumeForgotten, "an unused copy of the volume"),
            false => (EventKind::VolumeLost, "the volume's data"),
        };
        state.record(key, kind, format!("{what} was on node {name}, which was removed"));
    }
    super::volume::deleted::forget_on(state, id);
    state.inventories.remove(&id);
    state.identities.remove(&Subject::Agent(id));
    state.revoked_nodes.remove(&id);
    state.nodes.remove(&id);
    if state.removed_nodes.len() >= REMOVED_NODES_KEPT {
        state.removed_nodes.pop_front();
    }
    state.removed_nodes.push_back(id);
    state.record(
        EventSubject::cluster(name),
        EventKind::NodeRemoved,
        format!("node {id} was removed with {count} tasks"),
    );
    let volumes = lost.iter().map(VolumeKey::title).collect();
    Outcome::NodeRemoved { revision: state.revision, tasks: count, volumes }
}

/// Sets and removes operator labels. Removing one uncovers the agent's own label of that key, if any.
pub(super) fn label(
    state: &mut State,
    id: NodeId,
    set: &BTreeMap<String, String>,
    remove: &BTreeSet<String>,
    expected: Option<Revision>,
) -> Outcome {
    let Some(known) = state.nodes.get(&id) else { return Outcome::Rejected(Rejection::NoNode(id)) };
    let present = known.labelled;
    if let Some(expected) = expected.filter(|expected| *expected != present) {
        let node = known.info.hostname.clone();
        return Outcome::Rejected(Rejection::LabelsMoved { node, present, expected });
    }
    let problems = admission::labels::admit(&known.labels, set, remove);
    if !problems.is_empty() {
        return Outcome::Rejected(Rejection::Inadmissible(problems));
    }
    let given: Vec<&str> = set.iter().filter(|(k, v)| known.labels.get(*k) != Some(*v)).map(|(k, _)| &**k).collect();
    let taken: Vec<&str> = remove.iter().filter(|k| known.labels.contains_key(*k)).map(|k| &**k).collect();
    if given.is_empty() && taken.is_empty() {
        return done(state, false);
    }
    let mut node = (**known).clone();
    node.labels.extend(set.iter().map(|(key, value)| (key.clone(), value.clone())));
    node.labels.retain(|key, _| !remove.contains(key));
    (node.labelled, node.modified) = (state.revision, state.revision);
    state.record(EventSubject::cluster(&node.info.hostname), EventKind::NodeLabelled, labelled(&given, &taken));
    state.nodes.insert(id, Arc::new(node));
    done(state, true)
}

/// Formats as `set disk, zone; removed rack`. Values are omitted because they may be sensitive.
fn labelled(given: &[&str], taken: &[&str]) -> String {
    const KEYS_NAMED: usize = 8;
    let parts = [("set", given), ("removed", taken)];
    let told = parts.into_iter().filter(|(_, keys)| !keys.is_empty());
    told.map(|(what, keys)| format!("{what} {}", first_few(keys, KEYS_NAMED))).collect::<Vec<_>>().join("; ")
}
