//! Applies the outcome of a finished action to `Memory`.
//!
//! An unknown outcome is neither success nor failure: the task waits until it is observed again.

use proto_model::id::TaskId;
use proto_model::revision::{Time, Wall};
use proto_model::task_state::{Health, Phase};

use super::action::Step;
use super::backoff;
use super::health::ImageCheck;
use super::memory::{Memory, TaskMemory, shortened};

/// Maximum warnings kept per container.
pub(crate) const WARNINGS_MAX: usize = 8;

/// How a step ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The image and files are in place. Carries the image's health check.
    Fetched(ImageCheck),
    /// The container was created.
    Prepared {
        /// Docker's id.
        container: String,
        image_check: ImageCheck,
        /// Warnings about settings that could not be applied.
        warnings: Vec<String>,
    },
    /// The `post_start` hooks ran. Carries the error message if one failed.
    PostStarted(Option<String>),
    ImageRead(ImageCheck),
    /// The step succeeded; the container's new state is in `Observed`.
    Done,
    /// The step was aborted because the task must stop.
    Cancelled,
    Failed(StepFailure),
}

/// Why a step failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StepFailure {
    /// Docker gave no usable response, so the outcome is unknown.
    Unknown(String),
    /// An image, config or secret could not be downloaded.
    Fetch(String),
    Refused(String),
}

/// How the removal of a volume ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removal {
    Done,
    /// A container mounts it. Trying again could delete it long after the operator has asked.
    Refused,
    /// Docker did not answer, or failed.
    Failed,
}

impl Memory {
    /// Records the outcome of the task's step in flight.
    pub fn settle(&mut self, id: TaskId, outcome: Outcome, now: Time, wall: Wall) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        let Some(step) = task.busy.take() else { return };
        match outcome {
            Outcome::Fetched(image_check) => task.fetched(image_check),
            Outcome::Prepared { container, image_check, warnings } => task.prepared(container, image_check, warnings),
            Outcome::PostStarted(failure) => task.post_started(failure),
            Outcome::ImageRead(check) => task.image_check = Some(check),
            Outcome::Done => {
                task.attempts = Default::default();
                task.renaming = Default::default();
            }
            Outcome::Cancelled => task.outcome_unknown = true,
            Outcome::Failed(failure) => task.failed(&step, failure, now, wall),
        }
    }

    /// Records the outcome of stopping or removing an unassigned container.
    pub fn settle_orphan(&mut self, container: &str, done: bool, now: Time) {
        if done {
            self.orphans.remove(container);
        } else if let Some(attempts) = self.orphans.get_mut(container) {
            attempts.failed(now);
        }
    }

    /// Records the outcome of a volume removal.
    pub fn settle_volume(&mut self, name: &str, removal: Removal, now: Time) {
        let volume = self.volumes.entry(name.to_owned()).or_default();
        (volume.removed, volume.refused) = (removal == Removal::Done, removal == Removal::Refused);
        match removal {
            Removal::Done | Removal::Refused => volume.attempts = Default::default(),
            Removal::Failed => volume.attempts.failed(now),
        }
    }

    /// Names of the volumes that Docker has refused to remove.
    pub fn kept_volumes(&self) -> Vec<String> {
        self.volumes.iter().filter(|(_, v)| v.refused).map(|(name, _)| name.clone()).collect()
    }

    /// Names of the volumes removed on request.
    pub fn removed_volumes(&self) -> Vec<String> {
        self.volumes.iter().filter(|(_, v)| v.removed).map(|(name, _)| name.clone()).collect()
    }

    /// Clears `outcome_unknown` and `die_event_pending` after the task's containers were freshly observed.
    pub fn mark_observed(&mut self, id: TaskId) {
        if let Some(task) = self.tasks.get_mut(&id) {
            task.outcome_unknown = false;
            task.die_event_pending = false;
        }
    }
}

impl TaskMemory {
    fn fetched(&mut self, image_check: ImageCheck) {
        self.image_check = Some(image_check);
        self.attempts = Default::default();
        self.change(|status| {
            status.phase = Phase::Prepared;
            status.message.clear();
            status.failures_in_a_row = 0;
            status.retry_at = None;
        });
    }

    fn prepared(&mut self, container: String, image_check: ImageCheck, mut warnings: Vec<String>) {
        let replaced =
            |drift| format!("{}. The copy {drift}, so Wherry replaced it", proto_model::compat::causes::DRIFTED);
        warnings.splice(..0, self.drift.take().map(replaced));
        self.image_check = Some(image_check);
        self.attempts = Default::default();
        self.change(|status| {
            status.container_id = container;
            status.warnings = warnings.into_iter().take(WARNINGS_MAX).map(shortened).collect();
        });
    }

    fn failed(&mut self, step: &Step, failure: StepFailure, now: Time, wall: Wall) {
        match (step, failure) {
            // A failed rename is cosmetic and does not fail the task.
            (Step::Rename { .. }, failure) => {
                self.outcome_unknown |= matches!(failure, StepFailure::Unknown(_));
                self.renaming.failed(now);
            }
            (Step::Fetch | Step::Prepare { .. } | Step::Start { .. }, StepFailure::Unknown(message)) => {
                self.outcome_unknown = true;
                self.attempts.failed(now);
                self.change(|status| status.message = shortened(message));
            }
            (_, StepFailure::Unknown(_)) => {
                self.outcome_unknown = true;
                self.attempts.failed(now);
            }
            (Step::Fetch | Step::Prepare { .. } | Step::Start { .. }, StepFailure::Fetch(message)) => {
                let delay = backoff::fetch_ms(self.status.failures_in_a_row.saturating_add(1));
                self.not_started(message, delay, now, wall);
            }
            (Step::Fetch | Step::Prepare { .. }, StepFailure::Refused(message)) => {
                let delay = backoff::retry_ms(self.status.failures_in_a_row.saturating_add(1));
                self.not_started(message, delay, now, wall);
            }
            (Step::Start { .. }, StepFailure::Refused(message)) => {
                let delay = backoff::retry_ms(self.status.failures_in_a_row.saturating_add(1));
                self.recreate = true;
                self.not_started(message, delay, now, wall);
            }
            (
                Step::PostStart { .. } | Step::Stop { .. } | Step::Remove { .. } | Step::ReadImage,
                StepFailure::Fetch(why) | StepFailure::Refused(why),
            ) => {
                self.attempts.failed(now);
                self.change(|status| status.message = shortened(why));
            }
        }
    }

    /// Marks the incarnation as failed before it ran, and schedules a retry.
    fn not_started(&mut self, message: String, delay_ms: u64, now: Time, wall: Wall) {
        self.retry_at = Some(now.after_ms(delay_ms));
        self.change(|status| {
            status.phase = Phase::Failed;
            status.health = Health::None;
            status.message = shortened(message);
            status.failures_in_a_row = status.failures_in_a_row.saturating_add(1);
            status.retry_at = Some(Wall(wall.0 + delay_ms));
        });
    }
}
