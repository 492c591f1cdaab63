//! After a restore, a node gets no session until it has reported what it runs and that is adopted.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use proto::assignment::AssignmentSet;
use proto::convert::{ConvertError, required};
use proto::hello::{INVENTORY, has_feature};
use proto::id::{NodeId, TaskId};
use proto::node::NodeInfo;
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
    let has_inventory = (1..state.epoch().0).contains(&hello.epoch) && has_feature(Some(hello), INVENTORY);
    let next = match has_inventory && is_awaited(state, node) {
        true => proto::ADOPTION_REPORT,
        false if recovery.holds(node) => "wait",
        false => return Ok(()),
    };
    let mut status = Status::failed_precondition(
        "the cluster was restored; this node is waiting for an admin to run `ctl cluster adopt`",
    );
    status.metadata_mut().insert(proto::ADOPTION, MetadataValue::from_static(next));
    Err(status)
}

/// Whether the node has neither reported nor a session.
fn is_awaited(state: &State, node: NodeId) -> bool {
    state.recovery().is_some_and(|recovery| !recovery.reported.contains(&node)) && !state.is_node_up(node)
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
    if !is_awaited(&state, info.id) || Some(set.cluster) != state.cluster() || set.epoch >= state.epoch() {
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
