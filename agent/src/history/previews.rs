//! Deletes the history of removed previews. That of other deleted projects is kept for its usual time.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto::id::ProjectName;
use proto::preview::parent_of_pull_request;

use super::NodeHistory;

impl NodeHistory {
    /// The projects to ask the servers about.
    pub async fn possible_previews(&self) -> Vec<String> {
        let timeline = Arc::clone(&self.timeline);
        let stored = self.archive.call(move |archive, _| Ok([archive.stored_projects(), timeline.stored_projects()]));
        let names = BTreeSet::from_iter(stored.await.into_iter().flatten().flatten().flatten());
        let is_like_preview = |name: &String| name.parse().is_ok_and(|name| parent_of_pull_request(&name).is_some());
        names.into_iter().filter(is_like_preview).collect()
    }

    pub async fn forget(&self, previews: &[String]) {
        for project in previews.iter().filter_map(|name| name.parse::<ProjectName>().ok()) {
            let timeline = Arc::clone(&self.timeline);
            let deleted = self.archive.call(move |archive, _| archive.forget(&project).and(timeline.forget(&project)));
            if let Err(error) = deleted.await {
                tracing::warn!(%error, "cannot delete the history of a removed preview; trying again later");
            }
        }
    }
}
