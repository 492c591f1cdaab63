//! Reads what this host's agent has saved, without taking its lock.

use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use serde::de::DeserializeOwned;

use super::layout::Layout;

pub const ASSIGNMENTS: &str = "assignments.json";

pub fn assignments(layout: &Layout) -> Option<AssignmentSet> {
    read(layout, ASSIGNMENTS)
}

pub fn endpoints(layout: &Layout) -> Option<EndpointTable> {
    read(layout, "endpoints.json")
}

/// The JSON follows a line that ends with its checksum. `None` if the file is missing or damaged.
fn read<T: DeserializeOwned>(layout: &Layout, name: &str) -> Option<T> {
    let text = std::fs::read_to_string(layout.agent.join(name)).ok()?;
    let (header, json) = text.split_once('\n')?;
    serde_json::from_str(json).ok().filter(|_| header.ends_with(&proto::digest::sha256_hex(json.as_bytes())))
}
