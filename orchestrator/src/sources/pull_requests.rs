//! Asks the forge of a source for its open pull requests, if its project has previews, and tells it which have no place.
//!
//! The list goes into State. From it, the engine's `apply/preview/pull_requests` creates and removes the previews.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proto::compat::versions::PREVIEW_CHOICES;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::Driver;
use super::forge::{Forge, status_name};
use crate::engine::git::previews::{commit_of, is_news, places_taken, pull_request_source, unannounced};
use crate::engine::git::sources::POLL_EVERY_MS;
use crate::engine::model::preview::{PreviewChange, PullRequestMarks};
use crate::engine::model::source::Source;
use crate::engine::{Command, State};
use crate::http_client::Failure;
use crate::leading;

/// The least time between the starts of two polls, however many webhooks arrive.
const PAUSE_MIN: Duration = Duration::from_secs(2);
/// GitHub asks for this pause between requests that write.
const STATUSES_APART: Duration = Duration::from_secs(1);
/// How often the statuses that the forge has not accepted are tried again.
const RETRY_EVERY: Duration = Duration::from_secs(600);

impl Driver {
    pub(super) async fn poll_pull_requests(&self, trigger: &Notify) {
        tokio::select! {
            () = Box::pin(self.list_pull_requests(trigger)) => {}
            () = Box::pin(self.announce_missing_places()) => {}
        }
    }

    async fn list_pull_requests(&self, trigger: &Notify) {
        let label_in = |state: &State| state.preview_policy(&self.project).and_then(|it| it.settings.label.clone());
        let is_enabled = |state: &State, source: &Source| {
            !state.is_on_hold() && !source.is_paused && pull_request_source(state, &self.project).is_some()
        };
        loop {
            self.until(is_enabled).await;
            let Some(source) = self.source() else { return };
            let (began, label) = (Instant::now(), label_in(&self.control.state()));
            Box::pin(self.record_pull_requests(&source)).await;
            tokio::select! {
                () = sleep(Duration::from_millis(POLL_EVERY_MS)) => {}
                () = trigger.notified() => {}
                () = self.until(|state, new| !is_enabled(state, new) || new.configured != source.configured) => {}
                () = self.until(|state, _| label_in(state) != label) => {}
            }
            sleep_until(began + PAUSE_MIN).await;
        }
    }

    /// Writes to the log only if the list, or the error, has changed.
    async fn record_pull_requests(&self, source: &Source) {
        let known = self.commits_of_previews();
        let before =
            self.control.state().preview_policy(&self.project).map(|policy| policy.marks()).unwrap_or_default();
        let listed = async { Forge::of(&self.control, &source.settings)?.pull_requests(known, &before).await };
        let (open, marks) = match listed.await.map_err(|error| error.to_string()) {
            Ok((open, marks)) if self.control.state().version() >= PREVIEW_CHOICES => (Ok(open), marks),
            other => (other.map(|(open, _)| open), PullRequestMarks::default()),
        };
        if self.control.state().preview_policy(&self.project).is_some_and(|policy| is_news(policy, &open, &marks)) {
            self.record(PreviewChange::Listed { configured: source.configured, open, marks }).await;
        }
    }

    /// Returns whether State has the change.
    async fn record(&self, change: PreviewChange) -> bool {
        let command = Command::ChangePreview { parent: self.project.clone(), change: Box::new(change) };
        let committed = leading::commit(&self.control.raft, command).await;
        committed
            .inspect_err(|status| tracing::debug!(cause = status.message(), "cannot record a pull request"))
            .is_ok()
    }

    /// State records each status, so that neither a poll nor a new leader repeats it. One that fails holds up no other.
    async fn announce_missing_places(&self) {
        let (mut failed, mut retry_at) = (BTreeSet::<(u64, String)>::new(), Instant::now());
        loop {
            if Instant::now() >= retry_at {
                (failed, retry_at) = (BTreeSet::new(), Instant::now() + RETRY_EVERY);
            }
            let next = |state: &State| unannounced(state, &self.project).into_iter().find(|one| !failed.contains(one));
            tokio::select! {
                () = self.until(|state, _| next(state).is_some()) => {}
                () = sleep_until(retry_at), if !failed.is_empty() => continue,
            }
            let Some(source) = self.source() else { return };
            let Some((number, commit)) = next(&self.control.state()) else { continue };
            let posted = Box::pin(self.announce(&source, number, &commit)).await.map_err(|error| error.to_string());
            let posted = posted.inspect_err(|cause| tracing::debug!(%cause, "cannot post a pull request's status"));
            if posted.is_err() || !self.record(PreviewChange::Announced { number, commit: commit.clone() }).await {
                failed.insert((number, commit));
            }
            sleep(STATUSES_APART).await;
        }
    }

    /// A status may be public, so it names no other obstacle than the number of places.
    async fn announce(&self, source: &Source, number: u64, commit: &str) -> Result<(), Failure> {
        let state = self.control.state();
        let policy = state.preview_policy(&self.project).cloned().ok_or("previews were disabled")?;
        let is_full = places_taken(&state, &self.project) >= policy.settings.max as usize;
        drop(state);
        let description = match policy.pull_requests.get(&number).is_some_and(|one| one.is_draft) {
            true if is_full => "No preview yet: all places are taken, and drafts give way",
            false if is_full => "No preview yet: all places are taken",
            _ => "No preview yet; `ctl preview list` says why",
        };
        let forge = Forge::of(&self.control, &source.settings)?;
        forge.post_no_place(commit, &status_name(&policy.group), description).await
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
