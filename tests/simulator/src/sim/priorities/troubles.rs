//! What the teams deploy, and what happens to the hosts.

use orchestrator::engine::Command;
use orchestrator::engine::command::Omitted;
use orchestrator::engine::copies::Group;
use orchestrator::engine::model::copies::{Mirror, SwitchCause};
use orchestrator::engine::model::preview::PreviewChange;
use orchestrator::engine::model::{Quota, SettingsChange, Volume};
use proto::id::{NodeId, ProjectName};
use proto::preview::adapt;
use proto::spec::{
    ContainerSpec, CopyPolicy, Mount, MountSource, OnLost, ProjectSpec, RestartPolicy, ServiceSpec, StandbyPolicy,
};
use std::sync::Arc;

use super::PriorityWorld;
use crate::sim::commands::preview_settings;
use crate::sim::data::host::Condition;
use crate::sim::seen::Kind;

pub const PRODUCTION: &str = "shop";
pub const STAGING: &str = "staging";
/// The only service whose replicas may be evicted outside previews.
pub const STATELESS: &str = "web";
pub const DATABASE: &str = "db";

/// Each is counted only when it had an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    HostLost,
    FailedOver,
    Moved,
    Drained,
    PreviewEvicted,
    PreviewEvictedByDrain,
    PreviewEvictedByDatabase,
    ReplicaEvicted,
    DataHasNoRoom,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        let evictions = [PreviewEvicted, PreviewEvictedByDrain, PreviewEvictedByDatabase, ReplicaEvicted];
        [HostLost, FailedOver, Moved, Drained, DataHasNoRoom].into_iter().chain(evictions)
    }
}

fn name(text: &str) -> ProjectName {
    text.parse().expect("a name")
}

impl PriorityWorld {
    /// The priority of previews may be above those of other projects.
    pub(super) fn set_up_projects(&mut self) {
        for (project, priorities) in [(PRODUCTION, [0, 10]), (STAGING, [-5, 0]), ("shop-previews", [0, 5])] {
            let quota = Quota { priority: priorities[self.rng.range(0, 1) as usize], ..Quota::default() };
            self.commit(Command::ChangeSettings { project: Some(name(project)), change: SettingsChange::Quota(quota) });
        }
        self.deploy(PRODUCTION);
        self.change_previews(PreviewChange::Enable { settings: preview_settings(3), replace: false });
    }

    pub(super) fn trouble(&mut self) {
        let (node, choice) = (NodeId(self.rng.range(1, 3)), self.rng.range(0, 11));
        let (preview, volume) = (name(&format!("{PRODUCTION}-pr-{}", self.rng.range(1, 3))), self.database_volume());
        self.trace.say(self.now, format_args!("trouble {choice}, with {node} and {preview}"));
        match (choice, volume) {
            (0 | 1, _) => self.deploy(PRODUCTION),
            (2, _) => self.deploy(STAGING),
            (3..=5, _) => self.deploy_preview(preview),
            (6, _) => self.change_previews(PreviewChange::Remove(preview)),
            (7, _) => self.drain_or_activate(node),
            (8, Some(volume)) => {
                let group = Group::of_one(&volume);
                if volume.locked_until.is_none() && group.check_move(&self.state, node).is_ok() {
                    let to = Mirror { node, name: "move".to_owned(), generation: self.state.revision() };
                    self.begin_switch(group, to, SwitchCause::Move);
                }
            }
            (9 | 10, Some(volume)) => self.switch_power(volume.key.node),
            _ => self.switch_power(node),
        }
    }

    pub(super) fn database_volume(&self) -> Option<Volume> {
        let project = name(PRODUCTION);
        self.state.volumes_in(&project).find(|volume| volume.is_live()).map(|volume| (**volume).clone())
    }

    /// Each file has other reservations. Neither its database nor its worker can be started again without a loss.
    fn file(&mut self, project: ProjectName) -> ProjectSpec {
        let mut service = |most_cpus: u64| {
            let container = ContainerSpec { image: "app:1".to_owned(), ..ContainerSpec::default() };
            let mut spec = ServiceSpec { container: Arc::new(container), ..ServiceSpec::default() };
            spec.reservations.cpu_millis = self.rng.range(1, most_cpus) * 100;
            (spec.update.monitor_ms, spec.update.deadline_ms, spec.drain_ms) = (2_000, 60_000, 1_000);
            spec.rollback = spec.update.clone();
            spec
        };
        let (mut db, mut web, mut worker) = (service(15), service(8), service(4));
        let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
        let mount = Mount { target: "/data".to_owned(), source, read_only: false, selinux: None };
        Arc::make_mut(&mut db.container).mounts.push(mount);
        (web.replicas, worker.restart) = (self.rng.range(1, 3) as u32, RestartPolicy::No);
        let has_standby = project.as_str() == PRODUCTION;
        db.failover.on_lost = has_standby.then_some(OnLost::Fence);
        let standby = Some(StandbyPolicy { every_ms: 10_000, max_age_ms: Some(3_600_000), sync: None });
        let copies = has_standby.then(|| ("data".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() }));
        let services = [(DATABASE, db), (STATELESS, web), ("worker", worker)];
        ProjectSpec {
            name: project,
            services: services.map(|(name, spec)| (name.parse().expect("a name"), spec)).into(),
            volumes: [("data".to_owned(), Default::default())].into(),
            copies: copies.into_iter().collect(),
            networks: Default::default(),
            directories: Default::default(),
        }
    }

    fn deploy(&mut self, project: &str) {
        let spec = Box::new(self.file(name(project)));
        self.commit(Command::PutProject { spec, expected_release: None, prune: true });
    }

    fn deploy_preview(&mut self, project: ProjectName) {
        self.change_previews(PreviewChange::Open(project.clone()));
        let Some(terms) = self.state.preview_terms(&project) else { return };
        let mut spec = Box::new(self.file(project));
        adapt(&mut spec, &terms);
        let (omitted, preview, context) = (Omitted::Pruned, Some(terms.id), Box::default());
        self.commit(Command::PutRelease { spec, expected_release: None, omitted, source: None, preview, context });
    }

    fn change_previews(&mut self, change: PreviewChange) {
        self.commit(Command::ChangePreview { parent: name(PRODUCTION), change: Box::new(change) });
    }

    /// At most one node is drained at a time.
    fn drain_or_activate(&mut self, node: NodeId) {
        let drained = self.state.nodes().find(|node| node.draining).map(|node| node.info.id);
        let command = Command::DrainNode { node: drained.unwrap_or(node), draining: drained.is_none() };
        if self.commit(command) && drained.is_none() {
            self.seen.count(Trouble::Drained);
        }
    }

    /// At most one host is off at a time.
    fn switch_power(&mut self, node: NodeId) {
        if let Some(off) = self.hosts.iter_mut().find(|host| host.condition == Condition::PoweredOff) {
            off.condition = Condition::Connected;
            return;
        }
        let wall = self.wall();
        self.host(node).condition = Condition::PoweredOff;
        self.host(node).docker.stop_all(wall);
        self.seen.count(Trouble::HostLost);
    }
}
