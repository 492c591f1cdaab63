//! What State knows of its last restore: how old it was then, and what the nodes have reported since.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use proto_model::assignment::{Assignment, NodeNetwork};
use proto_model::digest::hash_u64;
use proto_model::endpoint::ServiceEndpoints;
use proto_model::id::{NodeId, ServerId, ServiceKey, TaskId};
use proto_model::node::NodeInfo;
use proto_model::revision::{Epoch, Revision};
use proto_model::route::Route;
use proto_model::spec::{PortSpec, ServiceSpec};
use proto_model::task_state::TaskStatus;
use serde::{Deserialize, Serialize};

use super::VolumeKey;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    /// The version of the State that was restored.
    pub base: (Epoch, Revision),
    /// The first adoption. Until then the cluster is paused.
    pub resumed: Option<Revision>,
    /// Lower ids may belong to tasks that this State never knew.
    pub first_task: TaskId,
    /// The nodes that must report, with their names.
    pub expected: BTreeMap<NodeId, String>,
    /// The version of the State that `expected` comes from.
    pub expected_at: (Epoch, Revision),
    pub reported: BTreeSet<NodeId>,
    /// Reported nodes that know more than State, with the versions of their assignments.
    pub ahead: BTreeMap<NodeId, (Epoch, Revision)>,
    /// Their volumes, with the names in Docker.
    pub volumes: OrdMap<VolumeKey, String>,
    /// Tasks that wait for adoption.
    pub found: OrdMap<(NodeId, TaskId), Arc<FoundTask>>,
    /// The epochs between the first one and that of `base` through which this State has come, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Epoch>,
    /// An admin has said that the cluster which was restored is gone, so its snapshots are this cluster's to delete.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub has_adopted_snapshots: bool,
    /// The cluster that was restored still runs, so nothing happens here on a schedule.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_rehearsal: bool,
    /// From the newest endpoint table that is newer than `base`, until the first adoption. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Arc<FoundGateway>>,
    /// What adoptions could not bring back. Since State version 13.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub losses: OrdMap<ServiceKey, Loss>,
    /// Empty after a restore. If the servers went back by other means: the nodes that have proved it, each with the
    /// highest skipped revision that it has seen, or 0 if it has only containers to show. Since State version 13.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub witnesses: BTreeMap<NodeId, Revision>,
}

/// What a service lacks until its Compose file is applied again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Loss {
    /// Settings that nodes do not report were changed after the backup, or may have been.
    pub has_old_settings: bool,
    /// `Loss::mark` for the routes that have copies of steps in place of a named middleware. It outlasts an apply, since
    /// a rollback brings those routes back.
    pub detached: BTreeSet<u64>,
}

impl Loss {
    pub fn mark(route: &Route) -> u64 {
        hash_u64(&(&route.name, &route.middlewares))
    }

    pub fn detached_routes<'a>(&'a self, spec: &'a ServiceSpec) -> impl Iterator<Item = &'a Route> {
        spec.routes.iter().filter(|route| self.detached.contains(&Loss::mark(route)))
    }
}

/// What a node's gateway serves, where its tasks do not tell.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundGateway {
    /// The version of the State that it comes from.
    pub at: (Epoch, Revision),
    /// The routes of the services for which the restored State would serve others.
    pub routes: Vec<(ServiceKey, Vec<Route>)>,
    /// As in `GatewayTable`. Empty if the agent is too old to keep them.
    pub middleware_fingerprints: Vec<u64>,
}

/// What a node knows of one task and its service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundTask {
    pub assignment: Assignment,
    pub status: TaskStatus,
    /// The service's ports that every node publishes.
    pub ingress: Vec<PortSpec>,
    /// The service's routes that the gateway has.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
    /// The service's names and networks, without endpoints.
    pub discovery: Option<ServiceEndpoints>,
}

/// What a node knows of itself and the others.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundNode {
    pub info: NodeInfo,
    pub network: NodeNetwork,
    /// Each with its name in Docker.
    pub volumes: Vec<(VolumeKey, String)>,
    pub assigned_at: (Epoch, Revision),
    pub peers: BTreeMap<NodeId, String>,
    pub peers_at: (Epoch, Revision),
    /// Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Arc<FoundGateway>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RecoveryStep {
    /// Begins an epoch with one server. Applied offline, before the new log exists. With `new_key`, drops all that was
    /// sealed or certified.
    Restore {
        server: ServerId,
        new_key: bool,
    },
    /// Follows `Restore`, offline too. Drops the alert channels, exports and sources, which lead to the original's
    /// receivers and repositories.
    Rehearse,
    /// One command for each task, since all of a node may not fit into a log entry.
    ReportTask {
        node: NodeId,
        task: Arc<FoundTask>,
    },
    /// Completes a node's report.
    ReportNode(Box<FoundNode>),
    Adopt {
        force: bool,
    },
    /// The first command of a leader: skips ids. With `is_cold`, its State comes from a disk and not from a running
    /// leader, so it also begins to wait for the nodes. Since State version 13, like the steps below.
    BeginLeadership {
        id: u64,
        is_cold: bool,
    },
    /// Each node has been heard, or has had its time.
    EndWait,
    /// Follows the loss of a node, which is all that a leader notices of a snapshot that includes its memory.
    SkipIds,
    /// A node has seen this revision. If State has not, the node is a witness. Otherwise it has nothing to report.
    ReportRevision {
        node: NodeId,
        revision: Revision,
    },
}

impl Recovery {
    pub fn is_paused(&self) -> bool {
        self.resumed.is_none()
    }

    /// Whether an adoption now is the first, and has reports to go by.
    pub fn is_first_adoption(&self) -> bool {
        self.is_paused() && !self.reported.is_empty()
    }

    /// Whether the node must get no assignments, because they could undo what it runs.
    pub fn holds(&self, node: NodeId) -> bool {
        self.is_paused() || self.ahead.contains_key(&node) || self.awaits_witness(node)
    }

    /// Whether nodes have proved that the servers went back, and no restore began this recovery.
    pub fn has_witnesses(&self) -> bool {
        !self.witnesses.is_empty()
    }

    /// Whether the node has seen a later state, and has yet to report what it runs.
    pub fn awaits_witness(&self, node: NodeId) -> bool {
        self.witnesses.contains_key(&node) && !self.reported.contains(&node)
    }

    /// What was changed after this revision is newer than anything that a node with a lost State knows.
    pub fn settled_after(&self) -> Option<Revision> {
        if self.has_witnesses() && self.is_paused() { Some(self.base.1) } else { self.resumed }
    }

    pub fn found_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<FoundTask>> {
        self.found.range((node, TaskId(0))..=(node, TaskId(u64::MAX))).map(|(_, task)| task)
    }
}
