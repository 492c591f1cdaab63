//! Polls a source's branch, and begins an attempt for a commit that is due.
//!
//! An attempt begins only right after a poll, and on the node that made it. So its commit is the newest, and its node is
//! known to reach the repository. The source of a preview takes the commit that the forge has named for its pull request.

use std::time::Duration;

use proto::git_refs::DEFAULT_REF;
use proto::id::NodeId;
use proto::source::is_full_commit;
use proto::v1::source_action::Step;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use super::Driver;
use super::forge::{Awaited, Forge};
use crate::engine::State;
use crate::engine::git::previews::{commit_of, poll_of_preview};
use crate::engine::git::sources::{
    POLL_EVERY_MS, build_nodes_for, can_begin, differs_beyond_numbers, is_news, poll_in_ms, retry_in_ms,
};
use crate::engine::model::source::{Source, SourceChange};

/// Between the starts of two polls, however many webhooks arrive.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Agents need a moment to find a new leader.
const SESSIONS_BACK_WITHIN: Duration = Duration::from_secs(8);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(250);

impl Driver {
    pub(super) async fn poll_branch(&self, trigger: &Notify) {
        let inherited = self.source().and_then(|source| Some(source.running()?.id));
        let mut _attempt = inherited.map(|id| self.spawn_attempt(id, None));
        loop {
            let (state, began) = (self.control.state(), Instant::now());
            let Some(before) = state.source(&self.project).cloned() else { return };
            let is_paused = |state: &State, source: &Source| state.is_on_hold() || source.is_paused;
            let was_paused = is_paused(&state, &before);
            let named = commit_of(&state, &self.project).cloned();
            drop(state);
            let polled = match &before.redeploy {
                Some(commit) => self.node_to_redeploy(&before).map(|node| (node, commit.clone())),
                None if was_paused => None,
                None => self.poll(&before).await,
            };
            let mut has_failed_check = false;
            // The node for which something other than time or checks holds the commit back.
            let mut held_on = None;
            if let Some((node, commit)) = polled {
                let state = self.control.state();
                match state.source(&self.project).filter(|source| can_begin(&state, &self.project, source, node)) {
                    Some(source) if source.configured == before.configured => {
                        match self.begin(source, node, commit).await {
                            Ok(begun) => _attempt = begun.or(_attempt),
                            Err(awaited) => has_failed_check = awaited.has_failed,
                        }
                    }
                    _ => held_on = Some(node),
                }
            }
            let is_changed = |state: &State, source: &Source| {
                source.configured != before.configured
                    || source.sync.is_some()
                    || source.redeploy != before.redeploy
                    || commit_of(state, &self.project) != named.as_ref()
                    || is_paused(state, source) != was_paused
                    || held_on.is_some_and(|node| can_begin(state, &self.project, source, node))
            };
            let was_running = self.source().is_some_and(|source| source.running().is_some());
            let pause_ms = self.source().map_or(0, |source| poll_in_ms(&source, self.control.clock.wall()));
            // A check that has failed passes only if somebody runs it again.
            let pause_ms = if has_failed_check { POLL_EVERY_MS } else { pause_ms };
            let needs_retry = |source: &Source| was_running && source.running().is_none() && source.due().is_some();
            tokio::select! {
                () = sleep(Duration::from_millis(pause_ms)), if !was_paused || before.redeploy.is_some() => {}
                () = trigger.notified() => {}
                () = self.until(|state, source| is_changed(state, source) || needs_retry(source)) => {}
            }
            sleep_until(began + PAUSE_MIN).await;
        }
    }

    /// Records what is new, and returns the newest commit with the node that has seen it.
    async fn poll(&self, before: &Source) -> Option<(NodeId, String)> {
        let found = self.newest_commit(before).await;
        let commit = found.as_ref().map(|(_, commit)| commit.clone()).map_err(|status| status.message().to_owned());
        if is_news(&*self.source()?, &commit) {
            let change = SourceChange::Polled { configured: before.configured, sync: before.sync, commit };
            self.commit(change).await.then_some(())?;
        }
        found.ok()
    }

    async fn newest_commit(&self, source: &Source) -> Result<(NodeId, String), Status> {
        let (control, end) = (&self.control, Instant::now() + SESSIONS_BACK_WITHIN);
        if let Some(found) = poll_of_preview(&control.state(), &self.project) {
            return found.map_err(Status::failed_precondition);
        }
        loop {
            let nodes = build_nodes_for(&control.state(), &self.project, Some(source));
            let remote = control.remote(&source.settings)?;
            match control.ask_any(&nodes, &self.project, Some(remote), Step::Poll(true)).await {
                Ok((node, result)) if is_full_commit(&result.commit) => {
                    if source.settings.branch == DEFAULT_REF {
                        let (configured, branch) = (source.configured, result.branch);
                        self.commit(SourceChange::FoundBranch { configured, branch }).await;
                    }
                    return Ok((node, result.commit));
                }
                Ok(_) => return Err(Status::internal("the node reported an invalid commit")),
                Err(status) if status.code() == Code::Aborted && Instant::now() < end => sleep(ASK_AGAIN_AFTER).await,
                Err(status) => return Err(status),
            }
        }
    }

    /// No poll has to find its commit.
    fn node_to_redeploy(&self, source: &Source) -> Option<NodeId> {
        build_nodes_for(&self.control.state(), &self.project, Some(source)).first().copied()
    }

    /// Begins an attempt, unless it is too early or the commit's checks have not passed.
    async fn begin(
        &self,
        source: &Source,
        node: NodeId,
        commit: String,
    ) -> Result<Option<AbortOnDropHandle<()>>, Awaited> {
        if source.redeploy.is_none() {
            if retry_in_ms(source, self.control.clock.wall()) > 0 {
                return Ok(None);
            }
            if let Some(awaited) = self.awaited_checks(source, &commit).await {
                if source.due().is_some_and(|head| differs_beyond_numbers(&awaited.text, &head.awaited)) {
                    self.commit(SourceChange::Await { commit, awaited: awaited.text.clone() }).await;
                }
                return Err(awaited);
            }
        }
        let Ok((token, text)) = self.new_token() else { return Ok(None) };
        let is_begun = self.commit(SourceChange::Begin { configured: source.configured, commit, node, token }).await;
        let id = self.source().filter(|_| is_begun).and_then(|source| Some(source.running()?.id));
        Ok(id.map(|id| self.spawn_attempt(id, Some(text))))
    }

    /// `None` if all checks have passed.
    async fn awaited_checks(&self, source: &Source, commit: &str) -> Option<Awaited> {
        let checks = &source.settings.forge.as_ref().filter(|forge| !forge.checks.is_empty())?.checks;
        let asked = async { Forge::of(&self.control, &source.settings)?.awaited(commit, checks).await };
        let unread = |error| Some(Awaited { text: format!("its checks cannot be read: {error}"), has_failed: false });
        Box::pin(asked).await.unwrap_or_else(unread)
    }
}
