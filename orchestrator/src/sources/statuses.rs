//! Posts the progress of a source's attempts to its forge, as commit statuses.
//!
//! A status may be public, so it never has the cause of a failure or the text of a warning. A forge that fails holds up no deployment.

use std::time::Duration;

use proto::states::AttemptState;
use tokio::time::sleep;

use super::Driver;
use super::forge::{CommitStatus, Forge, Verdict, status_name};
use crate::engine::git::previews;
use crate::engine::git::sources::unreported;
use crate::engine::model::source::{Attempt, Source, SourceChange};
use crate::engine::projection::console;
use crate::explain::warnings;
use crate::http_client::Failure;

/// The pauses between the tries to post an outcome.
const PAUSES_S: [u64; 5] = [2, 5, 10, 20, 20];

impl Driver {
    pub(super) async fn post_statuses(&self) {
        // The last attempt whose beginning was posted, and the pipeline in which GitLab has put that status.
        let (mut announced, mut pipeline) = (None, None);
        loop {
            let unannounced = |source: &Source| {
                let running = source.running().filter(|one| !one.is_redeploy && Some(one.id) != announced);
                running.filter(|_| source.settings.forge.is_some()).cloned()
            };
            self.until(|_, source| unreported(source).is_some() || unannounced(source).is_some()).await;
            let Some(source) = self.source() else { return };
            if let Some(attempt) = unreported(&source) {
                let pipeline = pipeline.filter(|_| announced == Some(attempt.id));
                let problem = self.post_outcome(&source, attempt, pipeline).await.err().map(|error| error.to_string());
                let change = SourceChange::Reported { attempt: attempt.id, problem: problem.unwrap_or_default() };
                if !self.commit(change).await {
                    sleep(Duration::from_secs(PAUSES_S[0])).await;
                }
            } else if let Some(attempt) = unannounced(&source) {
                // A problem that lasts is recorded with the outcome.
                (announced, pipeline) = (Some(attempt.id), self.post(&attempt, None).await.unwrap_or_default());
            }
        }
    }

    async fn post_outcome(&self, source: &Source, attempt: &Attempt, pipeline: Option<u64>) -> Result<(), Failure> {
        // Where posting has failed before, more tries would only delay the statuses of later commits.
        for pause in PAUSES_S.into_iter().filter(|_| source.status_problem.is_empty()) {
            if self.post(attempt, pipeline).await.is_ok() {
                return Ok(());
            }
            let limited = Forge::of(&self.control, &source.settings).ok().and_then(|forge| forge.limited_for());
            sleep(limited.unwrap_or_default().max(Duration::from_secs(pause))).await;
        }
        self.post(attempt, pipeline).await.map(drop)
    }

    async fn post(&self, attempt: &Attempt, pipeline: Option<u64>) -> Result<Option<u64>, Failure> {
        // Read anew, since the token may have been corrected after the last try.
        let source = self.source().ok_or("the source was removed")?;
        let state = self.control.state();
        let of_preview = previews::link(&state, &self.project).filter(|_| attempt.state == AttemptState::Deployed);
        let (verdict, description) = match attempt.state {
            AttemptState::Deployed if state.preview(&self.project).is_some() => {
                let without_link = "The preview runs, but has no link (`ctl preview list` says how to choose one)";
                (Verdict::Passed, if of_preview.is_some() { "The preview is ready" } else { without_link }.to_owned())
            }
            AttemptState::Building | AttemptState::RollingOut => (Verdict::Running, "Deploying".to_owned()),
            AttemptState::Deployed => {
                (Verdict::Passed, format!("Deployed as release {}", attempt.release.unwrap_or_default()))
            }
            AttemptState::Failed if let Some(release) = attempt.release => {
                (Verdict::Failed, format!("Release {release} did not become ready"))
            }
            AttemptState::Failed => (Verdict::Failed, format!("Attempt {} failed", attempt.number)),
            other => (Verdict::Cancelled, format!("Attempt {} was {other}", attempt.number)),
        };
        let has_warnings = verdict == Verdict::Passed && !warnings::of_project(&state, &self.project).is_empty();
        let description = description + if has_warnings { ", with warnings" } else { "" };
        let branch = Some(source.settings.branch.clone())
            .filter(|branch| state.preview(&self.project).is_none() && proto::git_refs::tag_pattern(branch).is_none());
        let page = |url| format!("{url}#/sources/{}?attempt={}", self.project, attempt.number);
        let link = of_preview.or_else(|| console::url(&state).map(page));
        // All previews have one name, which a forge can require. GitLab counts it as a job of the pipeline.
        let status = CommitStatus {
            name: status_name(state.settings_owner(&self.project)),
            verdict,
            description,
            link,
            branch,
            pipeline,
        };
        drop(state);
        Box::pin(Forge::of(&self.control, &source.settings)?.post(&attempt.commit, &status)).await
    }
}
