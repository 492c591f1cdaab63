//! How many deleted volumes a project keeps, for how long, and what must not shorten that.

use orchestrator::engine::command::VolumeAction;
use orchestrator::engine::model::deleted::{
    DELETED_VOLUMES_MAX, DeletedPhase, KEEP_DELETED_DEFAULT_MS, KEEP_DELETED_MAX_MS, RECOVERY_MS, STEM_MAX_BYTES,
    SetAsideChange,
};
use orchestrator::engine::model::{RecoveryStep, VolumeKey};
use orchestrator::engine::plan::{Change, Planned};
use orchestrator::engine::{Command, Plan, Reason, Stamped, apply, assignments};
use orchestrator::explain::alerts::{Moment, conditions};
use proto::id::{NodeId, ServerId, SessionId};
use proto::inventory::{Found, Inventory};
use proto::node::{FEATURE_SET_ASIDE, NodeConditions};
use proto::revision::Wall;
use proto::spec::{ContainerSpec, Mount, MountSource, ServiceSpec, VolumeSpec};
use proto::task_state::{Phase, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tests::sim::commands::capable_node;

use super::{Cluster, name, project, put, service};

pub(super) const NODE: NodeId = NodeId(1);
pub(super) const SECOND: NodeId = NodeId(2);

/// A cluster, and the names of its nodes' volumes.
pub(super) struct Host {
    pub cluster: Cluster,
    pub volumes: BTreeSet<String>,
    /// Those of `SECOND`, while it is up.
    pub second: Option<BTreeSet<String>>,
    /// What the nodes report of a volume, if anything.
    pub details: BTreeMap<String, Found>,
}

pub(super) fn with_volumes(of: &str, volumes: impl IntoIterator<Item = (String, VolumeSpec)>) -> Command {
    let mut spec = project::<&str>(of, []);
    spec.volumes.extend(volumes);
    let sources =
        spec.volumes.keys().map(|key| MountSource::Volume { name: key.clone(), nocopy: false, subpath: None });
    spec.services.insert(name("db"), mounting(sources, service(1)));
    put(spec)
}

pub(super) fn mounting(sources: impl IntoIterator<Item = MountSource>, spec: ServiceSpec) -> ServiceSpec {
    let mount = |(number, source)| Mount { source, target: format!("/m{number}"), read_only: false, selinux: None };
    let mounts = sources.into_iter().enumerate().map(mount).collect();
    ServiceSpec { container: Arc::new(ContainerSpec { mounts, ..(*spec.container).clone() }), ..spec }
}

impl Host {
    pub fn new() -> Host {
        let mut host =
            Host { cluster: Cluster::new(), volumes: BTreeSet::new(), second: None, details: BTreeMap::new() };
        host.register(NODE);
        host
    }

    pub fn register(&mut self, node: NodeId) {
        let mut info = capable_node(node);
        info.features.insert(FEATURE_SET_ASIDE.to_owned());
        self.cluster.accept(Command::RegisterNode { info });
    }

    pub fn lose(&mut self, node: NodeId) {
        let planned = Planned { change: Change::MarkDown { node }, requires: Vec::new(), reason: Reason::LeaseExpired };
        let plan = Plan { base: self.cluster.state.revision(), changes: vec![planned], unplaced: Vec::new() };
        self.cluster.accept(Command::ApplyPlan { plan });
    }

    /// The leader and the agents do all that is due.
    pub fn work(&mut self) {
        for _ in 0..6 {
            self.cluster.start();
            let stopped = TaskStatus { phase: Phase::Stopped, ..TaskStatus::default() };
            self.cluster.report(|task| (!task.is_wanted()).then(|| stopped.clone()));
            let second = self.second.as_mut().map(|volumes| (SECOND, volumes));
            for (node, volumes) in [(NODE, &mut self.volumes)].into_iter().chain(second) {
                let state = &self.cluster.state;
                let used = state.volumes().filter(|volume| volume.key.node == node && state.is_volume_used(volume));
                volumes.extend(used.map(|volume| volume.docker_name.clone()));
                let set = assignments(state, node, SessionId(1)).expect("the node exists");
                for name in &set.remove_volumes {
                    let was_there = volumes.remove(name);
                    volumes.extend(set.keep_removed_as.get(name).filter(|_| was_there).map(|kept| kept.name.clone()));
                }
                let details = |name: &String| (name.clone(), self.details.get(name).cloned().unwrap_or_default());
                let found = volumes.iter().map(details).collect();
                let inventory = Box::new(Inventory { asked: set.asked_data, found, ..Inventory::default() });
                self.cluster.accept(Command::ReportInventory { node, inventory });
                let conditions = NodeConditions { removed_volumes: set.remove_volumes, ..NodeConditions::default() };
                self.cluster.accept(Command::ReportConditions { node, conditions });
            }
        }
    }

    /// Applies a project with so many volumes and deletes it. Returns the volumes that keep their data.
    pub fn delete(&mut self, of: &str, count: usize) -> BTreeSet<String> {
        let before = self.volumes.clone();
        self.cluster.accept(with_volumes(of, (0..count).map(|number| (format!("v{number}"), VolumeSpec::default()))));
        self.work();
        self.cluster.accept(Command::DeleteProject { project: name(of), volumes: true, expected_release: None });
        self.work();
        assert!(self.cluster.state.project(&name(of)).is_none());
        let kept = &self.volumes - &before;
        assert_eq!(kept.iter().filter(|name| name.contains(".deleted-")).count(), count, "{kept:?}");
        kept
    }

    pub fn delete_one(&mut self) -> String {
        self.delete("shop", 1).pop_first().expect("it is kept")
    }

    pub fn has_after(&mut self, ms: u64, volume: &str) -> bool {
        self.cluster.pass(ms);
        self.work();
        self.volumes.contains(volume)
    }

    fn alerts(&self) -> Vec<String> {
        let moment = Moment { now: self.cluster.now, wall: self.cluster.wall(), ..Moment::default() };
        conditions(&self.cluster.state, &moment).into_keys().collect()
    }
}

pub(super) fn configure(keep_deleted_ms: u64) -> Command {
    Command::ChangeSetAside { change: SetAsideChange::Configure { keep_deleted_ms } }
}

#[test]
fn the_oldest_deletions_of_the_same_project_go_first_and_the_newest_stays_whole() {
    let mut host = Host::new();
    let other = host.delete("bank", 1);
    let [first, second] = [2, DELETED_VOLUMES_MAX - 2].map(|count| host.delete("shop", count));
    assert!(first.is_subset(&host.volumes) && host.alerts().is_empty());
    host.cluster.restart();
    let third = host.delete("shop", 1);
    assert_eq!(host.volumes, &(&other | &second) | &third);
    assert_eq!(host.alerts(), ["purged/shop"]);
    let large = host.delete("shop", DELETED_VOLUMES_MAX + 1);
    assert_eq!(host.volumes, &other | &large);
    host.cluster.pass(3_600_000);
    assert_eq!(host.alerts(), [] as [&str; 0]);
}

#[test]
fn neither_the_setting_nor_the_clock_purges_a_volume_early() {
    let mut host = Host::new();
    let kept = host.delete_one();
    host.cluster.refuse(configure(KEEP_DELETED_MAX_MS + 1), "at most 30d");
    host.cluster.accept(configure(KEEP_DELETED_MAX_MS));
    let (at, wall) = (host.cluster.now, Wall(host.cluster.wall().0 + 400 * KEEP_DELETED_DEFAULT_MS));
    apply(&mut host.cluster.state, &Stamped { at, wall, request: None, by: None, command: configure(0) });
    assert!(host.cluster.plan().is_empty());
    assert!(host.has_after(KEEP_DELETED_DEFAULT_MS - 1, &kept));
    assert!(!host.has_after(1, &kept));
    assert_eq!(host.cluster.state.deleted_volumes().count(), 0);
}

#[test]
fn a_volume_does_not_expire_during_its_recovery() {
    let mut host = Host::new();
    let kept = host.delete_one();
    assert!(host.has_after(KEEP_DELETED_DEFAULT_MS - 1, &kept));
    let change = SetAsideChange::Recover { project: name("shop"), docker_name: kept.clone(), node: NODE };
    host.cluster.accept(Command::ChangeSetAside { change });
    assert!(host.has_after(RECOVERY_MS - 1, &kept));
    assert!(!host.has_after(1, &kept));
}

#[test]
fn the_time_for_which_its_node_is_lost_does_not_count() {
    let mut host = Host::new();
    let kept = host.delete_one();
    host.lose(NODE);
    assert!(host.has_after(3 * KEEP_DELETED_DEFAULT_MS, &kept));
    assert!(host.has_after(KEEP_DELETED_DEFAULT_MS - 1, &kept));
    assert!(!host.has_after(1, &kept));
}

#[test]
fn a_restored_state_withdraws_a_purge() {
    let mut host = Host::new();
    let kept = host.delete_one();
    let volume = VolumeKey::unnamed(&name("shop"), &kept, NODE);
    host.cluster.accept(Command::ChangeVolume { volume, action: VolumeAction::Remove });
    let phase = |host: &Host| host.cluster.state.deleted_volume(NODE, &kept).map(|one| one.phase);
    assert_eq!(phase(&host), Some(DeletedPhase::Purging));
    host.cluster.accept(Command::Recover { step: RecoveryStep::Restore { server: ServerId(1), new_key: false } });
    assert_eq!(phase(&host), Some(DeletedPhase::Kept { until: host.cluster.now.after_ms(KEEP_DELETED_DEFAULT_MS) }));
}

#[test]
fn no_project_mounts_deleted_data_even_if_it_names_the_volume_in_advance() {
    let named = |docker_name: String| VolumeSpec { docker_name: Some(docker_name), ..VolumeSpec::default() };
    let mut host = Host::new();
    let guesses = (1..120).map(|revision| (format!("g{revision}"), named(format!("shop_v0.deleted-{revision}"))));
    host.cluster.accept(with_volumes("thief", guesses));
    host.work();
    let kept = host.delete_one();
    assert!(kept.ends_with("-2"), "{kept}");
    for of in ["shop", "thief"] {
        host.cluster.refuse(with_volumes(of, [("data".to_owned(), named(kept.clone()))]), "holds deleted data");
    }
    let change = SetAsideChange::Recover { project: name("thief"), docker_name: kept, node: NODE };
    host.cluster.refuse(Command::ChangeSetAside { change }, "is not set aside");
}

#[test]
fn the_longest_names_are_kept_under_names_that_differ_and_fit_a_directory() {
    let named = |last: char| VolumeSpec {
        docker_name: Some(format!("{}{last}", "v".repeat(STEM_MAX_BYTES.max(254)))),
        ..VolumeSpec::default()
    };
    let mut host = Host::new();
    host.cluster.accept(with_volumes("shop", ['a', 'b'].map(|last| (last.to_string(), named(last)))));
    host.work();
    host.cluster.accept(Command::DeleteProject { project: name("shop"), volumes: true, expected_release: None });
    host.work();
    assert_eq!(host.volumes.iter().filter(|name| name.contains(".deleted-") && name.len() <= 255).count(), 2);
}
