//! The features that affect placement or a task's life, and what each writes into a project.

use proto::id::ServiceName;
use proto::route::Route;
use proto::spec::{
    AutoUpdate, BackupPolicy, CanarySpec, Concurrency, Connectivity, Constraint, ContainerSpec, Cron, Dependency,
    DependencyCondition, FailureAction, HealthCheck, HealthSpec, Hook, JobSchedule, JobSpec, Mount, MountSource,
    NetworkAttachment, OnLost, PortMode, PortSpec, Probe, ProjectSpec, Protocol, RestartPolicy, ScaleSpec, ServiceMode,
    ServiceSpec, StandbyPolicy, SyncKind, UpdateOrder, UpdateSpec, auto_update_problems, copy_problems,
    overlap_problems,
};
use std::fmt;
use std::sync::Arc;

pub const NAMES: [&str; 5] = ["alpha", "bravo", "charlie", "delta", "echo"];
pub const PATH: &str = "/srv/files";
pub const ZONE: &str = "node.labels.zone";
/// What a task reserves, if anything.
pub const CPU_MILLIS: u64 = 1_000;
pub const MEMORY_BYTES: u64 = 1 << 30;

macro_rules! features {
    ($($name:ident: $weight:literal),*) => {
        /// A project gets them in this order, so each can rely on those before it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Feature { $($name),* }

        /// Each with its share of the draws.
        pub const FEATURES: &[(Feature, usize)] = &[$((Feature::$name, $weight)),*];
    };
}

features! {
    Job: 3, Completes: 2, Global: 2, Replicas: 4, Sleep: 2, Autoscaling: 2, MaxPerNode: 2, Canary: 2, Namespace: 4,
    HostNetwork: 2, SharedNetwork: 2, HostPort: 2, Volume: 5, Standby: 2, HostPath: 2, AnonymousVolume: 2,
    SharedStorage: 2, DependsOn: 4, Beside: 3, AwayFrom: 3, Constraint: 4, Preference: 2, Reservation: 3, Quota: 2,
    OnLost: 2, UpdateConfig: 2, Health: 2
}

/// One use of a feature. Services are indices into `NAMES`.
#[derive(Clone, Copy)]
pub struct Edit {
    pub feature: Feature,
    pub service: usize,
    pub other: usize,
    /// Chooses among the feature's settings.
    pub variant: u64,
}

impl fmt::Debug for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}({})", self.feature, NAMES[self.service])
    }
}

pub fn name(index: usize) -> ServiceName {
    NAMES[index].parse().expect("a name")
}

/// A project whose services use no feature.
pub fn plain(project: &str, services: impl IntoIterator<Item = usize>) -> ProjectSpec {
    let update = UpdateSpec { monitor_ms: 1_000, ..UpdateSpec::default() };
    let service = ServiceSpec {
        container: Arc::new(ContainerSpec { image: "app:0".to_owned(), ..ContainerSpec::default() }),
        restart: RestartPolicy::UnlessComplete {},
        networks: ["default".to_owned()].into(),
        connectivity: Some(Connectivity::default()),
        rollback: update.clone(),
        update,
        overlap_updates: true,
        ..ServiceSpec::default()
    };
    let (volumes, directories, copies) = Default::default();
    let services = services.into_iter().map(|index| (name(index), service.clone())).collect();
    let name = project.parse().expect("a name");
    ProjectSpec { name, services, networks: service.networks, volumes, directories, copies }
}

/// Whether the container's program exits with 0 by itself.
pub fn exits(container: &ContainerSpec) -> bool {
    container.command.is_some()
}

pub fn is_on_every_node(service: &ServiceSpec) -> bool {
    service.mode == ServiceMode::Global || service.job.as_ref().is_some_and(|job| job.every_node)
}

pub fn data_of(mount: &Mount) -> Option<&str> {
    mount.volume().or(mount.host_path())
}

pub fn mounts_path(service: &ServiceSpec) -> bool {
    service.container.mounts.iter().any(|mount| mount.host_path().is_some())
}

/// Whether the service says that all nodes have the same data in its host paths.
pub fn has_portable_paths(service: &ServiceSpec) -> bool {
    matches!(service.failover.on_lost, Some(OnLost::Replace | OnLost::Fence))
}

fn container(service: &mut ServiceSpec) -> &mut ContainerSpec {
    Arc::make_mut(&mut service.container)
}

