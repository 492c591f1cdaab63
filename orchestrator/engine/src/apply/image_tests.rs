//! A release keeps the image that it began with, whoever applies it again; only another one replaces what runs.

use proto_model::assignment::Desired;
use proto_model::id::{NodeId, ServiceKey, Slot, TaskId};
use proto_model::revision::Revision;
use proto_model::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use proto_model::task_state::{Phase, TaskStatus};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::world::World;
use crate::model::Service;
use crate::outcome::{Outcome, ServiceChange};
use crate::plan::{Change, Planned};
use crate::shipping::images::{unsettled, unused};
use crate::state::IMAGES;
use crate::{Command, Plan, Reason};

fn key() -> ServiceKey {
    ServiceKey { project: "shop".parse().expect("a name"), service: "web".parse().expect("a name") }
}

impl World {
    /// A service of image `web:1` and what it becomes; `id`: what the name means, if somebody said.
    fn put(&mut self, id: &str, variable: &str) -> ServiceChange {
        let container = ContainerSpec {
            image: "web:1".to_owned(),
            image_id: id.to_owned(),
            environment: BTreeMap::from([("A".to_owned(), variable.to_owned())]),
            ..ContainerSpec::default()
        };
        let service = ServiceSpec { container: Arc::new(container), replicas: 1, ..ServiceSpec::default() };
        let spec = ProjectSpec {
            name: key().project,
            services: BTreeMap::from([(key().service, service)]),
            volumes: BTreeMap::new(),
            networks: BTreeSet::new(),
            directories: Default::default(),
            copies: Default::default(),
        };
        match self.say(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false }) {
            Outcome::Project { services, .. } => services[0].1,
            other => panic!("{other:?}"),
        }
    }

    fn service(&self) -> &Service {
        self.0.service(&key()).expect("was applied")
    }

    fn image_id(&self) -> &str {
        &self.service().spec.container.image_id
    }

    /// A task that runs.
    fn run(&mut self, task: u64) {
        let change = Change::CreateTask { service: key(), slot: Slot(1), node: NodeId(1) };
        let planned = Planned { change, requires: Vec::new(), reason: Reason::SlotEmpty };
        self.say(Command::ApplyPlan { plan: Plan { base: Revision(1), changes: vec![planned], unplaced: Vec::new() } });
        let status = TaskStatus { incarnation: 1, phase: Phase::Running, sequence: 1, ..TaskStatus::default() };
        self.done(Command::ReportStatuses { node: NodeId(1), reports: vec![(TaskId(task), status)] });
        assert_eq!(self.0.task(TaskId(task)).expect("it was made").desired, Desired::Run);
    }
}

fn world(version: u32) -> World {
    let mut world = World::of_version(version, None);
    world.register(1, "alpha", &[]);
    world
}

#[test]
fn a_name_keeps_its_image_when_something_else_changes() {
    let mut world = world(IMAGES);
    assert_eq!(world.put("sha256:a", "1"), ServiceChange::Created);
    assert_eq!(world.put("", "1"), ServiceChange::Unchanged, "whoever cannot say changes nothing");
    assert_eq!(world.put("", "2"), ServiceChange::Replaced);
    assert_eq!(world.image_id(), "sha256:a");
    assert_eq!(world.put("sha256:b", "2"), ServiceChange::Replaced, "built anew");
    assert_eq!(world.image_id(), "sha256:b");
}

#[test]
fn what_runs_settles_the_image_and_nothing_is_replaced() {
    let mut world = world(IMAGES);
    world.put("", "1");
    assert!(unsettled(&world.0).is_empty(), "nothing runs yet");
    world.run(1);
    assert_eq!(unsettled(&world.0), [(key(), TaskId(1), NodeId(1))]);
    let (generation, hash) = (world.service().generation, world.service().spec_hash.clone());
    let settle = |id: &str| Command::SettleImage { task: TaskId(1), id: id.to_owned(), digest: String::new() };
    assert!(world.done(settle("sha256:a")));
    assert!(!world.done(settle("sha256:b")), "settled is settled");
    assert_eq!((world.image_id(), world.service().generation), ("sha256:a", generation));
    let task = world.0.task(TaskId(1)).expect("it runs on");
    assert_eq!((task.container.image_id.as_str(), &task.spec_hash), ("sha256:a", &hash));
    assert!(unsettled(&world.0).is_empty());
    for id in ["", "sha256:a"] {
        assert_eq!(world.put(id, "1"), ServiceChange::Unchanged, "{id}");
    }
    assert_eq!(world.put("sha256:b", "1"), ServiceChange::Replaced);
    let images = ["a", "b", "c"].map(|id| (format!("sha256:{id}"), Vec::new())).to_vec();
    assert_eq!(unused(&world.0, images), ["sha256:c"], "an earlier release can be gone back to");
    assert_eq!(world.replayed(), world.0);
}

#[test]
fn an_earlier_state_knows_nothing_of_it() {
    let mut world = world(IMAGES - 1);
    world.put("sha256:a", "1");
    assert_eq!(world.put("", "1"), ServiceChange::Replaced, "as it was then");
    assert!(unused(&world.0, vec![("sha256:c".to_owned(), Vec::new())]).is_empty());
}
