//! Jobs, standby copies and backups, known since version 11, under the names of their fixtures.

use std::sync::Arc;

use orchestrator_engine::command::VolumeAction;
use orchestrator_engine::copies::Group;
use orchestrator_engine::model::RecoveryStep;
use orchestrator_engine::model::copies::{
    BackupTarget, CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause,
};
use orchestrator_engine::model::job::JobStep;
use orchestrator_engine::model::wal::{Destination, Position, Shipment, WalChange};
use orchestrator_engine::{Command, Leases, Outcome, Stamped, State, apply, reconcile};
use proto::id::ServerId;
use proto::inventory::Inventory;
use proto::revision::{Revision, Time, Wall};
use proto::spec::{
    BackupHook, BackupPolicy, Concurrency, ContainerSpec, CopyPolicy, Cron, JobSchedule, JobSpec, Mount, MountSource,
    ProjectSpec, RestoreTest, Retention, ServiceSpec, StandbyPolicy,
};
use proto::task_state::{Phase, TaskStatus};

use super::sample::{digest, every_command, node};

const NOW: Time = Time(1_000);

pub(super) fn accept(state: &mut State, command: &Command) {
    let outcome =
        apply(state, &Stamped { at: NOW, wall: Wall(2_000), request: None, by: None, command: command.clone() });
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{command:?}: {outcome:?}");
}

/// The commands, and the State after them.
pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let (mut state, put) =
        (State::empty(), Command::PutProject { spec: Box::new(spec()), expected_release: None, prune: false });
    for command in [
        every_command().remove(0).1,
        Command::RaiseVersion { to: 11 },
        Command::RegisterNode { info: node() },
        put.clone(),
    ] {
        accept(&mut state, &command);
    }
    let plan = reconcile(&state, &Leases::new_term(&state, NOW), NOW);
    accept(&mut state, &Command::ApplyPlan { plan });
    let (job, _) = state.jobs().next().expect("it has a job");
    let fire = JobStep::Fire { after: Wall(2_000), due: Wall(120_000), missed: 1, start: Some(Concurrency::Queue) };
    let steps = [fire, JobStep::Rewind, JobStep::Await { after: Wall(2_000), next: Wall(60_000) }, JobStep::Advance]
        .map(|step| (job.clone(), step))
        .into();
    let mut all = vec![("put-project-schedules-11", put), ("step-jobs-11", Command::StepJobs { steps })];
    all.extend(copies(&state).map(|(name, change)| (name, Command::ChangeCopies { change: Box::new(change) })));
    all.iter().for_each(|(_, command)| accept(&mut state, command));
    let change = Box::new(CopyChange::RemoveTarget { name: "far".to_owned() });
    all.push(("remove-target-11", Command::ChangeCopies { change }));
    let set = Group::of_one(state.volumes().next().expect("its task has a volume")).set();
    all.push(("use-up-standby-11", Command::ChangeCopies { change: Box::new(CopyChange::UseUpStandby { set }) }));
    (all, state)
}

/// The State after a restore of a volume that its node has reported.
pub(super) fn restored() -> State {
    let (commands, mut state) = history();
    let inventory = Inventory { found: [("bank_data".to_owned(), Default::default())].into(), ..Default::default() };
    accept(&mut state, &Command::ReportInventory { node: node().id, inventory: Box::new(inventory) });
    let (_, switch) = commands.iter().find(|(name, _)| *name == "switch-volumes-11").expect("it has a restore");
    accept(&mut state, switch);
    assert!(state.volumes().all(|volume| volume.has_inherited_data));
    state
}

/// What version 12 has added, and the State after it.
pub(super) fn with_contents() -> (Vec<(&'static str, Command)>, State) {
    let ((_, mut state), mut all, mut spec) = (history(), Vec::new(), spec());
    accept(&mut state, &Command::RaiseVersion { to: 12 });
    let backup = spec.copies.values_mut().flat_map(|policy| &mut policy.backup).next().expect("it has backups");
    backup.exclude = vec!["cache".to_owned()];
    backup.test = Some(RestoreTest { schedule: cron(), check: backup.before.first().cloned() });
    let mut add = |state: &mut State, name, command| {
        accept(state, &command);
        all.push((name, command));
    };
    let change = |change| Command::ChangeCopies { change: Box::new(change) };
    let volume = |state: &State| Arc::clone(state.volumes().next().expect("its task has a volume"));
    add(
        &mut state,
        "put-project-restore-test-12",
        Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false },
    );
    let set = Group::of_one(&volume(&state)).set();
    let to = Mirror { node: node().id, name: "restore-1".to_owned(), generation: Revision(6) };
    add(
        &mut state,
        "import-snapshot-12",
        change(CopyChange::Switch { set: set.clone(), to, cause: SwitchCause::Import, previous: Vec::new() }),
    );
    let replace = |is_from_backups| change(CopyChange::Replace { set: set.clone(), is_from_backups });
    add(&mut state.clone(), "replace-from-backups-12", replace(true));
    add(&mut state, "replace-content-12", replace(false));
    let announced = volume(&state).content;
    add(&mut state.clone(), "keep-content-12", change(CopyChange::KeepContent { set, announced }));
    let (set, standby) = (Group::of_one(&volume(&state)).set(), volume(&state).standby.clone());
    let (mirror, copy) = standby.mirror().cloned().zip(standby.last_good.clone()).expect("it has a standby copy");
    add(
        &mut state,
        "standby-reported-12",
        change(CopyChange::StandbyReported { set: set.clone(), mirror, is_missing: true }),
    );
    let outcome = Ok(GoodCopy { place: CopyPlace::Target("far".to_owned()), ..copy });
    add(
        &mut state,
        "restore-tested-12",
        change(CopyChange::Copied { set, kind: CopyKind::RestoreTest, outcome, warnings: Vec::new() }),
    );
    for server in [1, 2, 3].map(ServerId) {
        accept(&mut state, &Command::Recover { step: RecoveryStep::Restore { server, new_key: false } });
        accept(&mut state, &Command::Recover { step: RecoveryStep::Adopt { force: true } });
    }
    add(&mut state, "adopt-snapshots-12", change(CopyChange::AdoptSnapshots));
    add(&mut state, "rehearse-12", Command::Recover { step: RecoveryStep::Rehearse });
    assert!(volume(&state).standby.is_missing && state.recovery().is_some_and(|recovery| !recovery.earlier.is_empty()));
    (all, state)
}

