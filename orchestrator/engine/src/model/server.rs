//! A control-plane server as recorded in State.

use proto_model::id::ServerId;
use proto_model::revision::{Revision, Wall};
use serde::{Deserialize, Serialize};

use super::is_default;

/// The details that a server announces about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerInfo {
    pub id: ServerId,
    pub hostname: String,
    /// `HOST:PORT` where servers and agents reach it; empty: it has unix sockets only.
    pub peers: String,
    /// `HOST:PORT` where operators reach it.
    pub operators: String,
    /// The newest version of State that it understands.
    pub understands: u32,
    /// The version of its program.
    pub program: String,
    /// Ids of the sealing keys that it has on disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sealing_keys: Vec<String>,
}

impl ServerInfo {
    /// Whether the server has announced this sealing key.
    pub fn has_key(&self, id: &str) -> bool {
        self.sealing_keys.iter().any(|held| held == id)
    }
}

/// A server that is or will be a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Server {
    /// The latest announcement.
    pub info: ServerInfo,
    /// The time of the first announcement.
    pub since: Wall,
    /// The revision of the last change.
    pub modified: Revision,
}
