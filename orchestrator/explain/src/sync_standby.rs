//! Whether a database's standby copy is in sync, and what is wrong, for `ctl volume list`, `ctl why`, alerts and metrics.

use proto_model::command;
use proto_model::replication::SyncStage;
use proto_model::states::AlertKind;
use proto_model::task_state::Phase;

use orchestrator_engine::copies::sync;
use orchestrator_engine::model::Volume;
use orchestrator_engine::model::sync::SyncPhase;
use orchestrator_engine::state::State;

/// For the first copy of a large database.
const FIRST_FOLLOWER_MS: u64 = 3_600_000;
/// Longer than a follower needs to catch up after a restart.
const CATCH_UP_MS: u64 = 30_000;
/// Longer than the leader needs to release commits.
const RELEASE_MS: u64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncView {
    pub is_in_sync: bool,
    /// The follower's host.
    pub host: Option<String>,
    /// The gravest first.
    pub troubles: Vec<SyncTrouble>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncTrouble {
    pub kind: AlertKind,
    /// How long it may last before it is an alert; `None` if it follows from what an operator has asked for.
    pub delay_ms: Option<u64>,
    pub summary: String,
    pub cause: String,
    pub next: String,
}

/// `None` unless the volume is to have a follower.
pub fn view(state: &State, volume: &Volume) -> Option<SyncView> {
    let status = sync::status(state, volume)?;
    let (title, host) = (volume.key.title(), status.node.map(|node| state.node_name(node)));
    let stage = present_stage(state, volume);
    let doubt = match status.is_in_sync {
        true => why_unconfirmed(state, volume, stage, host.as_deref().unwrap_or_default()),
        false => Some(status.why),
    };
    // During a promotion the old database must wait.
    let is_waiting = stage == Some(SyncStage::Stalled) && status.phase != SyncPhase::Promoting;
    let waiting = sync::primary_task(state, volume).filter(|_| is_waiting).map(|task| SyncTrouble {
        kind: AlertKind::CommitsWaiting,
        delay_ms: Some(RELEASE_MS),
        summary: format!("commits to volume {title} are waiting"),
        cause: "commits wait for a follower that does not answer".to_owned(),
        next: format!(
            "the servers release them once they can; if that does not happen, run `{}` on {}",
            command!("wherry cluster release-commits {}", task.service),
            state.node_name(volume.key.node)
        ),
    });
    let behind = doubt.clone().map(|cause| SyncTrouble {
        kind: AlertKind::StandbyNotInSync,
        delay_ms: patience_ms(state, volume, stage),
        summary: format!("the standby copy of volume {title} is not in sync"),
        cause,
        next: "until it is in sync, the loss of the database's host can lose commits; the cluster keeps trying"
            .to_owned(),
    });
    let bypassed = (!status.warnings.is_empty()).then(|| SyncTrouble {
        kind: AlertKind::StandbyBypassed,
        delay_ms: Some(0),
        summary: format!("a failover of volume {title} can lose commits, because of a setting of PostgreSQL"),
        cause: status.warnings.join("; "),
        next: "remove that setting, unless you can afford to lose those commits".to_owned(),
    });
    let troubles = [waiting, behind, bypassed].into_iter().flatten().collect();
    Some(SyncView { is_in_sync: doubt.is_none(), host, troubles })
}

/// What the database's node says now. The last words of a node that is down do not count.
fn present_stage(state: &State, volume: &Volume) -> Option<SyncStage> {
    let task = sync::primary_task(state, volume)?;
    let node = state.node(task.node).filter(|node| node.is_up())?;
    Some(node.conditions.sync.get(&task.id)?.stage)
}

/// The record says that the copy is in sync. But it protects nothing while it could not be promoted.
fn why_unconfirmed(state: &State, volume: &Volume, stage: Option<SyncStage>, host: &str) -> Option<String> {
    let node = volume.follower()?.node;
    if !state.is_node_up(node) {
        Some(format!("{host}, which has the follower, cannot be reached"))
    } else if state.is_engine_down(node) {
        Some(format!("the Docker Engine of {host}, which has the follower, does not answer"))
    } else {
        (stage == Some(SyncStage::Stalled)).then(|| format!("the follower on {host} has stopped answering"))
    }
}

fn patience_ms(state: &State, volume: &Volume, stage: Option<SyncStage>) -> Option<u64> {
    let runs = sync::primary_task(state, volume).is_some_and(|task| task.status.phase == Phase::Running);
    let is_first = volume.sync.as_ref().is_some_and(|record| record.cause.is_empty() && record.follower.is_some());
    match stage {
        Some(SyncStage::Released) => Some(0),
        // A database that is stopped commits nothing, and one that fails has an alert of its own.
        _ if !runs => None,
        _ if is_first && volume.sync_phase() < SyncPhase::InSync && !has_problem(state, volume) => {
            Some(FIRST_FOLLOWER_MS)
        }
        _ => Some(CATCH_UP_MS),
    }
}

fn has_problem(state: &State, volume: &Volume) -> bool {
    let mut tasks = sync::primary_task(state, volume).into_iter().chain(state.follower_task(volume));
    tasks.any(|task| {
        let report = state.node(task.node).and_then(|node| node.conditions.sync.get(&task.id));
        !state.is_node_up(task.node) || report.is_some_and(|report| !report.problem.is_empty())
    })
}
