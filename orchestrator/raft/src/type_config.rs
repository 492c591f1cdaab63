//! The types openraft is instantiated with: one log entry is one `Batch` of encoded commands.
//!
//! Never decodes a command. Used throughout `raft`.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use orchestrator_engine::model::Asker;
use orchestrator_engine::model::blob::as_bytes;
use orchestrator_engine::{Command, Outcome};
use proto::id::RequestId;
use proto::revision::{Revision, Time, Wall};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::snapshot_file::SnapshotFile;

openraft::declare_raft_types!(
    /// Wherry's type parameters for openraft.
    pub TypeConfig:
        D = Batch,
        R = Vec<Applied>,
        NodeId = u64,
        Node = openraft::BasicNode,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotFile,
        AsyncRuntime = openraft::TokioRuntime,
);

pub(super) type Raft = openraft::Raft<TypeConfig>;
pub(super) type Entry = openraft::Entry<TypeConfig>;
pub(super) type LogId = openraft::LogId<u64>;
pub(super) type Vote = openraft::Vote<u64>;
pub(super) type StorageError = openraft::StorageError<u64>;
pub(super) type StorageIoError = openraft::StorageIOError<u64>;
pub(super) type StoredMembership = openraft::StoredMembership<u64, openraft::BasicNode>;
pub(super) type SnapshotMeta = openraft::SnapshotMeta<u64, openraft::BasicNode>;
pub(super) type Snapshot = openraft::Snapshot<TypeConfig>;

/// What one log entry carries: commands that one leader accepted at one moment, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Batch {
    /// The newest State version any of the commands needs.
    pub version: u32,
    /// Cluster time at which the leader closed the batch.
    pub at: Time,
    /// The leader's wall clock at that moment.
    pub wall: Wall,
    /// The commands, each the encoding of a `Proposed`.
    pub commands: Vec<Encoded>,
}

impl Batch {
    /// A batch that changes nothing: once it is applied, everything before it is.
    pub(super) fn barrier() -> Batch {
        Batch { version: 0, at: Time(0), wall: Wall(0), commands: Vec::new() }
    }
}

/// One command in a batch. The timestamps are stored once, in the `Batch`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Proposed {
    pub(super) request: Option<RequestId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) by: Option<Asker>,
    pub(super) command: Command,
}

/// A `Proposed` without the content of its command, which is skipped instead of decoded.
#[derive(Debug, Deserialize)]
pub(super) struct Outline {
    pub(super) request: Option<RequestId>,
    #[serde(default)]
    pub(super) by: Option<Asker>,
    /// Its only key is the name of the variant.
    pub(super) command: BTreeMap<String, IgnoredAny>,
}

/// The result of applying one command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Applied {
    /// State's revision right after this command.
    pub revision: Revision,
    pub outcome: Outcome,
}

/// Reference-counted bytes, serialized as a byte string instead of a list of numbers.
#[derive(Clone, PartialEq, Eq)]
pub struct Encoded(pub Bytes);

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Encoded({} bytes)", self.0.len())
    }
}

impl Serialize for Encoded {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Encoded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        as_bytes::deserialize(deserializer).map(|bytes| Encoded(bytes.into()))
    }
}
