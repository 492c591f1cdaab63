//! Asks the forge of a source for its open pull requests, if its project has previews. The engine does the rest.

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

/// Between the starts of two listings, however many webhooks arrive.
const PAUSE_MIN: Duration = Duration::from_secs(2);

impl Driver {
    pub(super) async fn keep_listing(&self, waker: &Notify) {
        let is_listed = |state: &State, source: &Source| {
            !state.is_paused() && !source.is_paused && pull_request_source(state, &self.project).is_some()
        };
        loop {
            self.until(is_listed).await;
            let (Some(source), began) = (self.source(), Instant::now()) else { return };
            Box::pin(self.list(&source)).await;
            tokio::select! {
                () = sleep(Duration::from_millis(POLL_EVERY_MS)) => {}
                () = waker.notified() => {}
                () = self.until(|state, now| !is_listed(state, now) || now.configured != source.configured) => {}
            }
            sleep_until(began + PAUSE_MIN).await;
        }
    }

    async fn list(&self, source: &Source) {
        let state = self.control.state();
        let previews = state.previews_of(&self.project).filter(|(_, preview)| !preview.is_removing());
        let known = previews.filter_map(|(project, it)| Some((it.pull_request?, commit_of(&state, project)?.clone())));
        let known = known.collect();
        drop(state);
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
}
