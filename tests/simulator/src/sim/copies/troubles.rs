//! What operators do to the database, and what happens to its hosts.

use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::copies::{Group, backup, promotion, restore};
use orchestrator::engine::model::copies::{BackupTarget, CopyChange};
use orchestrator::engine::model::{LifecycleAction, Service, Volume};
use orchestrator::engine::{Command, Steer};
use orchestrator::leader::term::LeaderTerm;
use proto::id::{BlobDigest, NodeId, ServiceKey};
use proto::revision::Time;
use proto::spec::{
    BackupPolicy, ContainerSpec, CopyPolicy, Cron, Mount, MountSource, OnLost, ProjectSpec, ServiceSpec, StandbyPolicy,
};
use std::sync::Arc;

use super::work::{Operation, Source};
use super::{BAD_IMAGE, CopyWorld, SLOW_IMAGE};
use crate::sim::data::host::Condition;
use crate::sim::seen::Kind;

pub const PROJECT: &str = "shop";
pub const TARGET: &str = "far";
const LOCATION: &str = "s3:far.test/b";

/// Each is counted only when it had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    MovedToOtherVolumes,
    RolledBack,
    Undone,
    ArchiveRestored,
    SnapshotRestored,
    CopyChosen,
    Promoted,
    FailedOver,
    HostLost,
    LeaderLost,
    Wiped,
    WipeNoticed,
    StandbyReverted,
    NewerCopyPromoted,
    OlderDataKept,
    ChainBased,
    ProtectedAtTheEnd,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        let commands =
            [MovedToOtherVolumes, RolledBack, Undone, ArchiveRestored, SnapshotRestored, CopyChosen, Promoted];
        let faults = [FailedOver, HostLost, LeaderLost, Wiped, WipeNoticed, ChainBased, ProtectedAtTheEnd];
        commands.into_iter().chain(faults).chain([StandbyReverted, NewerCopyPromoted, OlderDataKept])
    }
}

pub fn service() -> ServiceKey {
    ServiceKey { project: PROJECT.parse().expect("a name"), service: "db".parse().expect("a name") }
}

impl CopyWorld {
    pub(super) fn set_up_project(&mut self) {
        let (projects, state_schedule, state_keep, state_backups, created_at) = Default::default();
        let (location, repository) = (LOCATION.to_owned(), BlobDigest("keys".to_owned()));
        let target =
            BackupTarget { location, repository, projects, state_schedule, state_keep, state_backups, created_at };
        self.change(CopyChange::PutTarget { name: TARGET.to_owned(), target: Box::new(target), replace: false });
        self.apply_file(15, "db:good");
    }

