//! Queries on State about sealing keys: which is in use, what it encrypts, and which servers have it.

use proto_model::id::ServerId;

use super::State;
use crate::model::{RotationPhase, SealedPart, Sealing};

// === impl State ===

impl State {
    pub fn sealing(&self) -> &Sealing {
        &self.sealing
    }

    /// The id of the key to encrypt with; `None` before anything is encrypted, when servers have only one key.
    pub fn key_in_use(&self) -> Option<&str> {
        match &self.sealing.rotation {
            Some(rotation) if rotation.phase == RotationPhase::Resealing => Some(&rotation.to),
            _ => self.authority.as_ref()?.key.key_id(),
        }
    }

    /// The items encrypted with `key`, except the digest key: the CA key first, then secrets by digest.
    pub fn sealed_with<'a>(&'a self, key: &'a str) -> impl Iterator<Item = SealedPart> + 'a {
        let authority = self.authority.iter().filter(move |authority| authority.key.key_id() == Some(key));
        let blobs = self.blobs.values().filter(move |blob| blob.content.key_id() == Some(key));
        authority.map(|_| SealedPart::Authority).chain(blobs.map(|blob| SealedPart::Blob(blob.digest.clone())))
    }

    /// The servers whose latest announcement lacks `key`.
    pub fn servers_without_key<'a>(&'a self, key: &'a str) -> impl Iterator<Item = ServerId> + 'a {
        self.servers.values().filter(move |server| !server.info.has_key(key)).map(|server| server.info.id)
    }

    /// The servers whose latest announcement includes `key`.
    pub fn servers_with_key<'a>(&'a self, key: &'a str) -> impl Iterator<Item = ServerId> + 'a {
        self.servers.values().filter(move |server| server.info.has_key(key)).map(|server| server.info.id)
    }

    /// The number of secrets, plus one for the CA key.
    pub fn sealed_count(&self) -> usize {
        let blobs = self.blobs.values().filter(|blob| blob.content.key_id().is_some()).count();
        blobs + usize::from(self.authority.is_some())
    }
}
