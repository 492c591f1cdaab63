//! From a restored State to a working cluster: a new epoch, the nodes' reports, and their adoption.
//!
//! # Guarantees
//! A restored State may be older than what runs, so it is paused: it plans nothing and has no node up. A report
//! changes no service until an admin adopts it.

mod adopt;
pub(super) mod lineage;
mod recreated;
mod references;
mod routes;
mod secrets;
mod service;
mod variables;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::command;
use proto_model::id::{NodeId, ServerId, TaskId};
use proto_model::identity::Subject;
use proto_model::revision::{Epoch, Revision};

use super::{done, doubts, node, server, status};
use crate::command::Command;
use crate::copies::origin::{self, EPOCHS_KEPT};
use crate::lineage::COUNTER_MAX;
use crate::model::gateway::GatewayState;
use crate::model::images::ImageChange;
use crate::model::network::task_hosts;
use crate::model::{
    Brake, EventKind, EventSubject, FoundGateway, FoundNode, FoundTask, Grant, Reachability, Recovery, RecoveryStep,
    ServerInfo,
};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;
use proto_model::compat::versions::{CONTENTS, RECOVERY};

/// Revisions that a restore skips: clients and nodes have seen some that the backup has not.
const REVISION_GAP: u64 = 1_000_000_000;

