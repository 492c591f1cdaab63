//! Reads the Git sources of projects.

use proto_model::id::ProjectName;
use std::sync::Arc;

use super::State;
use crate::model::source::{Attempt, Source};

impl State {
    /// In order of project.
    pub fn sources(&self) -> impl Iterator<Item = (&ProjectName, &Arc<Source>)> {
        self.sources.iter()
    }

    pub fn source(&self, project: &ProjectName) -> Option<&Arc<Source>> {
        self.sources.get(project)
    }

    /// The running attempt whose token has this id.
    pub fn attempt_with_token(&self, id: u64) -> Option<(&ProjectName, &Attempt)> {
        let mut running = self.sources().filter_map(|(project, source)| Some((project, source.running()?)));
        running.find(|(_, attempt)| attempt.token.as_ref().is_some_and(|token| token.id == id))
    }
}
