//! The task status that an agent reports, and the rule for when one report supersedes another.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

use crate::compat::causes::{self, Cause};
use crate::revision::Wall;
use crate::states::states;

states! {
    /// The lifecycle phase of a task's container. Only moves forward within one incarnation (start attempt).
    #[derive(Hash, Default)]
    Phase {
        /// Assigned; the agent has not begun.
        #[default]
        Pending = "pending",
        /// The image is pulled, files are written, the container is created.
        Preparing = "preparing",
        /// Image and files are there; it waits for its turn to be created and started.
        Prepared = "prepared",
        /// Docker was asked to start it.
        Starting = "starting",
        /// Its process runs.
        Running = "running",
        /// Its process ended; `exit_code` says how.
        Exited = "exited",
        /// It could not be prepared or started; `message` says why.
        Failed = "failed",
        /// Stopped on request and removed. Final for the task, in any incarnation.
        Stopped = "stopped",
    }
}

impl Phase {
    /// May `next` be reported after `self` within the same incarnation?
    pub fn can_follow(self, next: Phase) -> bool {
        next >= self && !(self == Phase::Exited && next == Phase::Failed)
    }
}

states! {
    /// The result of a running container's health checks.
    #[derive(Hash, Default)]
    Health {
        /// There is no health check, so a running container is ready.
        #[default]
        None = "none",
        /// No check succeeded yet.
        Starting = "starting",
        /// The last check succeeded.
        Healthy = "healthy",
        /// `retries` checks in a row failed.
        Unhealthy = "unhealthy",
    }
}

/// One observation of a task by its agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct TaskStatus {
    /// Numbers the container's start attempts from 1; 0 before the first. Only for ordering, not a restart count:
    /// failed starts get a number, and a restarted agent may skip some.
    pub incarnation: u32,
    pub phase: Phase,
    pub health: Health,
    /// Counted up by the agent with each change of this task: orders observations within an incarnation.
    pub sequence: u64,
    /// How the process ended, once it did.
    pub exit_code: Option<i32>,
    /// The kernel killed it for memory.
    pub oom_killed: bool,
    /// Cause in words: the pull's error, the probe's output, the last log line. Empty when all is well.
    pub message: String,
    /// Docker's id of the container, empty before there is one.
    pub container_id: String,
    /// When this incarnation's process started.
    pub started_at: Option<Wall>,
    pub finished_at: Option<Wall>,
    /// When the agent will try again, while it waits.
    pub retry_at: Option<Wall>,
    /// Failures in a row, reset by a success that lasted.
    pub failures_in_a_row: u32,
    /// The last lines of its log, kept when it ended badly.
    pub last_log: Vec<String>,
    /// Docker's warnings from creating the container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The number of restarts; may undercount but never overcounts. `None` from older agents or State before version 9.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarts: Option<u32>,
    /// The container's anonymous volumes, from mount path to Docker name. Stored since State version 10.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, String>,
}

impl TaskStatus {
    /// Whether the task may receive traffic.
    pub fn is_ready(&self) -> bool {
        self.phase == Phase::Running && matches!(self.health, Health::None | Health::Healthy)
    }

    /// Whether the kernel has shown that the process is gone, while Docker's last word is that it runs.
    pub fn has_lost_process(&self) -> bool {
        self.phase == Phase::Running && self.cause() == Cause::ProcessGone
    }

    /// The warning that counts the container's child processes which were killed for lack of memory.
    pub fn child_kills(&self) -> Option<&String> {
        self.warnings.iter().find(|warning| causes::child_kills(warning).is_some())
    }

    pub fn cause(&self) -> Cause<'_> {
        Cause::of(&self.message)
    }

    /// Explains to users why the task is unhealthy.
    pub fn unhealthy_words(&self) -> String {
        match self.cause() {
            Cause::PostStart => self.message.clone(),
            Cause::CheckFailed(output) => format!("its health check fails: {output}"),
            _ => format!("its health check fails: {}", self.message),
        }
    }

    /// The restart count to display; estimated from `incarnation` if the agent reports none.
    pub fn restarts_told(&self) -> u32 {
        self.restarts.unwrap_or(self.incarnation.saturating_sub(1))
    }

    /// Does this observation supersede `earlier`?
    ///
    /// Stopped is final. Otherwise order is (incarnation, sequence), and a phase never goes back
    /// within an incarnation.
    pub fn supersedes(&self, earlier: &TaskStatus) -> bool {
        if earlier.phase == Phase::Stopped {
            return false;
        }
        if self.incarnation != earlier.incarnation {
            return self.incarnation > earlier.incarnation || self.phase == Phase::Stopped;
        }
        self.sequence > earlier.sequence && earlier.phase.can_follow(self.phase)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(incarnation: u32, phase: Phase, sequence: u64) -> TaskStatus {
        TaskStatus { incarnation, phase, sequence, ..TaskStatus::default() }
    }

    #[test]
    fn a_later_incarnation_wins_and_an_earlier_one_never_returns() {
        let exited = status(1, Phase::Exited, 9);
        assert!(status(2, Phase::Preparing, 10).supersedes(&exited));
        assert!(!exited.supersedes(&status(2, Phase::Preparing, 10)));
    }

    #[test]
    fn within_an_incarnation_the_phase_goes_forward_and_health_may_flap() {
        let running = status(1, Phase::Running, 5);
        assert!(!status(1, Phase::Starting, 6).supersedes(&running));
        let sick = TaskStatus { health: Health::Unhealthy, ..status(1, Phase::Running, 6) };
        assert!(sick.supersedes(&running));
        assert!(!running.supersedes(&sick), "an old observation does not come back");
    }

    #[test]
    fn stopped_is_final() {
        let stopped = status(3, Phase::Stopped, 7);
        assert!(!status(4, Phase::Running, 99).supersedes(&stopped));
        assert!(status(1, Phase::Stopped, 8).supersedes(&status(2, Phase::Running, 7)));
    }
}