fn mount(service: &mut ServiceSpec, at: &str, source: MountSource, read_only: bool) {
    let (mounts, target) = (&mut container(service).mounts, format!("/{at}"));
    mounts.retain(|mount| mount.target != target);
    mounts.push(Mount { source, target, read_only, selinux: None });
}

fn mount_volume(project: &mut ProjectSpec, service: &mut ServiceSpec, key: &str, read_only: bool) {
    project.volumes.entry(key.to_owned()).or_default();
    mount(service, key, MountSource::Volume { name: key.to_owned(), nocopy: false, subpath: None }, read_only);
}

impl Edit {
    /// `None` if no Compose file can say this, or the programs could not work. Admission has the last word.
    pub fn applied_to(mut self, project: &ProjectSpec) -> Option<ProjectSpec> {
        let mut project = project.clone();
        let mut service = project.services.remove(&name(self.service))?;
        match self.feature {
            feature if feature <= Feature::Canary => self.set_kind(&mut service),
            feature if feature <= Feature::HostPort => self.set_network(&mut project, &mut service),
            feature if feature <= Feature::SharedStorage => self.set_data(&mut project, &mut service),
            feature if feature <= Feature::Quota => self.set_placement(&project, &mut service),
            _ => self.set_life(&mut service),
        }?;
        let writes =
            matches!(self.feature, Feature::Volume | Feature::Standby | Feature::HostPath | Feature::SharedStorage);
        service.overlap_writers |= writes && service.job.is_none() && self.one([false, true]);
        project.services.insert(name(self.service), service);
        // All services have the same image, and so need the same setting.
        if self.feature == Feature::Health {
            let setting = self.one([None, Some(AutoUpdate::default()), Some(AutoUpdate::default())]);
            let services = project.services.values_mut().filter(|service| service.job.is_none());
            services.for_each(|service| service.auto_update.clone_from(&setting));
        }
        // These keys and those for PostgreSQL give way, so that they keep no other feature out.
        if !auto_update_problems(&project).is_empty() {
            project.services.values_mut().for_each(|service| service.auto_update = None);
        }
        for refused in overlap_problems(&project) {
            project.services.get_mut(&refused.service)?.overlap_writers = false;
        }
        if !copy_problems(&project).is_empty() {
            for copies in project.copies.values_mut() {
                copies.backup = None;
                copies.standby.iter_mut().for_each(|standby| standby.sync = None);
            }
        }
        let users = || project.services.values().filter(|service| mounts_path(service));
        let agree = users().all(has_portable_paths) || !users().any(has_portable_paths);
        agree.then_some(project)
    }

    fn one<T: Clone, const N: usize>(&mut self, of: [T; N]) -> T {
        let chosen = of[(self.variant % N as u64) as usize].clone();
        self.variant /= N as u64;
        chosen
    }

    fn set_kind(&mut self, service: &mut ServiceSpec) -> Option<()> {
        let is_replicated = service.job.is_none() && service.mode == ServiceMode::Replicated;
        let serves = !exits(&service.container);
        match self.feature {
            Feature::Job => {
                let schedule = JobSchedule {
                    cron: Cron { expression: "*/20 * * * * *".to_owned(), timezone: String::new() },
                    concurrency: self.one([Concurrency::Forbid, Concurrency::Queue, Concurrency::Allow]),
                    skips_missed: self.one([false, true]),
                };
                service.job = Some(JobSpec {
                    schedules: vec![schedule],
                    forbids_manual: self.one([false, false, true]),
                    timeout_ms: self.one([None, Some(30_000)]),
                    retries: self.one([0, 1]),
                    every_node: self.one([false, false, false, true]),
                });
                (service.replicas, service.restart, service.health) = (0, RestartPolicy::No, HealthSpec::Disabled);
                container(service).command = Some(vec!["report".to_owned()]);
            }
            Feature::Completes if serves => {
                service.restart = self.one([RestartPolicy::No, RestartPolicy::OnFailure { max: 0 }]);
                container(service).command = Some(vec!["migrate".to_owned()]);
            }
            Feature::Global if is_replicated => service.mode = ServiceMode::Global,
            Feature::Replicas if is_replicated => service.replicas = self.one([2, 2, 3]),
            Feature::Sleep if serves => {
                let (max, idle_ms) = (service.replicas, Some(10_000));
                let cpu_millis = (max > 1).then_some(500);
                service.scale = Some(ScaleSpec { min: 0, max, idle_ms, cpu_millis, ..ScaleSpec::default() });
            }
            Feature::Autoscaling if serves => {
                let scale = service.scale.get_or_insert(ScaleSpec { min: service.replicas, ..ScaleSpec::default() });
                (scale.max, scale.cpu_millis, scale.shrink_after_ms) = (3, Some(500), Some(10_000));
            }
            Feature::MaxPerNode if is_replicated => service.placement.max_per_node = self.one([1, 1, 2]),
            Feature::Canary if serves => {
                let rule = format!("Host(`{}.test`)", NAMES[self.service]);
                service.routes = vec![Route { name: "main".to_owned(), rule, port: 80, ..Route::default() }];
                let (steps, manual) = (self.one([vec![10, 50], vec![0, 100]]), self.one([false, true]));
                service.canary = Some(CanarySpec {
                    steps,
                    each_ms: self.one([3_000, 4_000]),
                    manual,
                    reject_4xx: self.one([false, true]),
                });
            }
            _ => return None,
        }
        Some(())
    }