/// What version 13 has added, and a State with the restored snapshot of an earlier project.
pub(super) fn with_own_snapshots() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = history();
    accept(&mut state, &Command::RaiseVersion { to: 13 });
    let change = |change| Command::ChangeCopies { change: Box::new(change) };
    let set = |state: &State| Group::of_one(state.volumes().next().expect("its task has a volume")).set();
    let earlier = set(&state);
    accept(&mut state, &change(CopyChange::Replace { set: earlier.clone(), is_from_backups: false }));
    // What an operator has said of the replaced content does not count.
    accept(&mut state, &change(CopyChange::ConfirmContent { set: earlier }));
    let restored = change(CopyChange::RestoredFrom { set: set(&state), snapshot: "7f07730a".to_owned() });
    accept(&mut state, &restored);
    assert!(state.volumes().all(|volume| volume.is_unconfirmed && !volume.restored_from.is_empty()));
    let (confirm, mut confirmed) = (change(CopyChange::ConfirmContent { set: set(&state) }), state.clone());
    accept(&mut confirmed, &confirm);
    assert!(confirmed.volumes().all(|volume| !volume.is_unconfirmed));
    (vec![("restored-from-13", restored), ("confirm-content-13", confirm)], state)
}

/// The changes about a reverted volume, and a State in which one waits with a newer standby copy.
pub(super) fn with_reverted_volume() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = history();
    accept(&mut state, &Command::RaiseVersion { to: 13 });
    let change = |change| Command::ChangeCopies { change: Box::new(change) };
    let set = Group::of_one(state.volumes().next().expect("its task has a volume")).set();
    let marks = set.volumes.iter().map(|(name, _)| (name.clone(), 70)).collect();
    let newer = Mirror { node: proto::id::NodeId(99), name: "standby-1".to_owned(), generation: Revision(70) };
    let marked = change(CopyChange::Marked { set: set.clone(), marks });
    let reverted = change(CopyChange::Reverted { set: set.clone(), newer: Some(newer) });
    let doubted = change(CopyChange::Doubted { set: set.clone() });
    let set_aside = change(CopyChange::StandbySetAside { set, previous: vec!["data.previous-standby-70".to_owned()] });
    accept(&mut state, &marked);
    accept(&mut state.clone(), &doubted);
    accept(&mut state, &reverted);
    assert!(state.volumes().all(|volume| volume.mark == 70 && volume.is_reverted && volume.standby.is_newer));
    accept(&mut state.clone(), &set_aside);
    let previous = vec!["data.previous-standby-80".to_owned()];
    let forgotten = change(CopyChange::ForgottenSetAside { node: proto::id::NodeId(99), project: None, previous });
    accept(&mut state.clone(), &forgotten);
    let changes = vec![
        ("marked-13", marked),
        ("doubted-13", doubted),
        ("reverted-13", reverted),
        ("standby-set-aside-13", set_aside),
        ("forgotten-set-aside-13", forgotten),
    ];
    (changes, state)
}

/// A move that keeps the content, and a State in which a task has completed on a volume.
pub(super) fn with_completion() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = history();
    accept(&mut state, &Command::RaiseVersion { to: 12 });
    let status =
        TaskStatus { incarnation: 1, sequence: 1, phase: Phase::Exited, exit_code: Some(0), ..Default::default() };
    let reports = state.tasks().map(|task| (task.id, status.clone())).collect();
    accept(&mut state, &Command::ReportStatuses { node: node().id, reports });
    assert!(state.tasks().any(|task| task.ran_on.is_some()));
    let volume = state.volumes().next().expect("its task has a volume").key.clone();
    let action = VolumeAction::MoveUnchangedTo(node().id);
    (vec![("move-unchanged-12", Command::ChangeVolume { volume, action })], state)
}

