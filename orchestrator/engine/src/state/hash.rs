//! The hash by which servers compare their States.
//!
//! It leaves out events, the audit, remembered outcomes and causes of failures: their wording depends on the release
//! that applied the entry, and a snapshot keeps it across upgrades.

use proto::digest::short_hash;
use serde::Serialize;

use super::State;

impl State {
    /// Raise it whenever `hash` changes, or the encoding of anything that it covers.
    pub const HASH_SCHEME: u32 = 1;

    pub fn hash(&self) -> String {
        let services = self.services().map(|s| {
            (&s.key, &s.spec, &s.spec_hash, s.generation, &s.gates, s.address, s.lifecycle, s.removing, s.modified)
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
            short_hash(&(&self.authority, &self.sealing)),
            of_all(self.projects().map(|p| (&p.name, p.release, p.deletion, p.modified))),
            of_all(services),
            of_all(tasks),
            of_all(self.nodes()),
            of_all(self.volumes()),
            of_all(self.blobs().map(|blob| (&blob.digest, blob.content.key_id()))),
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
