//! How the hosts differ from each other.

use proto::id::NodeId;
use proto::needs::{Ability, Permission};
use proto::node::{FEATURE_COPIES, FEATURE_FENCE, FEATURE_LOAD, FEATURE_PREPARE, FEATURE_VOLUMES, NodeInfo};
use proto::spec::{Constraint, ServiceSpec};

use super::project::{CPU_MILLIS, MEMORY_BYTES, ZONE};
use crate::node_info::node_info;

/// A large host holds this many reservations, which no project uses up. A small one holds one.
pub const LARGE: u64 = 100;

#[derive(Debug, Clone, Copy)]
pub struct Machine {
    pub number: u64,
    pub is_small: bool,
    /// It is an ARM machine, and allows no privileged container.
    pub is_limited: bool,
}

impl Machine {
    pub fn id(self) -> NodeId {
        NodeId(self.number)
    }

    pub fn name(self) -> String {
        format!("host{}", self.number)
    }

    pub fn zone(self) -> String {
        format!("z{}", self.number % 2)
    }

    pub fn info(self) -> NodeInfo {
        let mut features = vec![FEATURE_PREPARE, FEATURE_VOLUMES, FEATURE_FENCE, FEATURE_COPIES, FEATURE_LOAD];
        features.extend([Ability::ContainerKeys, Ability::LaterContainerKeys].map(Ability::feature));
        features.extend([Permission::HostPaths, Permission::HostNetwork].map(Permission::feature));
        features.extend((!self.is_limited).then(|| Permission::Privileged.feature()));
        let size = if self.is_small { 1 } else { LARGE };
        NodeInfo {
            arch: if self.is_limited { "aarch64" } else { "x86_64" }.to_owned(),
            cpu_millis: size * CPU_MILLIS,
            memory_bytes: size * MEMORY_BYTES,
            labels: [("zone".to_owned(), self.zone())].into(),
            features: features.into_iter().map(str::to_owned).collect(),
            ..node_info(self.id(), self.name())
        }
    }

    /// Whether the service's constraints and platform select it.
    pub fn is_selected_by(self, service: &ServiceSpec) -> bool {
        let holds =
            |c: &Constraint| c.equal == (c.value == if c.attribute == ZONE { self.zone() } else { self.name() });
        service.placement.constraints.iter().all(holds) && !(self.is_limited && service.container.platform.is_some())
    }
}