fn copies(state: &State) -> [(&'static str, CopyChange); 8] {
    let set = || Group::of_one(state.volumes().next().expect("its task has a volume")).set();
    let (far, warnings) = (|| "far".to_owned(), || vec!["slow".to_owned()]);
    let mirror = Mirror { node: node().id, name: "standby-1".to_owned(), generation: Revision(5) };
    let good = |place| Ok(GoodCopy { place, taken: NOW, taken_at: Wall(1_900), bytes: 4_096, pause_ms: 12 });
    let target = Box::new(BackupTarget {
        location: "s3:far.test/b".to_owned(),
        repository: digest(9),
        projects: [spec().name].into(),
        state_schedule: Some(cron()),
        state_keep: Retention::default(),
        state_backups: Default::default(),
        created_at: Wall(0),
    });
    let copied = |kind, outcome| CopyChange::Copied { set: set(), kind, outcome, warnings: warnings() };
    [
        ("put-target-11", CopyChange::PutTarget { name: far(), target, replace: true }),
        ("lock-volumes-11", CopyChange::Lock { set: set(), prolong: false }),
        (
            "switch-volumes-11",
            CopyChange::Switch { set: set(), to: mirror.clone(), cause: SwitchCause::Restore, previous: Vec::new() },
        ),
        ("unlock-volumes-11", CopyChange::Unlock { set: set() }),
        ("drop-standby-11", CopyChange::DropStandby { set: set() }),
        ("standby-copied-11", copied(CopyKind::Standby, good(CopyPlace::Mirror(mirror)))),
        ("backup-failed-11", copied(CopyKind::Backup, Err("no space".to_owned()))),
        (
            "state-saved-11",
            CopyChange::StateSaved { target: far(), outcome: good(CopyPlace::Target(far())), warnings: warnings() },
        ),
    ]
}

fn cron() -> Cron {
    Cron { expression: "* * * * *".to_owned(), timezone: "Europe/Paris".to_owned() }
}

fn spec() -> ProjectSpec {
    let name = |name: &str| name.parse().expect("a name");
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
    let mounts = vec![Mount { source, target: "/data".to_owned(), read_only: false, selinux: None }];
    let db = ServiceSpec {
        container: Arc::new(ContainerSpec { image: "db:1".to_owned(), mounts, ..Default::default() }),
        ..Default::default()
    };
    let schedules = vec![JobSchedule { cron: cron(), concurrency: Concurrency::Queue, skips_missed: false }];
    let job = Some(JobSpec { schedules, timeout_ms: Some(9_000), retries: 1, ..Default::default() });
    let before =
        vec![BackupHook { service: name("db"), command: vec!["dump".to_owned()], user: None, timeout_ms: None }];
    let policy = CopyPolicy {
        standby: Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: None }),
        backup: Some(BackupPolicy { schedule: cron(), target: "far".to_owned(), before, ..Default::default() }),
        max_pause_ms: Some(500),
    };
    ProjectSpec {
        name: "bank".parse().expect("a name"),
        services: [(name("report"), ServiceSpec { replicas: 0, job, ..db.clone() }), (name("db"), db)].into(),
        volumes: [("data".to_owned(), Default::default())].into(),
        networks: Default::default(),
        directories: Default::default(),
        copies: [("data".to_owned(), policy)].into(),
    }
}

/// The changes about a write-ahead log, and a State with a chain, a gap and a failure.
pub(super) fn with_shipped_log() -> (Vec<(&'static str, Command)>, State) {
    let (_, mut state) = history();
    accept(&mut state, &Command::RaiseVersion { to: 13 });
    let set = Group::of_one(state.volumes().next().expect("its task has a volume")).set();
    let change = |change| Command::ChangeCopies { change: Box::new(CopyChange::Wal { set: set.clone(), change }) };
    let shipment = Shipment {
        chain: "5e1f".to_owned(),
        destination: Destination { target: "far".to_owned(), epoch: state.epoch(), project: Default::default() },
        began: state.clock(),
        from_lsn: 1 << 24,
        end: Position { system_id: 7, timeline: 2, lsn: 1 << 25, digest: "0a".to_owned() },
        until: proto::revision::Wall(9),
    };
    let changes = vec![
        ("wal-stopped-13", change(WalChange::Stopped)),
        ("wal-shipped-13", change(WalChange::Shipped { shipment, broken: Some("the slot was lost".to_owned()) })),
        ("wal-trimmed-13", change(WalChange::Trimmed { problem: Some("locked".to_owned()), baseless: None })),
        ("wal-based-13", change(WalChange::Based { chain: "5e1f".to_owned() })),
        ("wal-failed-13", change(WalChange::Failed { cause: "no space".to_owned() })),
    ];
    for (_, command) in &changes {
        accept(&mut state, command);
    }
    assert!(state.volumes().all(|v| v.wal.chain.is_some() && v.wal.gap.is_some() && v.wal.failure.is_some()));
    (changes, state)
}
