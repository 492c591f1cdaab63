//! Queries on State about artifacts and the settings of projects.

use proto_model::id::{NodeId, ProjectName};
use proto_model::needs::Grants;
use std::sync::Arc;

use super::State;
use crate::model::{Artifact, ArtifactKey, ProjectSettings, StoredLogin};

impl State {
    pub fn artifact(&self, key: &ArtifactKey) -> Option<&Arc<Artifact>> {
        self.artifacts.get(key)
    }

    pub fn artifacts(&self) -> impl Iterator<Item = (&ArtifactKey, &Arc<Artifact>)> {
        self.artifacts.iter()
    }

    pub fn artifacts_of<'a>(&'a self, project: &'a ProjectName) -> impl Iterator<Item = &'a Arc<Artifact>> {
        let from_first = self.artifacts.range(ArtifactKey::of(project, "")..);
        from_first.take_while(move |(key, _)| key.project == *project).map(|(_, artifact)| artifact)
    }

    /// The holders that can send it now.
    pub fn live_holders<'a>(&'a self, artifact: &'a Artifact) -> impl Iterator<Item = NodeId> + 'a {
        artifact.holders.iter().copied().filter(|node| self.is_node_up(*node))
    }

    /// The settings of each project that has any. Those of `None` are for all projects.
    pub fn all_settings(&self) -> impl Iterator<Item = (Option<&ProjectName>, &ProjectSettings)> {
        self.project_settings.iter().map(|(project, settings)| (project.as_ref(), &**settings))
    }

    pub fn settings_of(&self, project: Option<&ProjectName>) -> Option<&ProjectSettings> {
        self.project_settings.get(&project.cloned()).map(|settings| &**settings)
    }

    pub fn granted(&self, project: &ProjectName) -> &Grants {
        static NONE: Grants = Grants::new();
        self.settings_of(Some(project)).map_or(&NONE, |settings| &settings.granted)
    }

    /// The project's own login for a registry, or else the cluster's.
    pub fn login(&self, project: &ProjectName, registry: &str) -> Option<&StoredLogin> {
        self.settings_scopes(project).find_map(|scope| self.settings_of(scope)?.logins.get(registry))
    }
}
