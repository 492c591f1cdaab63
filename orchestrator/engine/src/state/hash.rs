//! The hash by which servers compare their States.
//!
//! It leaves out events, the audit, remembered outcomes and causes of failures: their wording depends on the release
//! that applied the entry, and a snapshot keeps it across upgrades.

use proto_model::digest::sha256_u64;
use serde::Serialize;

use super::State;

impl State {
    /// Raise it whenever `hash` changes, or the encoding of anything that it covers.
    pub const HASH_SCHEME: u32 = 10;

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
        let jobs = self.jobs.iter().map(|(key, job)| {
            (key, job.cursor, &job.fired, Vec::from_iter(job.runs.iter().map(|run| (&run.name, run.state))))
        });
        of(&[
            of(&(self.version, self.cluster, self.epoch, self.revision, self.next_task, self.ranges, self.settings)),
            of(&(&self.authority, &self.sealing, &self.gateway, &self.removed_nodes, &self.removed_servers)),
            of_all(self.projects().map(|p| (&p.name, p.release, p.deletion, p.modified))),
            of_all(services),
            of_all(tasks),
            of_all(self.nodes()),
            of_all(self.volumes()),
            of_all(self.inventories.iter()),
            of_all(self.volume_grants.iter()),
            of_all(self.artifacts.iter()),
            of_all(self.project_settings.iter()),
            of(&self.alerts),
            of_all(jobs),
            of_all(self.backup_targets.iter()),
            // In one item, so that a cluster without sources and previews has the hash that earlier releases compute.
            of_all(self.exports().map(|(name, export)| (name, &export.settings)))
                + &of_all(self.stored_sources())
                + &of_all(self.preview_policies())
                + &of_all(self.previews())
                + &of_all(Some(&self.clocks).filter(|clocks| **clocks != Default::default()).into_iter())
                + &of_all(Some(&*self.network_settings).filter(|set| **set != Default::default()).into_iter())
                + &of_all(self.deleted_by.iter())
                + &of_all(self.deleted_volumes())
                + &of_all(self.image_checks.by_lookup.iter())
                + &of_all(self.projects().flat_map(|project| &project.images))
                + &of_all(self.projects().flat_map(|project| &project.update_backups)),
            of_all(self.address_cooldowns.iter()),
            of_all(self.blobs()),
            of_all(self.tokens()),
            of_all(self.identities()),
            of_all(self.servers()),
        ])
    }
}

/// In the encoding of snapshots and the log, which takes all that they can hold. JSON has only strings as keys.
pub(crate) fn hash_encoded(value: &impl Serialize) -> u64 {
    let mut bytes = Vec::new();
    let mut serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
    value.serialize(&mut serializer).expect("snapshots and the log are encoded the same way");
    sha256_u64(&bytes)
}

fn of(value: &impl Serialize) -> String {
    format!("{:016x}", hash_encoded(value))
}

/// One by one, so that no whole table is ever encoded in memory.
fn of_all(items: impl Iterator<Item: Serialize>) -> String {
    items.fold(String::new(), |before, item| of(&(before, item)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::gateway::ImagePort;
    use proto_model::id::ServiceKey;

    #[test]
    fn a_table_whose_keys_are_no_strings_is_covered() {
        let mut state = State::empty();
        let key = ServiceKey { project: "p".parse().unwrap(), service: "web".parse().unwrap() };
        let port = ImagePort { spec_hash: String::new(), port: 80 };
        std::sync::Arc::make_mut(&mut state.gateway).image_ports.insert(key, port);
        assert_ne!(state.hash(), State::empty().hash());
    }
}
