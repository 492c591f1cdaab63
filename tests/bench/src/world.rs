//! A large cluster for benches: State alone, without a log or a network.

use orchestrator::engine::command::{Command, Stamped};
use orchestrator::engine::model::Ranges;
use orchestrator::engine::{Outcome, STATE_VERSION, State, apply};
use proto::id::{ClusterId, NodeId};
use proto::node::NodeInfo;
use proto::revision::{Time, Wall};
use proto::spec::{ContainerSpec, ProjectSpec, Reservations, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tests::site::node_info;

const SERVICES_PER_PROJECT: u32 = 100;

pub(super) struct World {
    pub(super) state: State,
    pub(super) now: Time,
}

impl World {
    /// With so many nodes, and services wanting so many tasks.
    pub(super) fn new(nodes: u32, tasks: u32, replicas: u32) -> World {
        let mut world = World { state: State::empty(), now: Time(1_000) };
        let ranges = Ranges {
            containers: [10, 0, 0, 0].into(),
            containers_prefix: 8,
            services: [11, 0, 0, 0].into(),
            services_prefix: 16,
            node_prefix: 24,
        };
        world.obey(Command::Bootstrap { cluster: ClusterId(1), ranges });
        world.obey(Command::RaiseVersion { to: STATE_VERSION });
        for index in 0..nodes {
            world.obey(Command::RegisterNode { info: node(index) });
        }
        let services = tasks / replicas;
        for first in (0..services).step_by(SERVICES_PER_PROJECT as usize) {
            let end = services.min(first + SERVICES_PER_PROJECT);
            let spec = project(first / SERVICES_PER_PROJECT, end - first, replicas);
            world.obey(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false });
        }
        world
    }

    pub(super) fn obey(&mut self, command: Command) {
        let outcome =
            apply(&mut self.state, &Stamped { at: self.now, wall: Wall(1_000), request: None, by: None, command });
        match outcome {
            Outcome::Rejected(why) => panic!("{why}"),
            Outcome::Plan { rejected, .. } => assert!(rejected.is_empty(), "{:?}", rejected.first()),
            Outcome::Done { .. } | Outcome::Project { .. } | Outcome::Enrolled { .. } | Outcome::NodeRemoved { .. } => {
            }
        }
    }
}

fn node(index: u32) -> NodeInfo {
    NodeInfo {
        cpu_millis: 32_000,
        memory_bytes: 128 << 30,
        labels: BTreeMap::from([("zone".to_owned(), format!("z{}", index % 3))]),
        ..node_info(NodeId(u64::from(index) + 1), format!("node-{index}"))
    }
}

pub(super) fn project(index: u32, services: u32, replicas: u32) -> ProjectSpec {
    let service = |n: u32| {
        let container = ContainerSpec {
            image: format!("registry.example/team/service-{n}:1.{index}"),
            environment: BTreeMap::from([("PORT".to_owned(), "8080".to_owned())]),
            ..ContainerSpec::default()
        };
        ServiceSpec {
            container: Arc::new(container),
            replicas,
            reservations: Reservations { cpu_millis: 50, memory_bytes: 128 << 20 },
            ..ServiceSpec::default()
        }
    };
    ProjectSpec {
        name: format!("project-{index}").parse().expect("a name"),
        services: (0..services).map(|n| (format!("service-{n}").parse().expect("a name"), service(n))).collect(),
        volumes: BTreeMap::new(),
        networks: BTreeSet::new(),
        directories: Default::default(),
        copies: Default::default(),
    }
}
