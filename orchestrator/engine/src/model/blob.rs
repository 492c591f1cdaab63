//! Content of configs and secrets, addressed by digest. Secrets are sealed before they reach a command.

use proto_model::id::{BlobDigest, ProjectName};
use proto_model::revision::{Revision, Time};
use proto_model::spec::BlobKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How long an unreferenced blob is kept, because an apply uploads it before the spec that references it.
pub const BLOB_KEPT_MS: u64 = 3_600_000;
/// What encryption adds to a secret's bytes.
const TAG_BYTES: usize = 16;

/// One config's or secret's content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Blob {
    pub digest: BlobDigest,
    pub kind: BlobKind,
    pub content: Content,
    /// The time of the last upload. Unreferenced blobs are garbage-collected some time after it.
    pub put_at: Time,
    /// The revision of the last upload.
    pub modified: Revision,
    /// The projects whose restricted deployers have shown that they know the content. Since State version 11.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub uploaded_for: BTreeSet<ProjectName>,
}

/// A blob's bytes, in plaintext or encrypted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Content {
    /// A config's bytes.
    Plain {
        #[serde(with = "as_bytes")]
        bytes: Vec<u8>,
    },
    /// A secret's bytes, encrypted and authenticated.
    Sealed {
        /// The id of the sealing key that encrypted it.
        key_id: String,
        /// 24 random bytes.
        #[serde(with = "as_bytes")]
        nonce: Vec<u8>,
        /// XChaCha20-Poly1305 over the content, with the digest as associated data.
        #[serde(with = "as_bytes")]
        bytes: Vec<u8>,
    },
}

// === impl Content ===

impl Content {
    /// The size of the plaintext, in bytes.
    pub fn size(&self) -> usize {
        match self {
            Content::Plain { bytes } => bytes.len(),
            Content::Sealed { bytes, .. } => bytes.len().saturating_sub(TAG_BYTES),
        }
    }

    /// The id of the sealing key; `None` for plaintext.
    pub fn key_id(&self) -> Option<&str> {
        match self {
            Content::Plain { .. } => None,
            Content::Sealed { key_id, .. } => Some(key_id),
        }
    }
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Content::Plain { bytes } => write!(f, "Plain({} bytes)", bytes.len()),
            Content::Sealed { key_id, bytes, .. } => write!(f, "Sealed({} bytes, key {key_id})", bytes.len()),
        }
    }
}

/// Serializes as a byte string; serde's default list of numbers would be 50 % larger.
pub mod as_bytes {
    use serde::de::{Deserializer, SeqAccess, Visitor};
    use serde::ser::Serializer;
    use std::fmt;

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(bytes)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        struct Bytes;
        impl<'de> Visitor<'de> for Bytes {
            type Value = Vec<u8>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }
            fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
                Ok(bytes.to_vec())
            }
            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Vec<u8>, A::Error> {
                let mut bytes = Vec::new();
                while let Some(byte) = list.next_element()? {
                    bytes.push(byte);
                }
                Ok(bytes)
            }
        }
        deserializer.deserialize_bytes(Bytes)
    }
}
