//! Asks the forge of a source for its open pull requests, if its project has previews.
//!
//! The list goes into State. From it, the engine's `apply/preview/pull_requests` creates and removes the previews.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::Driver;
use super::forge::Forge;
use crate::engine::git::previews::{commit_of, is_news, pull_request_source};
use crate::engine::git::sources::POLL_EVERY_MS;
use crate::engine::model::preview::PreviewChange;
use crate::engine::model::source::Source;
use crate::engine::{Command, State};
use crate::leading;

/// The least time between the starts of two polls, however many webhooks arrive.
const PAUSE_MIN: Duration = Duration::from_secs(2);

impl Driver {
    pub(super) async fn poll_pull_requests(&self, trigger: &Notify) {
        let is_enabled = |state: &State, source: &Source| {
            !state.is_paused() && !source.is_paused && pull_request_source(state, &self.project).is_some()
        };
        loop {
            self.until(is_enabled).await;
            let Some(source) = self.source() else { return };
            let began = Instant::now();
            Box::pin(self.record_pull_requests(&source)).await;
            tokio::select! {
                () = sleep(Duration::from_millis(POLL_EVERY_MS)) => {}
                () = trigger.notified() => {}
                () = self.until(|state, new| !is_enabled(state, new) || new.configured != source.configured) => {}
            }
            sleep_until(began + PAUSE_MIN).await;
        }
    }

    /// Writes to the log only if the list, or the error, has changed.
    async fn record_pull_requests(&self, source: &Source) {
        let known = self.commits_of_previews();
        let listed = async { Forge::of(&self.control, &source.settings)?.pull_requests(known).await };
        let open = listed.await.map_err(|error| error.to_string());
        if self.control.state().preview_policy(&self.project).is_some_and(|policy| is_news(policy, &open)) {
            let change = Box::new(PreviewChange::Listed { configured: source.configured, open });
            let command = Command::ChangePreview { parent: self.project.clone(), change };
            if let Err(status) = leading::commit(&self.control.raft, command).await {
                tracing::debug!(cause = status.message(), "cannot record the open pull requests");
            }
        }
    }

    /// The commit of each pull request that has a preview, by the pull request's number.
    fn commits_of_previews(&self) -> BTreeMap<u64, String> {
        let state = self.control.state();
        state
            .previews_of(&self.project)
            .filter(|(_, preview)| !preview.is_removing())
            .filter_map(|(project, preview)| Some((preview.pull_request?, commit_of(&state, project)?.clone())))
            .collect()
    }
}
