//! How `post_start` hooks affect a task: it is not ready until they succeed, and unhealthy if one fails.
//!
//! As in Compose, a failed hook is reported but does not restart the container.

use proto_model::assignment::Assignment;
use proto_model::task_state::{Health, Phase};
use serde::{Deserialize, Serialize};

use super::{TaskMemory, shortened};

/// The status message while hooks are running.
/// Must begin with `proto_model::compat::causes::POST_START`.
pub(super) const RUNNING: &str = "post_start has not finished yet";

/// Progress of the `post_start` hooks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum PostStart {
    /// Not finished yet. They run again if the agent is killed meanwhile.
    #[default]
    Due,
    Done,
    /// A hook failed with this message.
    Failed(String),
}

impl PostStart {
    pub fn is_due(&self) -> bool {
        *self == PostStart::Due
    }
}

impl TaskMemory {
    /// Whether the container is running and its hooks have not finished.
    pub fn waits_for_hooks(&self, assignment: &Assignment) -> bool {
        let has_hooks = !assignment.container.hooks.post_start.is_empty();
        has_hooks && self.status.phase == Phase::Running && self.post_start.is_due()
    }

    /// The status message about the hooks; empty if they succeeded or there are none.
    pub(super) fn hooks_message(&self, assignment: &Assignment) -> &str {
        match &self.post_start {
            _ if assignment.container.hooks.post_start.is_empty() => "",
            PostStart::Due => RUNNING,
            PostStart::Done => "",
            PostStart::Failed(why) => why,
        }
    }

    /// Combines the health check's result, `checked`, with the state of the hooks.
    pub(super) fn with_hooks(&self, assignment: &Assignment, checked: Health) -> Health {
        match &self.post_start {
            _ if assignment.container.hooks.post_start.is_empty() => checked,
            PostStart::Failed(_) => Health::Unhealthy,
            PostStart::Due if checked != Health::Unhealthy => Health::Starting,
            PostStart::Due | PostStart::Done => checked,
        }
    }

    pub(crate) fn post_started(&mut self, failure: Option<String>) {
        self.attempts = Default::default();
        let failure = failure.map(shortened);
        self.change(|status| status.message = failure.clone().unwrap_or_default());
        self.post_start = failure.map_or(PostStart::Done, PostStart::Failed);
    }
}
