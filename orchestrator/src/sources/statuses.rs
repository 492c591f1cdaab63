//! Posts the progress of a source's attempts to its forge, as commit statuses.
//!
//! A status may be public, so it never has the cause of a failure. A forge that fails holds up no deployment.

use std::time::Duration;

use proto::states::AttemptState;
use tokio::time::sleep;

use super::Driver;
use super::forge::{CommitStatus, Forge, Verdict, status_name};
use crate::engine::git::previews;
use crate::engine::git::sources::unreported;
use crate::engine::model::source::{Attempt, Source, SourceChange};
use crate::engine::projection::console;
use crate::http_client::Failure;

/// The pauses between the tries to post an outcome.
const PAUSES_S: [u64; 5] = [2, 5, 10, 20, 20];

impl Driver {
    pub(super) async fn post_statuses(&self) {
        let mut announced = None;
        loop {
            let unannounced = |source: &Source| {
                source.running().filter(|one| source.settings.forge.is_some() && Some(one.id) != announced).cloned()
            };
            self.until(|_, source| unreported(source).is_some() || unannounced(source).is_some()).await;
            let Some(source) = self.source() else { return };
            if let Some(attempt) = unreported(&source) {
                let problem = self.post_outcome(&source, attempt).await.err().map(|error| error.to_string());
                let change = SourceChange::Reported { attempt: attempt.id, problem: problem.unwrap_or_default() };
                if !self.commit(change).await {
                    sleep(Duration::from_secs(PAUSES_S[0])).await;
                }
            } else if let Some(attempt) = unannounced(&source) {
                announced = Some(attempt.id);
                // A problem that lasts is recorded with the outcome.
                let _ = self.post(&attempt).await;
            }
        }
    }

    async fn post_outcome(&self, source: &Source, attempt: &Attempt) -> Result<(), Failure> {
        // Where posting has failed before, more tries would only delay the statuses of later commits.
        for pause in PAUSES_S.into_iter().filter(|_| source.status_problem.is_empty()) {
            if self.post(attempt).await.is_ok() {
                return Ok(());
            }
            sleep(Duration::from_secs(pause)).await;
        }
        self.post(attempt).await
    }

    async fn post(&self, attempt: &Attempt) -> Result<(), Failure> {
        // Read anew, since the token may have been corrected after the last try.
        let source = self.source().ok_or("the source was removed")?;
        let state = self.control.state();
        let of_preview = previews::link(&state, &self.project).filter(|_| attempt.state == AttemptState::Deployed);
        let (verdict, description) = match attempt.state {
            AttemptState::Deployed if state.preview(&self.project).is_some() => {
                (Verdict::Passed, "The preview is ready".to_owned())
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
        let page = |url| format!("{url}#/sources/{}?attempt={}", self.project, attempt.number);
        let link = of_preview.or_else(|| console::url(&state).map(page));
        // All previews have one name, which a forge can require.
        let status =
            CommitStatus { name: status_name(state.settings_owner(&self.project)), verdict, description, link };
        drop(state);
        Box::pin(Forge::of(&self.control, &source.settings)?.post(&attempt.commit, &status)).await
    }
}
