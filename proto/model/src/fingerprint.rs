//! Short hashes and ids of what a node's tasks and routes were made from. A node only keeps them, and reports them
//! after a restore, so that the servers can tell which parts of their backup are out of date.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use crate::digest::hash_u64;
use crate::id::ProjectName;
use crate::revision::{Revision, Uid};
use crate::spec::{CopyPolicy, ServiceSpec, is_default};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Fingerprints {
    /// `of_settings` for the task's service; 0 if it is unknown.
    pub settings: u64,
    /// `of_entry` for each stored variable of its project.
    #[serde(skip_serializing_if = "is_default")]
    pub variables: Vec<u64>,
    /// Its project's; the default if it is unknown.
    #[serde(skip_serializing_if = "is_default")]
    pub project: Uid,
    /// The parent and the id, if the project is a preview.
    #[serde(skip_serializing_if = "is_default")]
    pub preview: Option<(ProjectName, Revision)>,
}

pub fn of_name(name: &str) -> u32 {
    hash_u64(&name) as u32
}

/// The upper half stands for the name, and the lower half for its last change. The value itself must stay out, or a node
/// could guess a weak one.
pub fn of_entry(name: &str, change: &impl Serialize) -> u64 {
    without_value(of_name(name)) | u64::from(hash_u64(&(name, change)) as u32)
}

/// An entry whose value is in doubt, and so matches none.
pub fn without_value(name: u32) -> u64 {
    u64::from(name) << 32
}

/// The first `max` entries, by `of_name`.
pub fn by_name(entries: &[u64], max: usize) -> BTreeMap<u32, u64> {
    entries.iter().take(max).map(|entry| ((entry >> 32) as u32, *entry)).collect()
}

/// Of all that nodes are not told about a service, with the `copies` of its volumes. The pattern has no rest, so that
/// each new field needs a decision.
pub fn of_settings(spec: &ServiceSpec, copies: &BTreeMap<&String, &CopyPolicy>) -> u64 {
    let ServiceSpec {
        container: _,
        replicas: _,
        restart: _,
        health: _,
        ports: _,
        expose: _,
        networks: _,
        aliases: _,
        links: _,
        discovery: _,
        depends_on,
        reservations,
        mode,
        update,
        rollback,
        placement,
        labels,
        drain_ms,
        drain_fixed,
        overlap_updates,
        overlap_writers,
        failover,
        shared_storage,
        connectivity,
        routes,
        job,
        scale,
        canary,
        affinity,
        auto_update,
    } = spec;
    let thresholds = BTreeMap::from_iter(routes.iter().filter_map(|route| Some((&route.name, route.error_percent?))));
    let of_place = (reservations, mode, placement, affinity, shared_storage, failover, connectivity);
    let of_updates = (update, rollback, drain_ms, drain_fixed, overlap_updates, canary);
    let hash = hash_u64(&(of_place, of_updates, depends_on, labels, job, scale, thresholds, copies));
    // Without these keys, the hash stays the one that nodes have from earlier versions.
    let hash = if *overlap_writers { hash_u64(&(hash, overlap_writers)) } else { hash };
    auto_update.as_ref().map_or(hash, |auto_update| hash_u64(&(hash, auto_update)))
}
