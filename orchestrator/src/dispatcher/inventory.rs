//! After a restore, a node gets no session until it has reported what it runs and that is adopted. A node
//! that proves that the servers went back reports in the same way.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use proto::assignment::AssignmentSet;
use proto::convert::{ConvertError, required};
use proto::hello::{INVENTORY, has_feature};
use proto::id::{NodeId, TaskId};
use proto::node::NodeInfo;
use proto::revision::Epoch;
use proto::v1;
use tonic::Status;
use tonic::metadata::MetadataValue;

use crate::access::Caller;
use crate::engine::{State, adoption};
use crate::leading::propose;
use crate::raft::RaftHandle;

/// A node's subnet has no more addresses.
const TASKS_MAX: usize = 256;

pub(super) fn admit(state: &State, node: NodeId, hello: &v1::Hello) -> Result<(), Status> {
    let Some(recovery) = state.recovery() else { return Ok(()) };
    let is_held = recovery.is_paused() || recovery.ahead.contains_key(&node);
    let next = match has_feature(Some(hello), INVENTORY) && is_awaited(state, node, Epoch(hello.epoch)) {
        true => proto::ADOPTION_REPORT,
        // If the servers went back, nodes keep their sessions, which renew the leases of their fenced tasks.
        false if is_held && !state.has_gone_back() => "wait",
        false => return Ok(()),
    };
    let cause =
        if recovery.has_witnesses() { "the servers went back to an earlier state" } else { "the cluster was restored" };
    let mut status =
        Status::failed_precondition(format!("{cause}; this node is waiting for an admin to run `ctl cluster adopt`"));
    status.metadata_mut().insert(proto::ADOPTION, MetadataValue::from_static(next));
    Err(status)
}

/// Whether the node has yet to report assignments of this epoch: those of a witness, or from before a restore.
fn is_awaited(state: &State, node: NodeId, epoch: Epoch) -> bool {
    let Some(recovery) = state.recovery().filter(|recovery| !recovery.reported.contains(&node)) else { return false };
    (1..state.epoch().0).contains(&epoch.0) && !state.is_node_up(node)
        || epoch == state.epoch() && recovery.awaits_witness(node)
}

pub(super) async fn take(raft: &RaftHandle, caller: &Caller, inventory: v1::Inventory) -> Result<(), Status> {
    let invalid = |error: ConvertError| Status::invalid_argument(error.to_string());
    let info: NodeInfo = required("node", inventory.node).map_err(invalid)?;
    caller.speaks_for(info.id)?;
    let set: AssignmentSet = required("assignments", inventory.assignments).map_err(invalid)?;
    let table = required("endpoints", inventory.endpoints).map_err(invalid)?;
    let statuses = inventory.statuses.into_iter().map(|(task, status)| Ok((TaskId(task), status.try_into()?)));
    let statuses: BTreeMap<_, _> = statuses.collect::<Result<_, _>>().map_err(invalid)?;
    let state = raft.state().borrow().clone();
    if !is_awaited(&state, info.id, set.epoch) || Some(set.cluster) != state.cluster() {
        return Err(Status::failed_precondition(
            "the report is not needed, because the cluster is not waiting to adopt this node's containers after \
             a restore",
        ));
    }
    let earlier = state.recovery().into_iter().flat_map(|recovery| recovery.found_on(info.id));
    if set.tasks.len() + earlier.filter(|task| !set.tasks.contains_key(&task.assignment.task)).count() > TASKS_MAX {
        return Err(Status::invalid_argument(format!("assignments: the node reported more than {TASKS_MAX} tasks")));
    }
    let volumes = inventory.volumes.into_iter().map(|(name, volume)| (name, volume.labels)).collect();
    let mut commands = adoption::report(&state, info, &set, &table, &statuses, &volumes);
    let completion = commands.split_off(set.tasks.len());
    for stage in [commands, completion] {
        try_join_all(stage.into_iter().map(|command| propose(raft, command))).await?;
    }
    Ok(())
}
