//! The replicated state of sealing key rotation. Holds only key ids and ciphertext, never a key in plaintext.

use proto_model::id::BlobDigest;
use serde::{Deserialize, Serialize};

use super::{Content, is_default};

/// How many retired key ids are kept, so that a delayed command encrypted with one can still be rejected.
pub const RETIRED_KEPT: usize = 64;

/// The rotation state of the sealing key, which encrypts secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sealing {
    /// How many rotations were begun: the number of the newest.
    pub rotations: u64,
    /// The encrypted key for secrets' digests. `None` before the first rotation, when the sealing key itself is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest_key: Option<Content>,
    /// The rotation in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<KeyRotation>,
    /// Ids of keys that are no longer used and never will be again, oldest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retired: Vec<String>,
}

/// A sealing key rotation in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyRotation {
    /// The id of the old key.
    pub from: String,
    /// The id of the new key; empty if the leader must generate another.
    pub to: String,
    pub phase: RotationPhase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RotationPhase {
    /// Servers are fetching and storing the new key. Nothing is encrypted with it yet.
    Spreading,
    /// All servers have the new key. New secrets use it, and existing ones are being re-encrypted.
    Resealing,
}

/// An encrypted item in State, other than the digest key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SealedPart {
    /// The authority's private key.
    Authority,
    Blob(BlobDigest),
}

// === impl Sealing ===

impl Sealing {
    /// Whether this key has been permanently taken out of use.
    pub fn is_retired(&self, key: &str) -> bool {
        self.retired.iter().any(|retired| retired == key)
    }
}
