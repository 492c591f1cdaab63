//! Commands about inventories, grants and choices of data, known since version 11, under the names of their fixtures.

use std::sync::Arc;

use orchestrator_engine::Command;
use orchestrator_engine::command::VolumeAction;
use orchestrator_engine::model::{Grantee, VolumeKey};
use proto::id::{NodeId, ProjectName};
use proto::inventory::{ComposeContainer, ForeignUser, Found, Inventory};
use proto::revision::Wall;
use proto::spec::{ContainerSpec, ProjectSpec, RestartPolicy, ServiceSpec};

/// Each changes a State of version 11 that has the node 1.
pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let (node, project): (NodeId, ProjectName) = (NodeId(1), "acme".parse().expect("a name"));
    let volume = VolumeKey { project: project.clone(), name: "@acme_data".to_owned(), node };
    let grant =
        |grantee| Command::GrantVolume { project: project.clone(), name: "acme_data".into(), grantee, granted: true };
    let service = ServiceSpec {
        container: Arc::new(ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() }),
        restart: RestartPolicy::UnlessStopped {},
        shared_storage: ["/mnt/nfs".to_owned()].into(),
        ..ServiceSpec::default()
    };
    let spec = ProjectSpec {
        name: "blog".parse().expect("a name"),
        services: [("web".parse().expect("a name"), service)].into(),
        volumes: Default::default(),
        networks: Default::default(),
        directories: Default::default(),
        copies: Default::default(),
    };
    vec![
        ("report-inventory-11", Command::ReportInventory { node, inventory: Box::new(inventory()) }),
        (
            "report-shutdown-11",
            Command::ReportConditions {
                node,
                conditions: proto::node::NodeConditions { shutting_down: true, ..Default::default() },
            },
        ),
        ("use-volume-11", Command::ChangeVolume { volume, action: VolumeAction::Use }),
        ("share-volume-11", grant(Grantee::Project(spec.name.clone()))),
        ("allow-writer-11", grant(Grantee::Writer("saver".to_owned()))),
        ("put-project-11", Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false }),
    ]
}

fn inventory() -> Inventory {
    let found = Found {
        compose_project: "acme".to_owned(),
        labelled: true,
        created_at: Some(Wall(1_000)),
        users: vec![ForeignUser { name: "acme-db-1".to_owned(), running: true, writes: true }],
        ..Found::default()
    };
    let container = ComposeContainer {
        name: "acme-db-1".to_owned(),
        project: "acme".to_owned(),
        service: "db".to_owned(),
        number: 1,
        running: true,
        retired: false,
        mounts: [("/data".to_owned(), "acme_data".to_owned())].into(),
    };
    Inventory {
        asked: ["/srv/db".to_owned()].into(),
        found: [("acme_data".to_owned(), found)].into(),
        unlisted: 7,
        compose: vec![container],
    }
}
