//! Protobuf conversions for the task statuses that agents report.

use super::{ConvertError, WireEnum, enumerated};
use crate::revision::Wall;
use crate::task_state::{Health, Phase, TaskStatus};
use crate::v1;

enumeration!(Phase { Pending, Preparing, Prepared, Starting, Running, Exited, Failed, Stopped });
enumeration!(Health { None, Starting, Healthy, Unhealthy });

impl From<&TaskStatus> for v1::TaskStatus {
    fn from(s: &TaskStatus) -> Self {
        v1::TaskStatus {
            incarnation: s.incarnation,
            phase: s.phase.number(),
            health: s.health.number(),
            sequence: s.sequence,
            exit_code: s.exit_code,
            oom_killed: s.oom_killed,
            message: s.message.clone(),
            container_id: s.container_id.clone(),
            started_at_unix_ms: s.started_at.map(|at| at.0),
            finished_at_unix_ms: s.finished_at.map(|at| at.0),
            retry_at_unix_ms: s.retry_at.map(|at| at.0),
            failures_in_a_row: s.failures_in_a_row,
            last_log: s.last_log.clone(),
            warnings: s.warnings.clone(),
            restarts: s.restarts,
            volumes: s.volumes.clone().into_iter().collect(),
        }
    }
}

impl TryFrom<v1::TaskStatus> for TaskStatus {
    type Error = ConvertError;
    fn try_from(w: v1::TaskStatus) -> Result<Self, ConvertError> {
        Ok(TaskStatus {
            incarnation: w.incarnation,
            phase: enumerated("phase", w.phase)?,
            health: enumerated("health", w.health)?,
            sequence: w.sequence,
            exit_code: w.exit_code,
            oom_killed: w.oom_killed,
            message: w.message,
            container_id: w.container_id,
            started_at: w.started_at_unix_ms.map(Wall),
            finished_at: w.finished_at_unix_ms.map(Wall),
            retry_at: w.retry_at_unix_ms.map(Wall),
            failures_in_a_row: w.failures_in_a_row,
            last_log: w.last_log,
            warnings: w.warnings,
            restarts: w.restarts,
            volumes: w.volumes.into_iter().collect(),
        })
    }
}

impl v1::TaskStatus {
    /// The same as `TaskStatus::restarts_told`.
    pub fn restarts_told(&self) -> u32 {
        self.restarts.unwrap_or(self.incarnation.saturating_sub(1))
    }
}