    /// The database mounts the two volumes of one major version, and only those have copies. A release that is going to
    /// fail may also mount the present ones, as an upgrade that reads the old data does.
    pub(super) fn apply_file(&mut self, major: u64, image: &str) -> bool {
        let keys = |major| ["data", "log"].map(|key| format!("{key}{major}"));
        let mount = |name: String, read_only| Mount {
            target: format!("/{name}"),
            source: MountSource::Volume { name, nocopy: false, subpath: None },
            read_only,
            selinux: None,
        };
        let mut mounts = Vec::from(keys(major).map(|name| mount(name, false)));
        let is_settled = |db: &&Arc<Service>| db.rollout.as_ref().is_some_and(|rollout| rollout.is_done());
        let present = self.state.service(&service()).filter(is_settled).filter(|_| image == BAD_IMAGE);
        let old = Vec::from_iter(present.into_iter().flat_map(|db| db.volumes.keys().cloned()));
        mounts.extend(old.iter().filter(|key| !keys(major).contains(key)).map(|key| mount(key.clone(), true)));
        let container = ContainerSpec { image: image.to_owned(), mounts, ..ContainerSpec::default() };
        let mut db = ServiceSpec { container: Arc::new(container), ..ServiceSpec::default() };
        (db.update.monitor_ms, db.update.deadline_ms, db.failover.on_lost) = (2_000, 20_000, Some(OnLost::Fence));
        db.rollback = db.update.clone();
        let schedule = Cron { expression: "0 23 * * *".to_owned(), timezone: String::new() };
        let policy = CopyPolicy {
            standby: Some(StandbyPolicy { every_ms: 3_600_000, max_age_ms: None, sync: None }),
            backup: Some(BackupPolicy { schedule, target: TARGET.to_owned(), ..BackupPolicy::default() }),
            max_pause_ms: None,
        };
        let declared = (15..=17).filter(|other| *other == major || self.rng.chance(700)).flat_map(keys).chain(old);
        let mut spec = ProjectSpec {
            name: service().project,
            services: [(service().service, db)].into(),
            volumes: declared.map(|key| (key, Default::default())).collect(),
            copies: keys(major).map(|key| (key, policy.clone())).into(),
            networks: Default::default(),
            directories: Default::default(),
        };
        if let Some(backup) = spec.copies.values_mut().next().and_then(|data| data.backup.as_mut()) {
            backup.wal_keep_ms = self.archive.is_used.then_some(86_400_000);
        }
        self.say(format_args!("apply {major} with {image}"));
        self.commit(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: true })
    }

    pub(super) fn trouble(&mut self) -> Result<(), String> {
        let (node, choice) = (NodeId(self.rng.range(1, 3)), self.rng.range(0, 15));
        let volume = self.rng.pick(&self.mounted()).cloned();
        self.say(format_args!("trouble {choice}, with {node}"));
        let happened = match (choice, volume) {
            (0 | 1, _) => {
                let (major, image) = (
                    self.rng.range(15, 17),
                    [BAD_IMAGE, SLOW_IMAGE, "db:good", "db:good"][self.rng.range(0, 3) as usize],
                );
                self.apply_file(major, image).then_some(Trouble::MovedToOtherVolumes)
            }
            (2, _) => {
                let undo = Command::SteerRollout { service: service(), how: Steer::Undo { to: None } };
                self.commit(undo).then_some(Trouble::Undone)
            }
            (3, _) => {
                self.operations.clear();
                self.leader = LeaderTerm::begin(&self.state, Time(self.now));
                Some(Trouble::LeaderLost)
            }
            (4, _) => self.wipe(node).then_some(Trouble::Wiped),
            (5..=8, Some(volume)) => self.switch_power(if choice == 5 { node } else { volume.key.node }),
            (9, Some(volume)) => self.choose_other_copy(&volume)?.then_some(Trouble::CopyChosen),
            (_, Some(volume)) => {
                self.begin_by_hand(choice, &volume, node);
                None
            }
            (_, None) => None,
        };
        happened.into_iter().for_each(|trouble| self.seen.count(trouble));
        Ok(())
    }

    fn begin_by_hand(&mut self, choice: u64, volume: &Volume, node: NodeId) {
        let operation = match choice {
            10 | 11 => self
                .state
                .is_node_up(volume.key.node)
                .then(|| Operation::Install(Group::of_one(volume), Source::Archive)),
            12 => self.snapshot_restore(volume, node),
            13 => promotion::of(&self.state, volume).ok().map(|found| {
                Operation::Install(found.group, Source::Standby { mirror: found.mirror, is_automatic: false })
            }),
            _ => {
                let mut groups = backup::all(&self.state).into_iter().map(|(group, _)| group);
                let group = groups.find(|group| group.contains(&volume.docker_name));
                group
                    .filter(|group| backup::check_group(&self.state, group, TARGET).is_ok())
                    .map(|group| Operation::Capture(group, None))
            }
        };
        operation.into_iter().for_each(|operation| self.begin(operation));
    }

    fn snapshot_restore(&mut self, volume: &Volume, node: NodeId) -> Option<Operation> {
        let having =
            Vec::from_iter(self.snapshots.iter().filter(|snapshot| snapshot.contains_key(&volume.docker_name)));
        let contents = (*self.rng.pick(&having)?).clone();
        let (names, to) = (Vec::from_iter(contents.keys().cloned()), self.rng.chance(300).then_some(node));
        let destination = restore::destination(&self.state, &volume.key.project, &names, to, LOCATION).ok()?;
        Some(Operation::Install(destination.replaced?, Source::Snapshot { contents, to: destination.node }))
    }

    /// The current records of what the service mounts.
    pub(super) fn mounted(&self) -> Vec<Volume> {
        let is_mounted =
            |volume: &Volume| self.state.service(&service()).is_some_and(|db| db.mounts(&volume.docker_name));
        self.state
            .volumes()
            .filter(|volume| volume.is_live() && is_mounted(volume))
            .map(|volume| (**volume).clone())
            .collect()
    }

    /// At most one host is off at a time.
    fn switch_power(&mut self, node: NodeId) -> Option<Trouble> {
        if let Some(off) = self.hosts.iter_mut().find(|host| host.condition == Condition::PoweredOff) {
            off.condition = Condition::Connected;
            return None;
        }
        let wall = self.wall();
        self.host(node).condition = Condition::PoweredOff;
        self.host(node).docker.stop_all(wall);
        Some(Trouble::HostLost)
    }

    fn wipe(&mut self, node: NodeId) -> bool {
        let before = self.mirrors.len();
        self.mirrors.retain(|(on, _), _| *on != node);
        self.mirrors.len() < before
    }

    /// `ctl stop`, `ctl volume use` of both volumes as they were left on another node, and `ctl start`.
    fn choose_other_copy(&mut self, volume: &Volume) -> Result<bool, String> {
        let left = self.state.records_of(&volume.docker_name).find(|other| other.abandoned);
        let Some(node) = left.map(|other| other.key.node) else { return Ok(false) };
        let lifecycle = |action| Command::ChangeLifecycle {
            project: service().project,
            services: Default::default(),
            action,
            message: None,
        };
        self.commit(lifecycle(LifecycleAction::Stop));
        (0..5).try_for_each(|_| self.tick())?;
        let mut is_chosen = false;
        for own in self.mounted().into_iter().filter(|own| own.key.node != node) {
            let Some(other) = self.state.record_on(&own.key.project, &own.docker_name, node).cloned() else { continue };
            if self.commit(Command::ChangeVolume { volume: other.key.clone(), action: VolumeAction::Use }) {
                self.expected.remove(&other.docker_name);
                self.expected.extend(self.content_of(&other).map(|content| (other.docker_name.clone(), content)));
                is_chosen = true;
            }
        }
        self.commit(lifecycle(LifecycleAction::Start));
        Ok(is_chosen)
    }
}
