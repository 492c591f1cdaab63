//! Makes up projects, and what deployers do to them.

use orchestrator::engine::command::Omitted;
use orchestrator::engine::model::{Content, LifecycleAction, RunOptions};
use orchestrator::engine::{Command, Steer};
use proto::compat::versions::RELEASE_SOURCES;
use proto::discovery::DiscoveryApi;
use proto::id::{BlobDigest, ProjectName, ServiceName};
use proto::limits::REPLICAS_MAX;
use proto::release_source::ReleaseSource;
use proto::route::{Middleware, Route};
use proto::spec::{
    BackupPolicy, BlobKind, CanarySpec, Concurrency, Connectivity, Constraint, ContainerSpec, CopyPolicy, Cron,
    Dependency, DependencyCondition, FailureAction, FileMount, JobSchedule, JobSpec, Mount, MountSource,
    NetworkAttachment, OnLost, PortMode, PortSpec, ProjectSpec, Protocol, RestartPolicy, ScaleSpec, SealedValue,
    ServiceMode, ServiceSpec, StandbyPolicy, UpdateOrder, UpdateSpec, VolumeSpec,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::draw::{Draw, name};

/// Its containers exit as soon as they start.
pub(super) const BAD_IMAGE: &str = "app:bad";
/// A service's name says what kind it is.
const KINDS: [&str; 8] = ["web", "api", "db", "files", "cron", "probe", "queue", "edge"];
/// The longest duration that the API lets through.
const CENTURY_MS: u64 = 100 * 365 * 86_400_000;

/// A new project, or the present one with one service changed.
pub(super) fn put(draw: &Draw<'_>) -> Command {
    let project = draw.project();
    let present = draw.state.project(&project).filter(|_| !draw.is_odd());
    let mut spec = present.map_or_else(|| empty(&project), |present| (**present.spec()).clone());
    match draw.known(spec.services.keys()).cloned().filter(|_| draw.chance(650)) {
        Some(changed) => update(draw, spec.services.get_mut(&changed).expect("it was drawn from them")),
        None => (0..if present.is_some() { 1 } else { 3 }).for_each(|_| add(draw, &mut spec, draw.one(&KINDS))),
    }
    let expected_release = draw.maybe(200, || present.map_or(0, |present| present.release) + u64::from(draw.is_odd()));
    if draw.state.version() >= RELEASE_SOURCES && draw.chance(400) {
        let omitted = draw.one(&[Omitted::Kept, Omitted::Pruned, Omitted::Untouched]);
        spec.services.retain(|_, _| omitted != Omitted::Untouched || draw.chance(700));
        let source = draw.maybe(800, || {
            ReleaseSource { commit: draw.hex(), message: draw.text(), ..ReleaseSource::default() }.bounded()
        });
        return Command::PutRelease {
            spec: Box::new(spec),
            expected_release,
            omitted,
            source,
            preview: None,
            context: Box::default(),
        };
    }
    Command::PutProject { spec: Box::new(spec.for_version(draw.state.version())), expected_release, prune: draw.flip() }
}

/// A new project with a volume, and up to two more services.
pub(super) fn with_database(draw: &Draw<'_>, project: &ProjectName) -> ProjectSpec {
    let mut spec = empty(project);
    for kind in ["db", draw.one(&KINDS), draw.one(&KINDS)] {
        add(draw, &mut spec, kind);
    }
    spec
}

fn empty(project: &ProjectName) -> ProjectSpec {
    let (services, volumes, networks, directories, copies) = Default::default();
    ProjectSpec { name: project.clone(), services, volumes, networks, directories, copies }
}

fn update(draw: &Draw<'_>, service: &mut ServiceSpec) {
    Arc::make_mut(&mut service.container).image = image(draw);
    // The second fits on no node.
    service.reservations.memory_bytes = if draw.chance(880) { 1 << 20 } else { 1 << 50 };
}

fn image(draw: &Draw<'_>) -> String {
    if draw.chance(250) { BAD_IMAGE.to_owned() } else { format!("app:{}", draw.range(1, 9)) }
}

fn duration(draw: &Draw<'_>, usual_ms: u64) -> u64 {
    if draw.is_odd() { CENTURY_MS } else { draw.range(0, usual_ms) }
}

fn add(draw: &Draw<'_>, project: &mut ProjectSpec, kind: &str) {
    let mut container =
        ContainerSpec { image: image(draw), stop_grace_ms: duration(draw, 10_000), ..Default::default() };
    let mut spec = ServiceSpec { update: policy(draw), rollback: policy(draw), ..ServiceSpec::default() };
    (spec.connectivity, spec.overlap_updates) = (Some(Connectivity::default()), spec.update.parallelism == 1);
    // An older State refuses the whole project for one setting that it does not know.
    let is_new = draw.state.has_inventories() || draw.is_odd();
    match kind {
        "web" => {
            (spec.replicas, spec.routes) = (draw.range(1, 3) as u32, vec![route(draw, &project.name, kind)]);
            if is_new {
                let steps = draw.one(&[vec![10, 50], vec![0, 100], vec![50]]);
                spec.canary = Some(CanarySpec {
                    steps,
                    each_ms: draw.range(3_000, 60_000),
                    manual: draw.flip(),
                    reject_4xx: draw.flip(),
                });
                spec.update.order = None;
            }
        }
        "api" if is_new => {
            spec.routes = vec![route(draw, &project.name, kind)];
            let (min, shrink_after_ms) = (draw.range(0, 1) as u32, Some(10_000));
            spec.scale = Some(ScaleSpec { min, max: 4, requests: Some(5), shrink_after_ms, ..ScaleSpec::default() });
            spec.discovery = BTreeSet::from_iter(draw.maybe(500, || DiscoveryApi::Consul));
        }
        "db" => {
            container.mounts.push(mount(MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None }));
            let (docker_name, external) = (draw.maybe(200, || "common".to_owned()), draw.is_odd());
            project.volumes.insert("data".to_owned(), VolumeSpec { docker_name, external, ..VolumeSpec::default() });
            project.copies.extend(is_new.then(|| ("data".to_owned(), copies(draw))));
            spec.failover.on_lost = draw.maybe(200, || OnLost::Replace);
            spec.overlap_writers =
                draw.state.version() >= proto::compat::versions::OVERLAPPING_WRITERS && draw.chance(300);
        }
        "files" => container.mounts.push(mount(match draw.flip() {
            true => MountSource::Anonymous,
            false => MountSource::Bind { path: "/srv/files".to_owned(), create: true, propagation: None },
        })),
        "cron" if is_new => (spec.job, spec.restart) = (Some(job(draw)), RestartPolicy::No),
        "probe" => spec.mode = ServiceMode::Global,
        "queue" => spec.failover.on_lost = Some(OnLost::Fence),
        _ => spec.ports.push(port(draw)),
    }
    embellish(draw, project, &mut spec, &mut container);
    project.services.insert(name(kind), ServiceSpec { container: Arc::new(container), ..spec });
}

