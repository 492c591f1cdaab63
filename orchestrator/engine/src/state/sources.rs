//! Reads the Git sources of projects.

use proto_model::id::ProjectName;
use std::sync::Arc;

use super::State;
use crate::model::source::{Attempt, Source};

impl State {
    /// In order of project, without those of deleted projects.
    pub fn sources(&self) -> impl Iterator<Item = (&ProjectName, &Arc<Source>)> {
        self.stored_sources().filter(|(_, source)| !source.is_of_deleted_project)
    }

    pub fn source(&self, project: &ProjectName) -> Option<&Arc<Source>> {
        self.stored_source(project).filter(|source| !source.is_of_deleted_project)
    }

    /// Including those of deleted projects, which only callers with a role in all projects may see.
    pub fn stored_sources(&self) -> impl Iterator<Item = (&ProjectName, &Arc<Source>)> {
        self.sources.iter()
    }

    pub fn stored_source(&self, name: &ProjectName) -> Option<&Arc<Source>> {
        self.sources.get(name)
    }

    /// The running attempt whose token has this id.
    pub fn attempt_with_token(&self, id: u64) -> Option<(&ProjectName, &Attempt)> {
        let mut running = self.sources().filter_map(|(project, source)| Some((project, source.running()?)));
        running.find(|(_, attempt)| attempt.token.as_ref().is_some_and(|token| token.id == id))
    }
}
