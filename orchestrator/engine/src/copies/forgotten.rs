//! Finds the standby copies that servers which went back have forgotten. Such a copy may have the only newer data.
//!
//! If it shows that its volumes were reverted, it becomes their standby copy again (`reverted`). Otherwise it is set
//! aside as `.previous-` volumes, since a later copy may have raised the marks. It is never deleted or overwritten.

use proto_model::id::{NodeId, ProjectName};
use proto_model::revision::Revision;
use std::collections::BTreeMap;

use super::group::Group;
use crate::lineage;
use crate::model::Volume;
use crate::model::copies::Mirror;
use crate::state::State;

/// A standby copy that was made in a lost history, and that State does not record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forgotten {
    pub mirror: Mirror,
    /// The names in Docker of the volumes that it holds.
    pub volumes: Vec<String>,
}

/// `contents` has the node's generations by `MIRROR/VOLUME`, and must be older than `state`.
pub fn among(state: &State, node: NodeId, contents: &BTreeMap<String, u64>) -> Vec<Forgotten> {
    let mut found = BTreeMap::new();
    for (path, generation) in contents {
        let Some((name, volume)) = path.split_once('/') else { continue };
        let mirror = Mirror { node, name: name.to_owned(), generation: Revision(*generation) };
        if lineage::is_lost(state, state.revision(), mirror.generation) && !is_recorded(state, &mirror) {
            found.entry(name).or_insert(Forgotten { mirror, volumes: Vec::new() }).volumes.push(volume.to_owned());
        }
    }
    found.into_values().collect()
}

pub fn is_recorded(state: &State, mirror: &Mirror) -> bool {
    state.volumes().filter_map(|volume| volume.standby.mirror()).any(|known| known.is_at(mirror))
}

/// Whether the group has had no standby copy since the servers went back. Its next one raises its marks.
pub fn may_concern(state: &State, group: &Group) -> bool {
    let resumed = state.recovery().filter(|recovery| recovery.has_witnesses()).and_then(|recovery| recovery.resumed);
    resumed.is_some_and(|at| group.volumes().iter().any(|v| v.standby.mirror().is_none_or(|copy| copy.generation < at)))
}

impl Forgotten {
    /// The volumes whose standby copy it can become: none that shares its present copy with them may be left out.
    pub fn group(&self, state: &State) -> Option<Group> {
        let records = self.volumes.iter().flat_map(|name| state.records_of(name)).filter(|volume| volume.is_live());
        let group = Group::of(records.map(|volume| &**volume)).filter(|group| group.node() != self.mirror.node)?;
        let shares = |other: &Volume| {
            other.standby.mirror().is_some_and(|copy| group.volumes().iter().any(|v| v.standby.mirror() == Some(copy)))
        };
        let is_whole = state.volumes_in(group.project()).all(|v| group.contains(&v.docker_name) || !shares(v));
        is_whole.then_some(group)
    }

    /// `None` if State knows none of its volumes.
    pub fn project(&self, state: &State) -> Option<ProjectName> {
        self.volumes.iter().flat_map(|name| state.records_of(name)).next().map(|volume| volume.key.project.clone())
    }
}
