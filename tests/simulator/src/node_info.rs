//! The description of a node that no test cares much about.

use std::collections::{BTreeMap, BTreeSet};

use proto::id::NodeId;
use proto::node::NodeInfo;

/// What a node says of itself with one processor and 8 GiB, and nothing else; what is otherwise is written over it.
pub fn node_info(id: NodeId, hostname: impl Into<String>) -> NodeInfo {
    NodeInfo {
        id,
        hostname: hostname.into(),
        agent_version: "0".to_owned(),
        engine_version: "0".to_owned(),
        os: "linux".to_owned(),
        arch: "x86_64".to_owned(),
        cpu_millis: 1_000,
        memory_bytes: 8 << 30,
        addresses: Vec::new(),
        labels: BTreeMap::new(),
        features: BTreeSet::new(),
        wireguard: None,
        other_addresses: Vec::new(),
        routes: Default::default(),
    }
}