    fn set_network(&mut self, project: &mut ProjectSpec, service: &mut ServiceSpec) -> Option<()> {
        match self.feature {
            _ if !service.container.isolation.is_on_bridge() => return None,
            Feature::Namespace => {
                project.services.get(&name(self.other)).filter(|owner| !exits(&owner.container))?;
                let started = Dependency { condition: DependencyCondition::Started, required: true, restart: true };
                service.depends_on.insert(name(self.other), started);
                container(service).isolation.network_of = Some(name(self.other));
            }
            Feature::HostNetwork => container(service).isolation.host_network = true,
            Feature::SharedNetwork => {
                let key = "common".to_owned();
                let on = NetworkAttachment { name: Some(key.clone()), ..NetworkAttachment::default() };
                service.connectivity.get_or_insert_default().networks.insert(key.clone(), on);
                service.networks.insert(key.clone());
                project.networks.insert(key);
            }
            _ => {
                let (published, protocol, mode) = (8_000 + self.service as u16, Protocol::Tcp, PortMode::Host);
                service.ports =
                    vec![PortSpec { name: None, target: 80, published, among: None, host_ip: None, protocol, mode }];
            }
        }
        if service.container.isolation.borrows_network() {
            [service.update.order, service.rollback.order] = [Some(UpdateOrder::StopFirst); 2];
        }
        Some(())
    }

    fn set_data(&mut self, project: &mut ProjectSpec, service: &mut ServiceSpec) -> Option<()> {
        let key = self.one(["media", "media", "store"]);
        match self.feature {
            Feature::HostPath => {
                let source = MountSource::Bind { path: PATH.to_owned(), create: true, propagation: None };
                mount(service, "files", source, false);
            }
            Feature::AnonymousVolume => mount(service, "cache", MountSource::Anonymous, false),
            _ if service.job.as_ref().is_some_and(|job| job.every_node) => return None,
            Feature::Volume => mount_volume(project, service, key, self.one([false, false, true])),
            Feature::Standby => {
                mount_volume(project, service, key, false);
                let policy = StandbyPolicy { every_ms: self.one([10_000, 30_000]), max_age_ms: None, sync: None };
                project.copies.entry(key.to_owned()).or_default().standby = Some(policy);
                service.failover.on_lost = self.one([None, Some(OnLost::Fence), Some(OnLost::Fence)]);
                let copies = project.copies.get_mut(key)?;
                copies.standby.as_mut()?.sync = self.one([None, Some(SyncKind::Postgres)]);
                copies.backup =
                    self.one([None, None, Some(3_600_000), Some(86_400_000)]).map(|wal_keep_ms| BackupPolicy {
                        schedule: Cron { expression: "0 3 * * *".to_owned(), timezone: String::new() },
                        target: "far".to_owned(),
                        wal_keep_ms: Some(wal_keep_ms),
                        ..BackupPolicy::default()
                    });
            }
            _ => {
                mount_volume(project, service, "nfs", false);
                service.shared_storage.insert("nfs".to_owned());
            }
        }
        Some(())
    }

