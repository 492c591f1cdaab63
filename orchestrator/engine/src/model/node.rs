//! A host with an agent, as State knows it.

use proto_model::assignment::{NodeNetwork, Verdict};
use proto_model::machine::Machine;
use proto_model::node::{NodeConditions, NodeInfo};
use proto_model::revision::{Revision, Time, Uid, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use super::is_default;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    pub uid: Uid,
    /// The details reported by the node's agent.
    pub info: Arc<NodeInfo>,
    /// The index of the node's subnet within the container range.
    pub subnet_index: u32,
    pub network: NodeNetwork,
    /// Whether the leader last marked the node up or down.
    pub reachability: Reachability,
    /// Node-level status reported by the agent.
    pub conditions: NodeConditions,
    /// Whether to keep or stop each orphaned container, by Docker id.
    pub verdicts: BTreeMap<String, Verdict>,
    /// The last host number given to a task, so that addresses rotate.
    pub last_host: u32,
    pub registered_at: Wall,
    /// Last revision that changed its fingerprint, its labels or its reachability.
    pub modified: Revision,
    /// Labels set by operators. They override the agent's own labels in `info`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    /// The revision that last changed `labels`; 0 if none has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labelled: Revision,
    /// An operator wants it empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub draining: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub brake: Brake,
    /// When it last came back after being lost.
    #[serde(default, skip_serializing_if = "is_default")]
    pub returned: Option<Time>,
    /// When to look whether tasks of other nodes should move here.
    #[serde(default, skip_serializing_if = "is_default")]
    pub refill_at: Option<Time>,
    /// When the leases of its fenced tasks were last renewed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub leases_renewed: Time,
    /// Since when its Docker Engine cannot be used. Since State version 11.
    #[serde(default, skip_serializing_if = "is_default")]
    pub engine_down_since: Option<Time>,
    /// Since when its data plane has failed. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dataplane_failed_since: Option<Time>,
    /// When it was last marked down, also after it has returned. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_lost: Option<Time>,
    /// When a drain withdrew its address from the cluster's DNS zone. Since State version 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub withdrawn_at: Option<Wall>,
    /// The machine that acts as the node. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub machine: Option<Machine>,
    /// Other machines that have asked to, the most recent last. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claimants: Vec<Claimant>,
    /// A mark that its agent has synced, so a lower one shows a revert; 0 if none is known. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mark: u64,
}

/// A machine that has a node's data directory, and is not the node's machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Claimant {
    /// `None` for an agent of version 0.4.0, which is known only by its address.
    pub machine: Option<Machine>,
    pub address: Option<IpAddr>,
    /// It and the node's machine were alive at the same time. Otherwise it may be that machine with new hardware.
    pub is_clone: bool,
    pub since: Time,
    /// When it last asked, to within `CLAIM_NOTED_EVERY_MS`.
    pub seen: Wall,
}

/// What the leader has decided about a machine that asks to act as a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClaimVerdict {
    Admit,
    /// The node's machine may still come back.
    Wait,
    Refuse,
}

/// Whether the replacement of a lost node's tasks is held back, because most nodes fell silent with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum Brake {
    #[default]
    Off,
    On,
    /// An operator has confirmed the loss: `lost_after` is not waited for either.
    Overridden,
}

/// Lease extension after an agent's connection closes, long enough for the agent to restart.
pub const CLOSED_GRACE_MS: u64 = 30_000;

/// Whether a node's lease is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    Up,
    /// The node's lease expired.
    Down {
        since: Time,
        /// `since` as wall time, for display.
        since_wall: Wall,
    },
}

impl Node {
    pub fn is_up(&self) -> bool {
        self.reachability == Reachability::Up
    }

    /// Whether its host is shutting down, or has done so and is not back yet.
    pub fn is_shutting_down(&self) -> bool {
        self.conditions.shutting_down
    }

    pub fn down_since(&self) -> Option<Time> {
        match self.reachability {
            Reachability::Up => None,
            Reachability::Down { since, .. } => Some(since),
        }
    }

    /// The value of a label: an operator's, else its agent's own.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).or_else(|| self.info.labels.get(key)).map(String::as_str)
    }

    /// All labels, with operators' labels overriding the agent's.
    pub fn labels(&self) -> BTreeMap<&str, &str> {
        proto_model::label::of_node(self.info.labels.iter(), &self.labels)
    }
}
