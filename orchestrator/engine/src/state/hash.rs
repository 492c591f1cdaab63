//! The hash by which servers compare their States.
//!
//! It leaves out events, the audit, remembered outcomes and causes of failures: their wording depends on the release
//! that applied the entry, and a snapshot keeps it across upgrades.

use proto::digest::{sha256_hex, short_hash};
use serde::Serialize;

use super::State;
use crate::model::Content;

impl State {
    /// Raise it whenever `hash` changes, or the encoding of anything that it covers.
    pub const HASH_SCHEME: u32 = 2;

    pub fn hash(&self) -> String {
        let services = self.services().map(|s| {
            (
                &s.key,
                &s.spec,
                &s.volumes,
                &s.spec_hash,
                s.generation,
                &s.gates,
                s.address,
                s.lifecycle,
                s.removing,
                s.modified,
            )
        });
        let tasks = self.tasks().map(|t| {
            (
                t.id,
                &t.service,
                t.slot,
                t.node,
                t.desired,
                &t.spec_hash,
                &t.addresses,
                &t.status,
                t.fenced_off,
                t.modified,
            )
        });
        let blobs = self.blobs().map(|blob| {
            let (Content::Plain { bytes } | Content::Sealed { bytes, .. }) = &blob.content;
            (&blob.digest, blob.content.key_id(), sha256_hex(bytes))
        });
        short_hash(&[
            short_hash(&(
                self.version,
                self.cluster,
                self.epoch,
                self.revision,
                self.next_task,
                self.ranges,
                self.settings,
            )),
            short_hash(&(&self.authority, &self.sealing, &self.gateway, &self.removed_nodes, &self.removed_servers)),
            of_all(self.projects().map(|p| (&p.name, p.release, p.deletion, p.modified))),
            of_all(services),
            of_all(tasks),
            of_all(self.nodes()),
            of_all(self.volumes()),
            of_all(self.resting.iter()),
            of_all(blobs),
            of_all(self.tokens()),
            of_all(self.identities()),
            of_all(self.servers()),
        ])
    }
}

/// One by one, so that no whole table is ever encoded in memory.
fn of_all(items: impl Iterator<Item: Serialize>) -> String {
    items.fold(String::new(), |before, item| short_hash(&(before, item)))
}