/// Settings that go with any kind of service.
fn embellish(draw: &Draw<'_>, project: &mut ProjectSpec, spec: &mut ServiceSpec, container: &mut ContainerSpec) {
    if let Some(other) = draw.known(project.services.keys()).filter(|_| draw.chance(250)) {
        let condition = draw.one(&[DependencyCondition::Started, DependencyCondition::Healthy]);
        spec.depends_on.insert(other.clone(), Dependency { condition, required: draw.flip(), restart: draw.flip() });
    }
    if draw.chance(150) {
        let (kind, name, target) = (BlobKind::Secret, "key".to_owned(), "/run/secrets/key".to_owned());
        match draw.flip() {
            true => {
                container.files.push(FileMount { kind, name, digest: draw.blob(), target, uid: 0, gid: 0, mode: 0o400 })
            }
            false => container.sealed.push(SealedValue { name, digest: draw.blob() }),
        }
    }
    if draw.chance(150) {
        let shared = NetworkAttachment { name: Some("shared".to_owned()), ..NetworkAttachment::default() };
        spec.connectivity.get_or_insert_default().networks.insert("shared".to_owned(), shared);
        spec.networks.insert("shared".to_owned());
        project.networks.insert("shared".to_owned());
    }
    if draw.chance(100) {
        let (attribute, value) = ("node.labels.zone".to_owned(), "a".to_owned());
        spec.placement.constraints.push(Constraint { attribute, equal: draw.flip(), value });
    }
    spec.reservations.cpu_millis = draw.one(&[0, 0, 100, 900]);
}

