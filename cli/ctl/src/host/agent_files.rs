//! Reads what this host's agent has saved, without taking its lock.

use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use proto::node::{CONNECTED, SESSION_FILE};
use proto::peer::StoredIdentity;
use proto::replication::SyncDuty;
use serde::de::DeserializeOwned;

use super::layout::Layout;
use crate::exit::Failure;

pub const ASSIGNMENTS: &str = "assignments.json";

pub fn assignments(layout: &Layout) -> Option<AssignmentSet> {
    let (header, mut set): (_, AssignmentSet) = read_with_header(layout, ASSIGNMENTS)?;
    for (pointer, duty) in duties(&header).unwrap_or_default() {
        if let Some(task) = set.tasks.values_mut().find(|task| pointer == format!("/tasks/{}", task.task.0)) {
            task.sync = Some(duty);
        }
    }
    Some(set)
}

/// The agent keeps the fields that version 0.4.0 does not know in the first line, as JSON. ctl needs only this one.
fn duties(header: &str) -> Option<Vec<(String, SyncDuty)>> {
    let mut later: serde_json::Value =
        serde_json::from_str(header.get(header.find('{')?..=header.rfind('}')?)?).ok()?;
    serde_json::from_value(later.get_mut("/tasks/*/sync")?.take()).ok()
}

pub fn endpoints(layout: &Layout) -> Option<EndpointTable> {
    read(layout, "endpoints.json")
}

pub fn identity(layout: &Layout) -> Option<StoredIdentity> {
    StoredIdentity::read(&std::fs::read(layout.agent.join("identity.json")).ok()?).ok()
}

/// Whether a cluster has ever accepted this node. A join that failed leaves only an id and a key.
pub fn is_node(layout: &Layout) -> bool {
    identity(layout).is_some() || layout.agent.join(ASSIGNMENTS).exists()
}

/// Whether the agent has a session, or why not. `None` while it starts, and for agents before 0.3.0.
pub fn session(layout: &Layout) -> Option<Result<(), String>> {
    let text = std::fs::read_to_string(layout.agent.join(SESSION_FILE)).ok()?;
    Some(if text == CONNECTED { Ok(()) } else { Err(text) })
}

/// Why the cluster has refused this host as a clone, the last time that it answered.
pub fn refusal(layout: &Layout) -> Option<String> {
    proto::machine_file::MachineFile::read(&layout.agent)?.refusal
}

/// The refusal, if it is the answer that the running agent has got.
pub fn present_refusal(layout: &Layout) -> Option<String> {
    refusal(layout).filter(|why| session(layout).is_some_and(|session| session.err().as_ref() == Some(why)))
}

/// Before an agent starts, so that the session of its predecessor is not taken for its own.
pub fn forget_session(layout: &Layout) -> Result<(), Failure> {
    super::files::remove(&layout.agent.join(SESSION_FILE))
}

fn read<T: DeserializeOwned>(layout: &Layout, name: &str) -> Option<T> {
    read_with_header(layout, name).map(|(_, value)| value)
}

/// The JSON follows a line that ends with its checksum. `None` if the file is missing or damaged.
fn read_with_header<T: DeserializeOwned>(layout: &Layout, name: &str) -> Option<(String, T)> {
    let text = std::fs::read_to_string(layout.agent.join(name)).ok()?;
    let (header, json) = text.split_once('\n')?;
    let is_whole = header.ends_with(&proto::digest::sha256_hex(json.as_bytes()));
    Some((header.to_owned(), serde_json::from_str(json).ok().filter(|_| is_whole)?))
}
