//! Which project a volume belongs to, and which others may use its copies. Host paths have no owner.

use proto_model::id::ProjectName;

use super::State;
use crate::model::Volume;

impl State {
    /// The owner according to the cluster's own records. The record of an external volume only says where it is.
    pub fn recorded_owner(&self, name: &str) -> Option<&ProjectName> {
        let first = || self.records_of(name).filter(|volume| !volume.external).min_by_key(|volume| volume.uid.created);
        self.grants(name).and_then(|grants| grants.owner.as_ref()).or_else(|| Some(&first()?.key.project))
    }

    /// The project that created a volume, according to its labels on any node.
    pub fn labelled_owner(&self, name: &str) -> Option<ProjectName> {
        self.found_on(name).find_map(|(_, found)| found.project.parse().ok())
    }

    /// Whether an admin has let this project use the volume, or has let others use this project's.
    pub fn takes_part_in_sharing(&self, project: &ProjectName, name: &str) -> bool {
        self.grants(name).is_some_and(|g| g.projects.contains(project) || g.owner.as_ref() == Some(project))
    }

    /// Whether a copy is another project's, and is not shared with this one. Before `INVENTORIES`, two projects could
    /// have volumes of one name on different nodes.
    pub fn is_closed_to(&self, project: &ProjectName, volume: &Volume) -> bool {
        let is_open = volume.key.project == *project || volume.external || volume.is_path();
        !is_open && !self.takes_part_in_sharing(project, &volume.docker_name)
    }
}