fn policy(draw: &Draw<'_>) -> UpdateSpec {
    use FailureAction::{Continue, Pause, Rollback};
    UpdateSpec {
        parallelism: draw.count(2),
        delay_ms: duration(draw, 1_000),
        order: draw.maybe(200, || UpdateOrder::StopFirst),
        monitor_ms: duration(draw, 3_000),
        on_failure: draw.one(&[Rollback, Rollback, Pause, Continue]),
        max_failures_per_mille: draw.one(&[0, 0, 0, 1_000]),
        deadline_ms: duration(draw, 60_000),
        rollback_on_errors: draw.state.version() >= proto::compat::versions::INCIDENTS && draw.chance(300),
    }
}

fn mount(source: MountSource) -> Mount {
    Mount { source, target: "/data".to_owned(), read_only: false, selinux: None }
}

fn route(draw: &Draw<'_>, project: &ProjectName, service: &str) -> Route {
    let host =
        if draw.is_odd() { "contested.example.com".to_owned() } else { format!("{service}.{project}.example.com") };
    let named = draw.maybe(200, || Middleware::Named("small".to_owned())).filter(|_| draw.state.has_inventories());
    let (name, rule) = (service.to_owned(), format!("Host(`{host}`)"));
    Route { name, rule, port: 80, middlewares: Vec::from_iter(named), ..Route::default() }
}

pub(super) fn port(draw: &Draw<'_>) -> PortSpec {
    let (published, mode) = (draw.range(8_080, 8_084) as u16, draw.one(&[PortMode::Host, PortMode::Ingress]));
    PortSpec { name: None, target: 80, published, among: None, host_ip: None, protocol: Protocol::Tcp, mode }
}

pub(super) fn cron(draw: &Draw<'_>) -> Cron {
    Cron { expression: draw.word(&["*/5 * * * *", "30 2 * * *"]), timezone: draw.word(&["", "Europe/Berlin"]) }
}

pub(super) fn concurrency(draw: &Draw<'_>) -> Concurrency {
    draw.one(&[Concurrency::Forbid, Concurrency::Queue, Concurrency::Allow])
}

fn job(draw: &Draw<'_>) -> JobSpec {
    JobSpec {
        schedules: vec![JobSchedule { cron: cron(draw), concurrency: concurrency(draw), skips_missed: draw.flip() }],
        forbids_manual: draw.is_odd(),
        timeout_ms: draw.maybe(500, || draw.number(20_000).max(1)),
        retries: draw.range(0, 2) as u32,
        every_node: draw.chance(200),
    }
}

fn copies(draw: &Draw<'_>) -> CopyPolicy {
    let backup = || BackupPolicy {
        schedule: cron(draw),
        target: "vault".to_owned(),
        test: draw.maybe(300, || proto::spec::RestoreTest { schedule: cron(draw), check: None }),
        exclude: Vec::from_iter(draw.maybe(200, || "cache".to_owned())),
        ..BackupPolicy::default()
    };
    CopyPolicy {
        standby: draw.maybe(600, || StandbyPolicy { every_ms: 5_000, max_age_ms: None, sync: None }),
        backup: draw.maybe(500, backup),
        max_pause_ms: None,
    }
}