    fn set_placement(&mut self, project: &ProjectSpec, service: &mut ServiceSpec) -> Option<()> {
        let other = project.services.get_key_value(&name(self.other));
        match self.feature {
            Feature::DependsOn => {
                let condition = match exits(&other?.1.container) {
                    true => DependencyCondition::Completed,
                    false => self.one([DependencyCondition::Started, DependencyCondition::Healthy]),
                };
                let how = Dependency { condition, required: self.one([true, false]), restart: self.one([true, false]) };
                service.depends_on.entry(other?.0.clone()).or_insert(how);
            }
            Feature::Beside => service.affinity.beside.push(other?.0.clone()),
            Feature::AwayFrom => service.affinity.away_from.push(other?.0.clone()),
            Feature::Constraint => match self.one([0, 1, 2, 2, 2]) {
                0 => container(service).platform = Some("linux/amd64".to_owned()),
                1 => container(service).isolation.privileged = true,
                _ => {
                    let (attribute, value) = self.one([(ZONE, "z0"), ("node.hostname", "host2")]);
                    let (attribute, value, equal) = (attribute.to_owned(), value.to_owned(), self.one([true, false]));
                    service.placement.constraints.push(Constraint { attribute, equal, value });
                }
            },
            Feature::Preference => service.placement.spread = vec![ZONE.to_owned()],
            Feature::Reservation if self.variant.is_multiple_of(2) => service.reservations.memory_bytes = MEMORY_BYTES,
            // A quota itself is no part of the spec, but its priority only counts for tasks that reserve something.
            _ => service.reservations.cpu_millis = CPU_MILLIS,
        }
        Some(())
    }

    fn set_life(&mut self, service: &mut ServiceSpec) -> Option<()> {
        match self.feature {
            Feature::OnLost => {
                service.failover.on_lost = Some(self.one([OnLost::Replace, OnLost::Wait, OnLost::Fence]));
                service.failover.lost_after_ms = self.one([None, Some(15_000)]);
            }
            Feature::UpdateConfig if service.job.is_none() => {
                service.update = UpdateSpec {
                    parallelism: self.one([0, 1, 2]),
                    delay_ms: self.one([0, 3_000]),
                    order: Some(self.one([UpdateOrder::StartFirst, UpdateOrder::StopFirst])),
                    monitor_ms: self.one([1_000, 4_000]),
                    on_failure: self.one([FailureAction::Rollback, FailureAction::Pause, FailureAction::Continue]),
                    max_failures_per_mille: self.one([0, 500]),
                    deadline_ms: 60_000,
                    rollback_on_errors: self.service.is_multiple_of(2),
                };
                (service.rollback, service.overlap_updates) = (service.update.clone(), false);
                (service.drain_ms, service.drain_fixed) = (self.one([0, 5_000]), true);
            }
            Feature::Health if !exits(&service.container) => {
                service.health = HealthSpec::Check(HealthCheck {
                    probe: Probe::Tcp { port: 80 },
                    interval_ms: 1_000,
                    timeout_ms: 1_000,
                    retries: 3,
                    start_period_ms: 0,
                    start_interval_ms: 1_000,
                });
                service.restart = self.one([RestartPolicy::Always, RestartPolicy::UnlessStopped {}]);
                let hook = Hook { command: vec!["warm".to_owned()], ..Hook::default() };
                container(service).hooks.post_start = self.one([Vec::new(), vec![hook]]);
            }
            _ => return None,
        }
        Some(())
    }
}

/// The settings that matter for placement, in one line.
pub fn describe(service: &ServiceSpec) -> String {
    let ServiceSpec { container, placement, affinity, .. } = service;
    let count = if is_on_every_node(service) { "on every node".to_owned() } else { service.how_many() };
    let mut words = vec![format!("replicas {count}")];
    words.extend(container.mounts.iter().map(|m| format!("{}{}", m.target, if m.read_only { ":ro" } else { "" })));
    words.extend(container.isolation.network_of.iter().map(|owner| format!("network of {owner}")));
    words.extend(service.depends_on.iter().map(|(other, how)| format!("needs {other} {:?}", how.condition)));
    words.extend(affinity.beside.iter().map(|other| format!("beside {other}")));
    words.extend(affinity.away_from.iter().map(|other| format!("away from {other}")));
    words
        .extend(placement.constraints.iter().map(|c| format!("{} {}", if c.equal { "on" } else { "not on" }, c.value)));
    words.extend((placement.max_per_node > 0).then(|| format!("{} per node", placement.max_per_node)));
    words.extend(
        container.platform.clone().into_iter().chain(container.isolation.privileged.then(|| "privileged".into())),
    );
    words.extend(service.failover.on_lost.map(|on_lost| format!("{on_lost:?}")));
    words.extend(service.overlap_writers.then(|| "overlap".to_owned()));
    words.extend(service.update.order.map(|order| format!("{order:?}")));
    words.join(", ")
}
