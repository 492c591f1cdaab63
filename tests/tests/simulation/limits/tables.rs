//! Tables that refuse when they are full.

use orchestrator::engine::Command;
use orchestrator::engine::apply::{self, NAMED_MAX, TOKENS_MAX};
use orchestrator::engine::jobs::ONE_OFFS_MAX;
use orchestrator::engine::model::console::ConsoleChange;
use orchestrator::engine::model::copies::{BackupTarget, CopyChange};
use orchestrator::engine::model::export::ExportChange;
use orchestrator::engine::model::gateway::GatewayChange;
use orchestrator::engine::model::source::SourceChange;
use orchestrator::engine::model::{
    AlertChange, ArtifactChange, ConsoleUser, Grant, Grantee, ServerInfo, SettingsChange, StoredLogin,
};
use orchestrator::engine::networking::routes::ROUTES_MAX_BYTES;
use orchestrator::engine::projection::console::BODY_MAX_BYTES;
use orchestrator::engine::projection::gateway;
use orchestrator::engine::shipping::artifacts::LISTED_LAYERS_MAX;
use proto::artifact::{ArtifactOrigin, ImageManifest, Manifest};
use proto::export::{EXPORTS_MAX, Export, Signal};
use proto::id::{BlobDigest, NodeId, ServerId};
use proto::identity::OperatorRole;
use proto::limits::{
    ALERT_CHANNELS_MAX, ARTIFACTS_PER_PROJECT_MAX, DATA_NAME_OVERHEAD_BYTES, DATA_NAMES_MAX_BYTES, NODE_LABELS_MAX,
    PROJECT_SETTINGS_MAX, SILENCES_MAX, VOLUME_GRANTS_MAX,
};
use proto::revision::Wall;
use proto::route::{Middleware, ROUTES_PER_SERVICE_MAX, Route};
use proto::source::SOURCES_MAX;
use proto::spec::{Mount, MountSource, ProjectSpec, ServiceSpec, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tests::sim::commands::{channel, source_settings};

use super::{Cluster, key, name, project, put, put_web, route, service, token};

fn alerts(change: AlertChange) -> Command {
    Command::ChangeAlerts { change }
}

#[test]
fn alert_channels() {
    let mut cluster = Cluster::new();
    let url = cluster.blob();
    cluster.fill_twice(
        ALERT_CHANNELS_MAX,
        "channels are allowed",
        &|n| {
            alerts(AlertChange::PutChannel {
                name: format!("c{n}"),
                channel: Box::new(channel(url.clone(), None)),
                replace: false,
            })
        },
        &|n| alerts(AlertChange::RemoveChannel { name: format!("c{n}") }),
    );
}

#[test]
fn silences() {
    let silence = |n: usize, for_ms| alerts(AlertChange::Silence { subject: format!("s{n}"), for_ms });
    Cluster::new().fill_twice(SILENCES_MAX, "silences are allowed", &|n| silence(n, 60_000), &|n| silence(n, 0));
}

/// Of all events.
pub(super) fn export(receiver: BlobDigest) -> Export {
    let (signals, excluded) = ([Signal::Events].into(), BTreeSet::new());
    Export {
        receiver,
        signals,
        project: None,
        excluded,
        sample_ppm: 0,
        multiline: false,
        since: Wall(0),
        widened: Wall(0),
    }
}

#[test]
fn exports() {
    let mut cluster = Cluster::new();
    let settings = export(cluster.blob());
    let change = |n: usize, change| Command::ChangeExport { name: format!("e{n}"), change: Box::new(change) };
    cluster.fill_twice(
        EXPORTS_MAX,
        "exports are allowed",
        &|n| change(n, ExportChange::Put { settings: settings.clone(), origin: String::new(), replace: false }),
        &|n| change(n, ExportChange::Remove),
    );
}

#[test]
fn sources() {
    let mut cluster = Cluster::new();
    let settings = source_settings(&cluster.blob());
    let change = |n: usize, change| Command::ChangeSource { project: name(format!("p{n}")), change: Box::new(change) };
    cluster.fill_twice(
        SOURCES_MAX,
        "sources are allowed",
        &|n| change(n, SourceChange::Put { settings: settings.clone(), replace: false }),
        &|n| change(n, SourceChange::Remove),
    );
}

#[test]
fn a_target_with_the_last_day_of_the_month_needs_state_12() {
    let repository = Cluster::new().blob();
    for (expression, version) in [("0 4 1 jul *", 11), ("0 4 L * *", 12)] {
        let (location, projects, timezone, state_keep, state_backups, created_at) = Default::default();
        let state_schedule = Some(proto::spec::Cron { expression: expression.to_owned(), timezone });
        let repository = repository.clone();
        let target =
            BackupTarget { location, repository, projects, state_schedule, state_keep, state_backups, created_at };
        let change = CopyChange::PutTarget { name: "far".to_owned(), target: Box::new(target), replace: false };
        assert_eq!(change.version(), version);
    }
}

#[test]
fn backup_targets() {
    let mut cluster = Cluster::new();
    let (location, projects, state_schedule, state_keep, state_backups, created_at) = Default::default();
    let target = BackupTarget {
        location,
        repository: cluster.blob(),
        projects,
        state_schedule,
        state_keep,
        state_backups,
        created_at,
    };
    let change = |change| Command::ChangeCopies { change: Box::new(change) };
    cluster.fill_twice(
        apply::TARGETS_MAX,
        "backup targets",
        &|n| change(CopyChange::PutTarget { name: format!("t{n}"), target: Box::new(target.clone()), replace: false }),
        &|n| change(CopyChange::RemoveTarget { name: format!("t{n}") }),
    );
}

#[test]
fn named_middlewares() {
    // Each command checks all of them, so they come in batches.
    const BATCH: usize = NAMED_MAX / 10;
    let names = |batch: usize| (0..BATCH).map(move |n| format!("m{batch}-{n}"));
    let define = |batch| names(batch).map(|name| (name, vec![Middleware::BodyLimit(1_000)])).collect();
    Cluster::new().fill_twice(
        NAMED_MAX / BATCH,
        "named middlewares",
        &|n| Command::ChangeGateway {
            change: GatewayChange::PutMiddlewares { middlewares: define(n), replace: false },
        },
        &|n| Command::ChangeGateway { change: GatewayChange::RemoveMiddlewares(names(n).collect()) },
    );
}

fn settings(change: SettingsChange) -> Command {
    Command::ChangeSettings { project: Some(name("shop")), change }
}

#[test]
fn stored_secrets_and_logins() {
    let mut cluster = Cluster::new();
    let digest = cluster.blob();
    cluster.fill_twice(
        PROJECT_SETTINGS_MAX,
        "are allowed",
        &|n| settings(SettingsChange::PutSecret { name: format!("s{n}"), digest: digest.clone(), replace: false }),
        &|n| settings(SettingsChange::RemoveSecret { name: format!("s{n}") }),
    );
    let login = StoredLogin { username: String::new(), password: digest };
    cluster.fill_twice(
        PROJECT_SETTINGS_MAX,
        "are allowed",
        &|n| settings(SettingsChange::PutLogin { registry: format!("r{n}"), login: login.clone() }),
        &|n| settings(SettingsChange::RemoveLogin { registry: format!("r{n}") }),
    );
}

#[test]
fn pulled_images_make_room_for_the_next() {
    let mut cluster = Cluster::new();
    for images in [0..PROJECT_SETTINGS_MAX + 1, PROJECT_SETTINGS_MAX + 1..PROJECT_SETTINGS_MAX + 50] {
        for n in images.clone() {
            cluster.accept(settings(SettingsChange::Pulled { image: format!("app:{n}"), digest: "d".to_owned() }));
        }
        cluster.restart();
        let pulled = &cluster.state.settings_of(Some(&name("shop"))).unwrap().pulled;
        assert_eq!(pulled.len(), PROJECT_SETTINGS_MAX);
        assert!(pulled.contains_key(&format!("app:{}", images.end - 1)));
    }
}

#[test]
fn node_labels() {
    let label = |set, remove| Command::LabelNode { node: NodeId(1), set, remove, expected: None };
    Cluster::with_nodes(1).fill_twice(
        NODE_LABELS_MAX,
        "are allowed",
        &|n| label([(format!("l{n}"), String::new())].into(), BTreeSet::new()),
        &|n| label(BTreeMap::new(), [format!("l{n}")].into()),
    );
}

#[test]
fn one_off_containers() {
    let mut cluster = Cluster::new();
    cluster.accept(put_web(service(0)));
    cluster.fill_twice(
        ONE_OFFS_MAX,
        "one-off containers",
        &|n| Command::Run { service: key("web"), name: name(format!("run{n}")), options: Box::default() },
        &|n| Command::DeleteService { service: key(format!("run{n}")) },
    );
}

fn fill_artifacts_twice(limit: usize, words: &str, manifest: fn(String) -> Manifest) {
    let mut cluster = Cluster::with_nodes(1);
    let change = |change| Command::ChangeArtifact { project: name("shop"), change };
    let add = |n: usize| {
        change(ArtifactChange::AddHolder {
            manifest: manifest(format!("sha256:{n:064x}")),
            node: NodeId(1),
            sizes: Vec::new(),
        })
    };
    for _ in 0..2 {
        for n in 0..limit {
            cluster.accept(add(n));
        }
        cluster.restart();
        cluster.refuse(add(limit), words);
        for (key, artifact) in cluster.state.clone().artifacts() {
            cluster.accept(change(ArtifactChange::Forget { id: key.id.clone(), modified: artifact.modified }));
        }
        cluster.restart();
        assert_eq!(cluster.state.artifacts().count(), 0);
    }
}

#[test]
fn artifacts() {
    fill_artifacts_twice(ARTIFACTS_PER_PROJECT_MAX, "images and uploads", |id| Manifest::of_directory("./html", &id));
}

#[test]
fn layers_of_images() {
    fill_artifacts_twice(4, "layers in total", |id| {
        let (layers, platform) = (vec![id.clone(); LISTED_LAYERS_MAX / 4], "linux/amd64".to_owned());
        let image = ImageManifest { platform, config: id.clone(), layers, engine_id: id, created_ms: 0 };
        Manifest::of_images("app", ArtifactOrigin::Built, vec![image])
    });
}

/// A project whose one service mounts volumes with these names in Docker.
fn mounting(project_name: &str, docker_names: impl Iterator<Item = String>) -> ProjectSpec {
    let volumes = docker_names
        .enumerate()
        .map(|(n, name)| (format!("v{n}"), VolumeSpec { docker_name: Some(name), ..VolumeSpec::default() }));
    let (volumes, mut db): (BTreeMap<_, _>, _) = (volumes.collect(), service(0));
    let mounts = volumes.keys().map(|key| {
        let source = MountSource::Volume { name: key.clone(), nocopy: false, subpath: None };
        Mount { source, target: format!("/{key}"), read_only: false, selinux: None }
    });
    Arc::make_mut(&mut db.container).mounts = mounts.collect();
    ProjectSpec { volumes, ..project(project_name, [("db", db)]) }
}

#[test]
fn grants_of_a_volume() {
    let mut cluster = Cluster::new();
    cluster.accept(put(mounting("shop", ["data".to_owned()].into_iter())));
    let grant = |n: usize, granted| Command::GrantVolume {
        project: name("shop"),
        name: "data".to_owned(),
        grantee: Grantee::Writer(format!("w{n}")),
        granted,
    };
    cluster.fill_twice(VOLUME_GRANTS_MAX, "which is the maximum", &|n| grant(n, true), &|n| grant(n, false));
}

fn delete(project: usize) -> Command {
    Command::DeleteProject { project: name(format!("p{project}")), volumes: true, expected_release: None }
}

#[test]
fn names_of_volumes() {
    const COST: usize = 256;
    const DIGITS: usize = COST - DATA_NAME_OVERHEAD_BYTES - "p0-".len();
    let put_names = |n: usize, count: usize| {
        let names = (0..count).map(|volume| format!("p{n}-{volume:0>DIGITS$}"));
        put(mounting(&format!("p{n}"), names))
    };
    let (mut cluster, all) = (Cluster::new(), DATA_NAMES_MAX_BYTES / COST);
    cluster.refuse(put_names(0, all / 3 + 1), "the project mounts");
    cluster.fill_twice(4, "the cluster's services would mount", &|n| put_names(n, all / 4), &delete);
}

#[test]
fn routes() {
    let mut cluster = Cluster::new();
    let with_routes = |routes| ServiceSpec { routes, ..service(0) };
    cluster.refuse(put_web(with_routes((0..=ROUTES_PER_SERVICE_MAX).map(route).collect())), "at most");
    // Numbers of one length give routes of one weight.
    let of_project = |n: usize| {
        Vec::<Route>::from_iter((0..ROUTES_PER_SERVICE_MAX).map(|at| route(100_000 + n * ROUTES_PER_SERVICE_MAX + at)))
    };
    let weight: usize = of_project(0).iter().map(proto::gateway::weight).sum();
    let add = |n| put(project(&format!("p{n}"), [("web", with_routes(of_project(n)))]));
    cluster.fill_twice(ROUTES_MAX_BYTES / weight, "would be larger than", &add, &delete);
}

fn with_console() -> Cluster {
    let mut cluster = Cluster::with_nodes(1);
    let (hostname, peers, program, sealing_keys) = Default::default();
    let operators = "192.0.2.1:7000".to_owned();
    let info = ServerInfo { id: ServerId(1), hostname, peers, operators, understands: 0, program, sealing_keys };
    cluster.accept(Command::PutServer { info });
    cluster.accept(ConsoleChange::Publish { host: "console.example.com".to_owned(), provider: None }.into());
    cluster
}

#[test]
fn links_and_sessions_of_the_console() {
    let user =
        ConsoleUser { name: "ada".to_owned(), role: OperatorRole::Viewer, project: None, more_roles: Vec::new() };
    with_console().fill_twice(
        TOKENS_MAX,
        "sign-in links and sessions",
        &|n| ConsoleChange::CreateLink(token(n, Grant::ConsoleLink(user.clone()), 60_000)).into(),
        &|n| ConsoleChange::SignOut { session: n as u64 }.into(),
    );
}

/// The gateway enforces it, and has tests of its own for that.
#[test]
fn the_route_of_the_console_limits_bodies() {
    let table = gateway::table(&with_console().state);
    assert!(table.routes[0].route.middlewares.contains(&Middleware::BodyLimit(BODY_MAX_BYTES)));
    assert!(BODY_MAX_BYTES >= u64::try_from(proto::source::WEBHOOK_MAX_BYTES).expect("it fits"), "webhooks must pass");
}
