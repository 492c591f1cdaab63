//! Whose snapshots are whose. A restored cluster has the id of the original, which may still be running, so the *origin*
//! of a snapshot is a cluster's id and its epoch. Within a cluster, a project's name can be used again, and its id cannot.

use proto_model::compat::versions::OWN_SNAPSHOTS;
use proto_model::digest::short_hash;
use proto_model::revision::{Epoch, Wall};
use std::collections::BTreeSet;

use super::group::Group;
use crate::model::Project;
use crate::state::State;

/// That of a cluster which was never restored, and of all snapshots of version 0.3.0.
pub const FIRST_EPOCH: Epoch = Epoch(1);
/// The snapshots of epochs that are further back count as another cluster's.
pub const EPOCHS_KEPT: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provenance {
    Own,
    /// Of a cluster that this one was restored from.
    Inherited,
    Foreign,
}

/// The epochs through which this State has come, oldest first.
pub fn ancestors(state: &State) -> Vec<Epoch> {
    let known = state
        .recovery()
        .into_iter()
        .flat_map(|recovery| recovery.earlier.iter().copied().chain([FIRST_EPOCH, recovery.base.0]));
    // Servers that went back to a snapshot keep their epoch.
    Vec::from_iter(BTreeSet::from_iter(known.filter(|epoch| *epoch != state.epoch())))
}

/// The ancestors whose snapshots `keep` may delete.
pub fn adopted(state: &State) -> Vec<Epoch> {
    let has_adopted = state.recovery().is_some_and(|recovery| recovery.has_adopted_snapshots);
    if has_adopted { ancestors(state) } else { Vec::new() }
}

pub fn provenance(state: &State, cluster: &str, epoch: Epoch) -> Provenance {
    match state.cluster().is_some_and(|own| own.to_string() == cluster) {
        true if epoch == state.epoch() => Provenance::Own,
        true if ancestors(state).contains(&epoch) => Provenance::Inherited,
        _ => Provenance::Foreign,
    }
}

/// Whether a snapshot that has this project's name, and is not foreign, is of this very project. Version 0.4.0 and
/// earlier wrote no `project_id`, so their snapshots go by their time.
pub fn is_of_project(project: &Project, project_id: &str, taken_at: Wall) -> bool {
    // Version 0.3.0 did not record when a project was created.
    let created_at = project.numbered(1).map_or(project.created_at, |first| first.at);
    if project_id.is_empty() { taken_at >= created_at } else { project_id == project.uid.to_string() }
}

/// Whether the group's snapshots must not seed previews. A restored State does not know what was replaced after it.
pub fn is_unconfirmed(state: &State, group: &Group) -> bool {
    let is_restored = state.recovery().is_some() && state.version() >= OWN_SNAPSHOTS;
    group.volumes().iter().any(|volume| volume.is_unconfirmed || is_restored && volume.confirmed_in != state.epoch())
}

/// What tells the group's series from the others of its project. A volume can outlive its project, and the `keep` of
/// the next one must not delete the snapshots from before.
pub fn series_lineage(state: &State, group: &Group) -> String {
    let has_taken_over = |project: &Project| group.volumes().iter().any(|volume| volume.uid < project.uid);
    match state.project(group.project()) {
        Some(project) if has_taken_over(project) => short_hash(&(group.lineage(), project.uid)),
        _ => group.lineage(),
    }
}

/// What operators call an origin.
pub fn name(cluster: &str, epoch: Epoch) -> String {
    if epoch == FIRST_EPOCH { cluster.to_owned() } else { format!("{cluster}.{}", epoch.0) }
}

/// restic's host name for the snapshots that `keep` compares. `of` is a project, or `cluster` for the cluster's state.
pub fn series(state: &State, of: &str, lineage: Option<&str>, epoch: Epoch) -> String {
    let cluster = name(&state.cluster().map(|id| id.short()).unwrap_or_default(), epoch);
    format!("{of}-{cluster}{}", lineage.map(|lineage| format!("-{lineage:.8}")).unwrap_or_default())
}
