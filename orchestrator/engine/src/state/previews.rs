//! Reads previews and their policies.

use proto_model::id::ProjectName;
use proto_model::preview::PreviewTerms;
use std::sync::Arc;

use super::State;
use crate::model::preview::{Preview, PreviewPolicy};

impl State {
    /// In order of parent.
    pub fn preview_policies(&self) -> impl Iterator<Item = (&ProjectName, &Arc<PreviewPolicy>)> {
        self.preview_policies.iter()
    }

    pub fn preview_policy(&self, parent: &ProjectName) -> Option<&Arc<PreviewPolicy>> {
        self.preview_policies.get(parent)
    }

    /// In order of project.
    pub fn previews(&self) -> impl Iterator<Item = (&ProjectName, &Arc<Preview>)> {
        self.previews.iter()
    }

    pub fn previews_of<'a>(
        &'a self,
        parent: &'a ProjectName,
    ) -> impl Iterator<Item = (&'a ProjectName, &'a Arc<Preview>)> {
        self.previews().filter(move |(_, preview)| preview.parent == *parent)
    }

    pub fn preview(&self, project: &ProjectName) -> Option<&Arc<Preview>> {
        self.previews.get(project)
    }

    /// The policy that a preview is under.
    pub fn policy_of_preview(&self, project: &ProjectName) -> Option<&Arc<PreviewPolicy>> {
        self.preview_policy(&self.preview(project)?.parent)
    }

    pub fn preview_terms(&self, project: &ProjectName) -> Option<PreviewTerms> {
        let settings = &self.policy_of_preview(project)?.settings;
        Some(PreviewTerms {
            project: project.clone(),
            id: self.preview(project)?.id,
            domain: settings.domain.clone(),
            login: settings.login.clone(),
            idle_ms: settings.idle_ms,
            port_suffixes: [false, true].map(|is_tls| self.gateway.settings.port_suffix(is_tls)),
            link: settings.link.clone(),
        })
    }
}
