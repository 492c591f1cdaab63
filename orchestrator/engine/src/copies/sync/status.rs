//! What people are told about a standby copy that is to be in sync.

use proto_model::id::NodeId;
use proto_model::revision::Time;

use super::duty::primary_task;
use super::place::place;
use super::rules::primary_report;
use crate::model::Volume;
use crate::model::sync::SyncPhase;
use crate::state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncStatus {
    pub is_in_sync: bool,
    pub phase: SyncPhase,
    /// The follower's.
    pub node: Option<NodeId>,
    pub since: Time,
    /// Why it is not in sync.
    pub why: String,
    /// What can lose a commit or stall the database nevertheless.
    pub warnings: Vec<String>,
}

/// `None` unless the volume is to have a follower.
pub fn status(state: &State, volume: &Volume) -> Option<SyncStatus> {
    let is_in_sync = state.wants_sync(volume).then(|| state.is_in_sync(volume))?;
    let node = volume.follower().map(|follower| follower.node);
    // Warnings are about the server's settings, so those of an earlier round count too.
    let latest = primary_task(state, volume).and_then(|task| state.node(task.node)?.conditions.sync.get(&task.id));
    Some(SyncStatus {
        is_in_sync,
        phase: volume.sync_phase(),
        node,
        since: volume.sync.as_ref().map_or(state.clock(), |record| record.since),
        why: if is_in_sync { String::new() } else { why(state, volume) },
        warnings: latest.map(|report| report.warnings.clone()).unwrap_or_default(),
    })
}

fn why(state: &State, volume: &Volume) -> String {
    let host = volume.follower().map(|follower| state.node_name(follower.node)).unwrap_or_default();
    let (round, cause) = volume.sync.as_ref().map_or((0, ""), |record| (record.round, &record.cause));
    let of_follower = state.follower_task(volume).and_then(|task| state.sync_report(task, round));
    let problem = primary_report(state, volume).into_iter().chain(of_follower).find(|own| !own.problem.is_empty());
    let doing = match volume.sync_phase() {
        SyncPhase::Promoting => return format!("the follower on {host} is being promoted"),
        _ if let Some(why) = state.why_follower_is_useless(volume) => return why.to_owned(),
        _ if state.is_on_hold() => return "the cluster waits for its nodes".to_owned(),
        _ if let Some(report) = problem => return report.problem.clone(),
        SyncPhase::Alone => place(state, volume).err().unwrap_or_else(|| "a follower is about to be made".to_owned()),
        _ if volume.follower().is_some_and(|follower| !state.is_node_up(follower.node)) => {
            format!("{host} cannot be reached")
        }
        _ if primary_task(state, volume).is_none() || state.is_volume_lost(volume) => {
            "the database is not running".to_owned()
        }
        SyncPhase::Copying => format!("the first copy to {host} is being made"),
        _ => format!("the follower on {host} is catching up"),
    };
    if cause.is_empty() { doing } else { format!("{cause}; {doing}") }
}
