//! What the worker knows about this node's containers, for the parts of the agent that do not talk to Docker.

use std::collections::BTreeMap;

use agent_dataplane::dns::zone::OwnView;
use proto::id::TaskId;
use proto::node::NodeConditions;

use crate::runtime::EngineInfo;

/// The state that the worker publishes to the rest of the agent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct View {
    /// This node's own endpoints, and its tasks that are stopped for good.
    pub own: OwnView,
    /// Container and `PROJECT/SERVICE.SLOT` of each task, for logs.
    pub containers: BTreeMap<TaskId, (String, String)>,
    /// Node conditions, except those of port forwarding and DNS.
    pub conditions: NodeConditions,
    /// `None` until Docker has responded.
    pub engine: Option<EngineInfo>,
    /// Interface name of the node's bridge, once it is made.
    pub bridge: Option<String>,
    /// Process ids of the tasks' running containers; `None` while Docker cannot be asked.
    pub pids: Option<BTreeMap<TaskId, i64>>,
}