pub(super) fn step(state: &mut State, step: &RecoveryStep) -> Outcome {
    let made = match (step, state.recovery().cloned()) {
        (RecoveryStep::Restore { server, new_key }, _) => Ok(restore(state, *server, *new_key)),
        (RecoveryStep::BeginLeadership { id, is_cold }, _) => return lineage::begin_leadership(state, *id, *is_cold),
        (RecoveryStep::EndWait, _) => return lineage::end_wait(state),
        (RecoveryStep::SkipIds, _) => {
            lineage::skip_ids(state, Revision(0));
            return done(state, true);
        }
        (RecoveryStep::ReportRevision { node, revision }, _) => {
            return lineage::report_revision(state, *node, *revision);
        }
        (_, None) => return done(state, false),
        (RecoveryStep::Rehearse, Some(recovery)) => {
            drop_receivers(state);
            Ok(Recovery { is_rehearsal: true, ..recovery })
        }
        (RecoveryStep::ReportTask { node, task }, Some(recovery)) => report_task(recovery, *node, task),
        (RecoveryStep::ReportNode(found), Some(recovery)) => report_node(state, recovery, found),
        (RecoveryStep::Adopt { force }, Some(recovery)) => adopt::all(state, recovery, *force),
    };
    match made {
        Ok(recovery) => {
            let changed = state.recovery.replace(Arc::new(recovery)) != state.recovery;
            done(state, changed)
        }
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

/// Adoption would silently undo these commands, or they would start a second copy of what runs.
pub(super) fn refuse_while_paused(state: &State, command: &Command) -> Option<Outcome> {
    // No node gets assignments before the adoption, so this names a reverted volume and stops nothing.
    if state.has_gone_back() && matches!(command, Command::ChangeCopies { change } if change.is_comparison()) {
        return None;
    }
    let changes_tasks = matches!(
        command,
        Command::PutProject { .. }
            | Command::PutRelease { .. }
            | Command::DeleteProject { .. }
            | Command::DeleteService { .. }
            | Command::ScaleService { .. }
            | Command::ChangeLifecycle { .. }
            | Command::Run { .. }
            | Command::SteerRollout { .. }
            | Command::UndoProject { .. }
            | Command::ChangeVolume { .. }
            | Command::GrantVolume { .. }
            | Command::StepJobs { .. }
            | Command::StepLoad { .. }
            | Command::ChangeCopies { .. }
            | Command::ChangeSetAside { .. }
            | Command::ChangePreview { .. }
    ) || matches!(command, Command::ChangeImages { change } if matches!(**change, ImageChange::Update { .. }));
    let why = if state.has_gone_back() {
        "the servers went back to an earlier state, and have not taken over the running containers yet; run `ctl \
         cluster adopt` first"
    } else {
        "the cluster was restored and has not taken over the running containers yet; run `ctl cluster adopt` first"
    };
    (changes_tasks && state.is_paused()).then(|| Outcome::Rejected(Rejection::WrongState(why.to_owned())))
}

fn restore(state: &mut State, own: ServerId, new_key: bool) -> Recovery {
    // A State that was still paused has learned nothing since its own base.
    let paused = state.recovery().filter(|recovery| recovery.is_paused());
    let base = paused.map_or((state.epoch, Revision(state.revision.0 - 1)), |recovery| recovery.base);
    let recovery = awaiting_reports(state, base);
    // By the clock, so that restoring one backup twice gives two epochs.
    state.epoch = Epoch(u32::try_from(state.wall.0 / 1_000).unwrap_or(0).max(state.epoch.0 + 1));
    state.revision.0 += REVISION_GAP;
    state.version = state.version.max(RECOVERY);
    replace_servers(state, own);
    if new_key {
        drop_sealed(state);
    }
    distrust_backup(state);
    // These may have joined again since, and would be told to stop their containers.
    state.removed_nodes.clear();
    // Its gaps are those of an earlier epoch.
    state.lineage = Arc::default();
    let down = Reachability::Down { since: state.clock, since_wall: state.wall };
    edit_all(&mut state.nodes, |node| (node.reachability, node.brake, node.refill_at) = (down, Brake::Off, None));
    state.record(EventSubject::cluster("cluster"), EventKind::ClusterRestored, format!("from revision {}", base.1));
    recovery
}

/// Withdraws the decisions that may have been reversed since State was current.
fn distrust_backup(state: &mut State) {
    // These may have been used or revoked since.
    state.tokens = only(&state.tokens, |token| matches!(token.grant, Grant::Program { .. }));
    super::source::pause_after_restore(state);
    super::preview::extend_after_restore(state);
    // A tag may have left its digest and returned, and a digest may have been rejected. Each waits for `min_age` again.
    state.image_checks.by_lookup.clear();
    // A volume that was being deleted may have been made again since, with new data. A lock would stop its task.
    edit_all(&mut state.volumes, |volume| (volume.removing, volume.locked_until) = (false, None));
    super::volume::deleted::distrust(state);
    // A node that has answered a question must answer it again.
    edit_all(&mut state.inventories, |inventory| inventory.asked.clear());
    edit_all(&mut state.projects, |project| project.deletion.iter_mut().for_each(|deletion| deletion.volumes = false));
}

/// The paused recovery of a State that was last current at `base`.
fn awaiting_reports(state: &State, base: (Epoch, Revision)) -> Recovery {
    let mut earlier = origin::ancestors(state);
    earlier.retain(|epoch| state.version >= CONTENTS && ![origin::FIRST_EPOCH, base.0].contains(epoch));
    earlier.drain(..earlier.len().saturating_sub(EPOCHS_KEPT));
    Recovery {
        base,
        resumed: None,
        first_task: state.next_task(),
        expected: state.nodes().map(|node| (node.info.id, node.info.hostname.clone())).collect(),
        expected_at: base,
        reported: BTreeSet::new(),
        ahead: BTreeMap::new(),
        volumes: OrdMap::new(),
        found: OrdMap::new(),
        earlier,
        has_adopted_snapshots: false,
        is_rehearsal: false,
        gateway: None,
        losses: doubts::lasting_losses(state),
        witnesses: BTreeMap::new(),
    }
}

/// For a State that was just restored from a log with a gap; `before` is State before that gap. A server that did apply
/// the missing command may have told the nodes, so they win over all that follows it, as they do over a backup. The
/// later tasks are dropped, because their ids may have shifted: the nodes report those that exist.
pub fn trust_nodes_since(state: &mut State, before: &State) {
    let Some(recovery) = state.recovery.as_mut().map(Arc::make_mut) else { return };
    recovery.base = recovery.base.min((before.epoch, before.revision));
    for task in Vec::from_iter(state.tasks.range(before.next_task()..).map(|(id, _)| *id)) {
        state.remove_task(task);
    }
}

fn replace_servers(state: &mut State, id: ServerId) {
    for old in state.servers.keys().copied().collect::<Vec<_>>() {
        server::remove(state, old);
    }
    state.identities = only(&state.identities, |identity| !matches!(identity.subject, Subject::Server(_)));
    // It announces the rest when it starts. Without any server in State, every server would count as a member.
    let [peers, operators, program] = Default::default();
    let (hostname, understands) = (id.to_string(), state.version);
    server::put(state, &ServerInfo { id, hostname, peers, operators, understands, program, sealing_keys: Vec::new() });
}

fn drop_receivers(state: &mut State) {
    state.alerts.channels.clear();
    state.alerts.tracked.clear();
    state.exports.clear();
    state.sources.clear();
    let gateway = Arc::make_mut(&mut state.gateway);
    gateway.settings.acme.cloudflare_token = None;
    gateway.cloudflare_records.clear();
}

/// Forgets the secrets, the CA, and everybody whom it certified. The nodes may enrol again.
fn drop_sealed(state: &mut State) {
    state.blobs = only(&state.blobs, |blob| blob.content.key_id().is_none());
    super::project_settings::forget_sealed(state);
    drop_receivers(state);
    state.backup_targets.clear();
    (state.authority, state.sealing) = (None, Arc::default());
    state.gateway = Arc::new(GatewayState { settings: state.gateway.settings.clone(), ..GatewayState::default() });
    state.identities.clear();
    state.tokens.clear();
    state.revoked_nodes = state.nodes.keys().copied().collect();
}

fn report_task(mut recovery: Recovery, node: NodeId, task: &Arc<FoundTask>) -> Result<Recovery, String> {
    let id = task.assignment.task;
    if id.0.max(task.assignment.generation) > COUNTER_MAX || task.assignment.addresses.is_empty() {
        return Err(format!(
            "the restored cluster cannot take over this node's containers, because the agent's record of task {id} \
             is invalid"
        ));
    }
    if !recovery.reported.contains(&node) {
        recovery.found.insert((node, id), task.clone());
    }
    Ok(recovery)
}

fn report_node(state: &mut State, mut recovery: Recovery, found: &FoundNode) -> Result<Recovery, String> {
    let id = found.info.id;
    if recovery.reported.contains(&id) {
        return Ok(recovery);
    }
    let subnet_index = check_report(state, &recovery, found)?;
    let is_new = state.node(id).is_none_or(|known| known.network != found.network);
    if let Outcome::Rejected(why) = node::register(state, &found.info) {
        return Err(why.to_string());
    }
    state.revision = state.revision.max(found.assigned_at.1).max(found.peers_at.1);
    if is_new {
        // It was removed and has joined again since, if it was known.
        state.tasks_on(id).map(|task| task.id).collect::<Vec<_>>().into_iter().for_each(|task| state.remove_task(task));
    }
    if let Some(node) = state.nodes.get_mut(&id).filter(|_| is_new).map(Arc::make_mut) {
        (node.subnet_index, node.network) = (subnet_index, found.network);
        node.reachability = Reachability::Down { since: state.clock, since_wall: state.wall };
    }
    if found.peers_at > recovery.expected_at && !found.peers.is_empty() {
        (recovery.expected, recovery.expected_at) = (found.peers.clone(), found.peers_at);
    }
    // Of two agents with the same table, an old one has no fingerprints.
    let rank = |found: &FoundGateway| (found.at, found.middleware_fingerprints.len());
    let is_newer = |new: &&Arc<FoundGateway>| recovery.gateway.as_ref().is_none_or(|known| rank(new) > rank(known));
    if let Some(gateway) = found.gateway.as_ref().filter(is_newer).filter(|_| recovery.is_paused()) {
        recovery.gateway = Some(gateway.clone());
    }
    recovery.reported.insert(id);
    if is_ahead(state, &recovery, found.assigned_at) {
        recovery.ahead.insert(id, found.assigned_at);
        recovery.volumes.extend(found.volumes.iter().cloned());
    } else {
        take_statuses(state, &mut recovery, id);
    }
    Ok(recovery)
}

/// Whether assignments of this version have changes that State lacks. Without a restore, State has gone on from its base.
fn is_ahead(state: &State, recovery: &Recovery, (epoch, revision): (Epoch, Revision)) -> bool {
    match recovery.has_witnesses() {
        true => epoch < state.epoch || crate::lineage::is_lost(state, state.revision, revision),
        false => (epoch, revision) > recovery.base,
    }
}

/// Returns the index of the node's subnet, if the report fits into State.
fn check_report(state: &State, recovery: &Recovery, found: &FoundNode) -> Result<u32, String> {
    let (id, subnet) = (found.info.id, found.network.cidr());
    let index = state.ranges.and_then(|r| (0..r.node_count()).find(|index| r.node_network(*index) == found.network));
    let index = index.ok_or_else(|| {
        format!(
            "the node's subnet {subnet} is outside this cluster's range, so the restored cluster cannot take over \
             the node's containers"
        )
    })?;
    if let Some(other) = state.nodes().find(|node| node.subnet_index == index && node.info.id != id) {
        let name = &other.info.hostname;
        return Err(format!(
            "the node's subnet {subnet} belongs to {name} in the restored cluster; if {name} no longer exists, run \
             `{}`",
            command!("ctl node remove {}", name)
        ));
    }
    let (hosts, mut seen) = (task_hosts(&found.network), BTreeSet::new());
    let mut addresses = recovery.found_on(id).flat_map(|task| &task.assignment.addresses);
    let is_sound = addresses.all(|a| matches!(a, IpAddr::V4(v4) if hosts.contains(&u32::from(*v4))) && seen.insert(a));
    if !is_sound || found.assigned_at.1.max(found.peers_at.1).0 > COUNTER_MAX {
        return Err("the agent's records are invalid, so the restored cluster cannot take over this node".to_owned());
    }
    Ok(index)
}

/// Moves the statuses of a node's report into the tasks that State has, and drops the report.
fn take_statuses(state: &mut State, recovery: &mut Recovery, node: NodeId) {
    let reports: Vec<(TaskId, _)> =
        recovery.found_on(node).map(|task| (task.assignment.task, task.status.clone())).collect();
    status::report(state, node, &reports);
    for (task, _) in reports {
        recovery.found.remove(&(node, task));
    }
}

fn only<K: Ord + Clone, V>(table: &OrdMap<K, Arc<V>>, keeps: impl Fn(&V) -> bool) -> OrdMap<K, Arc<V>> {
    table.clone().into_iter().filter(|(_, value)| keeps(value)).collect()
}

fn edit_all<K: Ord + Clone, V: Clone>(table: &mut OrdMap<K, Arc<V>>, edit: impl Fn(&mut V)) {
    for (key, mut value) in table.clone() {
        edit(Arc::make_mut(&mut value));
        table.insert(key, value);
    }
}
