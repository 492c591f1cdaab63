//! The settings of projects, and which changes of their variables their releases have.

use proto_model::id::ProjectName;
use std::sync::Arc;

use super::State;
use crate::model::{ProjectSettings, Release};

impl State {
    /// The variables that were stored, changed or removed after the present release's values were read.
    pub fn undeployed_variables(&self, project: &ProjectName) -> Vec<String> {
        let deployed = self.project(project).and_then(|project| project.releases.last());
        let changes = self.settings_of(Some(project)).into_iter().flat_map(|settings| &settings.variable_changes);
        let later = changes.filter(|(_, at)| deployed.is_some_and(|release| **at > release.variables_revision));
        later.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn put_settings(&mut self, project: Option<&ProjectName>, settings: ProjectSettings) {
        match settings == ProjectSettings::default() {
            true => self.project_settings.remove(&project.cloned()),
            false => self.project_settings.insert(project.cloned(), Arc::new(settings)),
        };
    }

    pub(crate) fn edit_last_release(&mut self, project: &ProjectName, edit: impl FnOnce(&mut Release)) {
        if let Some(release) = self.projects.get_mut(project).and_then(|own| Arc::make_mut(own).releases.last_mut()) {
            edit(release);
        }
    }
}
