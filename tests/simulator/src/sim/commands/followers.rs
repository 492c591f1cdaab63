//! Makes up commands about a database and its follower. Only a long sequence of them gets a copy in sync.

use orchestrator::engine::Command;
use orchestrator::engine::copies::{Group, sync};
use orchestrator::engine::model::Volume;
use orchestrator::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror};
use orchestrator::engine::model::sync::{SyncPhase, SyncStep};
use proto::id::NodeId;
use proto::node::{FEATURE_SYNC, NodeConditions};
use proto::replication::{SyncReport, SyncStage};
use proto::spec::{ContainerSpec, CopyPolicy, Mount, MountSource, ProjectSpec, ServiceSpec, StandbyPolicy, SyncKind};
use std::sync::Arc;

use super::draw::Draw;
use super::members::capable_node;

/// Nodes that know followers, and a database.
pub(super) fn set_up() -> Vec<Command> {
    let register = |id| {
        let mut info = capable_node(NodeId(id));
        info.features.insert(FEATURE_SYNC.to_owned());
        Command::RegisterNode { info }
    };
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
    let mounts = vec![Mount { source, target: "/data".to_owned(), read_only: false, selinux: None }];
    let container = Arc::new(ContainerSpec { image: "postgres:18".to_owned(), mounts, ..Default::default() });
    let standby = Some(StandbyPolicy { every_ms: 5_000, max_age_ms: None, sync: Some(SyncKind::Postgres) });
    let spec = Box::new(ProjectSpec {
        name: "ledger".parse().expect("a name"),
        services: [("db".parse().expect("a name"), ServiceSpec { container, replicas: 1, ..Default::default() })]
            .into(),
        volumes: [("data".to_owned(), Default::default())].into(),
        networks: Default::default(),
        directories: Default::default(),
        copies: [("data".to_owned(), CopyPolicy { standby, ..Default::default() })].into(),
    });
    (1..=3).map(register).chain([Command::PutProject { spec, expected_release: None, prune: false }]).collect()
}

/// Mostly the way to a promotion, and otherwise any step.
pub(super) fn next(draw: &Draw<'_>) -> Vec<Command> {
    let Some(volume) = draw.known(draw.state.volumes().filter(|volume| draw.state.wants_sync(volume))) else {
        return Vec::new();
    };
    let group = Group::of_one(volume);
    let commit = |change| Command::ChangeCopies { change: Box::new(change) };
    let step = |step| commit(sync::change(&group, step));
    let after = |stage, next| report(draw, volume, stage).into_iter().chain([step(next)]).collect();
    let (begin, choose) = (SyncStep::Begin { password: draw.blob() }, SyncStep::Choose { node: draw.node() });
    if draw.chance(300) {
        use SyncStep::{Confirm, Dismiss, End, Join, Promote, Release, Start, Stop};
        let (release, dismiss) = (Release { cause: draw.text() }, Dismiss { cause: draw.text() });
        let steps = [begin, choose, Start, Stop, Join, Confirm, release, dismiss, Promote, End];
        let stage = draw.one(&[SyncStage::Pending, SyncStage::Stalled, SyncStage::Released, SyncStage::Broken]);
        return after(stage, steps[draw.range(0, 9) as usize].clone());
    }
    match (volume.sync_phase(), volume.follower()) {
        _ if volume.sync.is_none() => vec![step(begin)],
        (_, None) => vec![step(choose)],
        (SyncPhase::Copying, Some(follower)) => {
            let (name, generation) = (sync::mirror_name(&group), draw.state.revision());
            let place = CopyPlace::Mirror(Mirror { node: follower.node, name, generation });
            let (taken, taken_at) = (draw.state.clock(), draw.state.wall());
            let outcome = Ok(GoodCopy { place, taken, taken_at, bytes: 1, pause_ms: 1 });
            vec![commit(CopyChange::Copied {
                set: group.set(),
                kind: CopyKind::Standby,
                outcome,
                warnings: Vec::new(),
            })]
        }
        (SyncPhase::CatchingUp, _) => {
            after(SyncStage::Prepared, draw.one(&[SyncStep::Start, SyncStep::Stop, SyncStep::Join]))
        }
        (SyncPhase::Joining, _) => after(SyncStage::InSync, SyncStep::Confirm),
        _ if draw.chance(200) => vec![step(SyncStep::Release { cause: draw.text() })],
        _ => vec![commit(CopyChange::Lock { set: group.set(), prolong: false }), step(SyncStep::Promote)],
    }
}

fn report(draw: &Draw<'_>, volume: &Volume, stage: SyncStage) -> Option<Command> {
    let task = sync::primary_task(draw.state, volume)?;
    let report = SyncReport { round: volume.sync.as_ref()?.round, stage, ..SyncReport::default() };
    let conditions = NodeConditions { sync: [(task.id, report)].into(), ..NodeConditions::default() };
    Some(Command::ReportConditions { node: task.node, conditions })
}
