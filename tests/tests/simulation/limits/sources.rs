//! The sources of a release's services, which multiply as services are applied one by one, and what such an apply keeps.

use orchestrator::engine::command::Omitted;
use orchestrator::engine::model::project::SOURCES_MAX;
use orchestrator::engine::{Command, Outcome, Rejection, Steer};
use proto::limits::RELEASES_KEPT;
use proto::release_source::ReleaseSource;
use proto::spec::{
    Connectivity, CopyPolicy, Dependency, DependencyCondition, JobSpec, Mount, MountSource, NetworkAttachment,
    ProjectSpec, RestartPolicy, ServiceMode, ServiceSpec, StandbyPolicy, VolumeSpec,
};
use std::sync::Arc;

use super::{Cluster, key, name, project, put, service, with_image};

fn shop(images: &[(&str, &str)]) -> ProjectSpec {
    project("shop", images.iter().map(|(name, image)| (*name, with_image(image, service(1)))))
}

fn apply_only(spec: ProjectSpec, message: &str) -> Command {
    let source = Some(ReleaseSource { message: message.to_owned(), ..ReleaseSource::default() });
    Command::PutRelease {
        spec: Box::new(spec),
        expected_release: None,
        omitted: Omitted::Untouched,
        source,
        preview: None,
        context: Box::default(),
    }
}

/// The present release, and the source of each service.
fn sources(cluster: &Cluster) -> String {
    let shop = cluster.state.project(&name("shop")).expect("it was applied");
    let each = shop.spec().services.keys().map(|name| shop.source_of(name).map_or("?", |source| &source.message));
    format!("{}: {}", shop.release_in_words(shop.release), Vec::from_iter(each).join(" "))
}

#[test]
fn a_source_stays_with_its_service_beyond_the_history() {
    let mut cluster = Cluster::new();
    let mut step = |command, expected: &str| {
        cluster.accept(command);
        assert_eq!(sources(&cluster), expected);
    };
    let first = || shop(&[("db", "db:1"), ("web", "web:1")]);
    step(apply_only(first(), "a"), "release 1 (a): a a");
    step(apply_only(first(), "b"), "release 1 (a): b b");
    step(put(first()), "release 1 (a): b b");
    step(apply_only(shop(&[("db", "db:1"), ("web", "web:2")]), "c"), "release 2 (c): c c");
    step(Command::SteerRollout { service: key("web"), how: Steer::Undo { to: Some(1) } }, "release 3 (b): c b");
    step(put(shop(&[("db", "db:2"), ("web", "web:1")])), "release 4: ? ?");
    step(Command::UndoProject { project: name("shop"), to: Some(2) }, "release 5 (c): c c");
    step(Command::ScaleService { service: key("web"), replicas: 2 }, "release 6 (c): c c");
    for number in 7..8 + RELEASES_KEPT {
        step(apply_only(shop(&[("web", &format!("web:{number}"))]), "d"), &format!("release {number} (d): c d"));
    }
}

#[test]
fn the_sources_of_one_release() {
    let mut cluster = Cluster::new();
    for number in 0..=SOURCES_MAX {
        cluster.accept(apply_only(shop(&[(&format!("s{number:02}"), "app:1")]), &number.to_string()));
    }
    cluster.restart();
    let said = sources(&cluster);
    assert!(said.matches('?').count() == 1 && said.ends_with(&format!(" {SOURCES_MAX}")), "{said}");
    let refused = Cluster::of_version(11).ask(None, apply_only(shop(&[("web", "web:1")]), "a"));
    assert!(matches!(refused, Outcome::Rejected(Rejection::TooNew { .. })), "{refused:?}");
}

#[test]
fn the_other_services_keep_their_volumes_and_copies() {
    let with_volume = |mut spec: ProjectSpec, docker_name: &str| {
        for service in spec.services.values_mut() {
            let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
            Arc::make_mut(&mut service.container).mounts.push(Mount {
                source,
                target: "/data".to_owned(),
                read_only: false,
                selinux: None,
            });
        }
        spec.volumes.insert(
            "data".to_owned(),
            VolumeSpec { docker_name: Some(docker_name.to_owned()), ..VolumeSpec::default() },
        );
        spec
    };
    let (mut cluster, mut whole) = (Cluster::new(), with_volume(shop(&[("db", "db:1"), ("dump", "db:1")]), "old"));
    let standby = Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync: None });
    whole.copies.insert("data".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() });
    cluster.accept(put(whole.clone()));
    cluster.refuse(apply_only(with_volume(shop(&[("db", "db:2")]), "new"), "a"), "`dump` mounts it too");
    cluster.accept(apply_only(shop(&[("web", "web:1")]), "a"));
    whole.services.extend(shop(&[("web", "web:1")]).services);
    assert_eq!(**cluster.state.project(&name("shop")).unwrap().spec(), whole);

    let part = ProjectSpec { copies: std::mem::take(&mut whole.copies), ..with_volume(shop(&[("db", "db:1")]), "old") };
    let dump = whole.services.get_mut(&key("dump").service).unwrap();
    (dump.mode, dump.replicas) = (ServiceMode::Global, 0);
    cluster.accept(put(whole));
    cluster.refuse(apply_only(part, "a"), "`dump` uses this volume on several nodes");
}

#[test]
fn the_other_services_keep_their_networks() {
    let on = |network: &str, internal| {
        let settings = NetworkAttachment { name: Some(network.to_owned()), internal, ..NetworkAttachment::default() };
        let connectivity =
            Connectivity { networks: [("default".to_owned(), settings)].into(), ..Connectivity::default() };
        ServiceSpec { connectivity: Some(connectivity), ..service(1) }
    };
    let mut cluster = Cluster::new();
    cluster.accept(put(project("shop", [("db", on("old", false)), ("web", on("old", false))])));
    for db in [on("new", false), on("old", true)] {
        cluster.refuse(apply_only(project("shop", [("db", db)]), "a"), "`web` is on it too");
    }
    cluster.accept(apply_only(project("shop", [("db", with_image("db:2", on("old", false)))]), "a"));
    cluster.accept(apply_only(project("shop", [("db", on("new", false)), ("web", on("new", false))]), "a"));
}

#[test]
fn the_other_services_keep_what_they_wait_for() {
    let completed = Dependency { condition: DependencyCondition::Completed, required: true, restart: false };
    let web = ServiceSpec { depends_on: [(name("migrate"), completed)].into(), ..service(1) };
    let (mut cluster, once) = (Cluster::new(), ServiceSpec { restart: RestartPolicy::No, ..service(1) });
    cluster.accept(put(project("shop", [("migrate", once.clone()), ("web", web)])));
    let only = |migrate| apply_only(project("shop", [("migrate", migrate)]), "a");
    cluster.refuse(only(ServiceSpec { job: Some(JobSpec::default()), ..service(0) }), "cannot become a job");
    cluster.refuse(only(ServiceSpec { restart: RestartPolicy::Always, ..service(1) }), "always restart");
    cluster.accept(only(with_image("app:2", once)));
}