pub(super) fn operate(draw: &Draw<'_>) -> Command {
    // A start changes only a service that is stopped, and the next apply ends that.
    if let Some(stopped) = draw.known(draw.state.services().filter(|one| one.is_stopped()))
        && draw.chance(600)
    {
        let (project, services) = (stopped.key.project.clone(), [stopped.key.service.clone()].into());
        return Command::ChangeLifecycle { project, services, action: LifecycleAction::Start, message: None };
    }
    let service = if draw.flip() { draw.service() } else { draw.service_that(|service| service.is_stopped()) };
    let project = service.project.clone();
    match draw.range(0, 10) {
        0 | 10 => {
            let expected_release = draw.maybe(100, || draw.number(5));
            let project = draw.volume().map_or(project, |volume| volume.key.project.clone());
            Command::DeleteProject { project, volumes: draw.chance(700), expected_release }
        }
        1 | 2 => Command::DeleteService { service },
        3 | 4 => {
            let replicas =
                if draw.is_odd() { draw.one(&[REPLICAS_MAX + 1, u32::MAX]) } else { draw.range(0, 4) as u32 };
            Command::ScaleService { service, replicas }
        }
        5..8 => {
            let action = draw.one(&[LifecycleAction::Stop, LifecycleAction::Start, LifecycleAction::Restart]);
            Command::ChangeLifecycle {
                project,
                services: draw.flip().then_some(service.service).into_iter().collect(),
                action,
                message: draw.chance(300).then(|| "Back soon. ".repeat(draw.one(&[0, 1, 1, 90, 91]))),
            }
        }
        _ => run(draw),
    }
}

pub(super) fn run(draw: &Draw<'_>) -> Command {
    let options = RunOptions {
        command: vec![draw.text()],
        environment: BTreeMap::from([("A".to_owned(), draw.text())]),
        attach: draw.flip(),
        keep_ms: draw.number(10_000),
        ..RunOptions::default()
    };
    let service = if draw.flip() { draw.service() } else { draw.service_that(|service| service.spec.job.is_some()) };
    let name: ServiceName = name(draw.one(&["once", "twice", "cron-run-1", "a.b", "web"]));
    Command::Run { service, name, options: Box::new(options) }
}

pub(super) fn steer(draw: &Draw<'_>) -> Command {
    let to = draw.maybe(500, || draw.number(6));
    let has_canary = draw.state.services().any(|service| service.open_canary().is_some());
    let (service, how) = match draw.range(if has_canary && draw.chance(700) { 5 } else { 0 }, 6) {
        0 => return Command::UndoProject { project: draw.known_project(), to },
        1 => (draw.service_that(|service| service.rollout.is_some()), Steer::Undo { to }),
        2 => (draw.service_that(|service| service.is_updating()), Steer::Pause),
        3 | 4 => {
            (draw.service_that(|s| s.rollout.as_ref().is_some_and(|r| !r.is_running() && !r.is_done())), Steer::Resume)
        }
        5 => (draw.service_that(|service| service.open_canary().is_some()), Steer::Promote { full: draw.flip() }),
        _ => (draw.service_that(|service| service.open_canary().is_some()), Steer::Abort),
    };
    Command::SteerRollout { service, how }
}

pub(super) fn blob(draw: &Draw<'_>) -> Command {
    let (kind, content) = match draw.state.key_in_use().filter(|_| draw.flip()) {
        Some(key) => (BlobKind::Secret, sealed(key)),
        None => (BlobKind::Config, Content::Plain { bytes: draw.text().into_bytes() }),
    };
    Command::PutBlob { digest: BlobDigest(draw.hex()), kind, content }
}

pub(super) fn sealed(key: &str) -> Content {
    Content::Sealed { key_id: key.to_owned(), nonce: vec![1; 24], bytes: vec![2; 40] }
}
