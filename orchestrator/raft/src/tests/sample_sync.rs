//! A standby copy that a follower keeps in sync, known since version 13, under the names of its fixtures.

use orchestrator_engine::copies::{Group, sync};
use orchestrator_engine::model::Content;
use orchestrator_engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror};
use orchestrator_engine::model::sync::SyncStep;
use orchestrator_engine::{Command, Leases, State, reconcile};
use proto::id::{BlobDigest, NodeId};
use proto::node::{FEATURE_SYNC, NodeConditions, NodeInfo};
use proto::replication::{SyncReport, SyncStage};
use proto::spec::{BlobKind, SyncKind};
use proto::task_state::{Phase, TaskStatus};

use super::sample::node;
use super::sample_schedules::{self, accept};

/// Every step, and a State with a copy that is in sync.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = sample_schedules::history();
    let (other, password) = (NodeId(node().id.0 + 1), BlobDigest("7".repeat(64)));
    let mut spec = (**state.projects().next().expect("it has a project").spec()).clone();
    spec.copies.values_mut().flat_map(|own| &mut own.standby).for_each(|own| own.sync = Some(SyncKind::Postgres));
    let mut able = node();
    able.features.insert(FEATURE_SYNC.to_owned());
    for command in [
        Command::RaiseVersion { to: 13 },
        Command::RegisterNode { info: able.clone() },
        Command::RegisterNode { info: NodeInfo { id: other, hostname: "other".to_owned(), ..able } },
        Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false },
        Command::PutBlob {
            digest: password.clone(),
            kind: BlobKind::Config,
            content: Content::Plain { bytes: vec![7] },
        },
    ] {
        accept(&mut state, &command);
    }
    let mut all = Vec::new();
    let mut add = |state: &mut State, name, step| {
        let command = change(sync::change(&group(state), step));
        accept(state, &command);
        all.push((name, command));
    };
    add(&mut state, "sync-begin-13", SyncStep::Begin { password });
    add(&mut state.clone(), "sync-end-13", SyncStep::End);
    add(&mut state, "sync-choose-13", SyncStep::Choose { node: other });
    let mirror = Mirror { node: other, name: sync::mirror_name(&group(&state)), generation: state.revision() };
    let (taken, taken_at, set) = (state.clock(), state.wall(), group(&state).set());
    let outcome = Ok(GoodCopy { place: CopyPlace::Mirror(mirror), taken, taken_at, bytes: 9, pause_ms: 2 });
    accept(&mut state, &change(CopyChange::Copied { set, kind: CopyKind::Standby, outcome, warnings: Vec::new() }));
    report(&mut state, SyncStage::Prepared);
    add(&mut state, "sync-start-13", SyncStep::Start);
    add(&mut state.clone(), "sync-stop-13", SyncStep::Stop);
    add(&mut state, "sync-join-13", SyncStep::Join);
    let reported = report(&mut state, SyncStage::InSync);
    add(&mut state, "sync-confirm-13", SyncStep::Confirm);
    add(&mut state.clone(), "sync-release-13", SyncStep::Release { cause: "no answer".to_owned() });
    add(&mut state.clone(), "sync-dismiss-13", SyncStep::Dismiss { cause: "drained".to_owned() });
    let mut lost = state.clone();
    accept(&mut lost, &change(CopyChange::Lock { set: group(&state).set(), prolong: false }));
    let plan = reconcile(&lost, &Leases::new_term(&lost, lost.clock()), lost.clock());
    accept(&mut lost, &Command::ApplyPlan { plan });
    let stopped = TaskStatus { phase: Phase::Stopped, incarnation: 1, sequence: 9, ..TaskStatus::default() };
    let reports = lost.tasks_on(node().id).map(|task| (task.id, stopped.clone())).collect();
    accept(&mut lost, &Command::ReportStatuses { node: node().id, reports });
    add(&mut lost, "sync-promote-13", SyncStep::Promote);
    all.push(("sync-report-13", reported));
    (all, state)
}

fn group(state: &State) -> Group {
    Group::of_one(state.volumes().next().expect("its task has a volume"))
}

fn change(change: CopyChange) -> Command {
    Command::ChangeCopies { change: Box::new(change) }
}

fn report(state: &mut State, stage: SyncStage) -> Command {
    let task = sync::primary_task(state, group(state).first()).expect("the database has a task");
    let round = sync::duty(state, task).expect("it has a duty").round;
    let (data_directory, problem, warnings) = ("/data".to_owned(), String::new(), vec!["fsync is off".to_owned()]);
    let sync = [(task.id, SyncReport { round, stage, port: 5432, data_directory, problem, warnings })].into();
    let command =
        Command::ReportConditions { node: task.node, conditions: NodeConditions { sync, ..Default::default() } };
    accept(state, &command);
    command
}
