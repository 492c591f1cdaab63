//! Sorts the runtime's errors into the kinds that the engine tells apart.

use crate::engine::StepFailure;
use crate::runtime::RuntimeError;

/// What a runtime error means for the step it ended.
pub fn step_failure(error: &RuntimeError) -> StepFailure {
    let text = error.to_string();
    match error {
        RuntimeError::Unreachable { .. } | RuntimeError::Deadline { .. } | RuntimeError::Nonsense { .. } => {
            StepFailure::Unknown(text)
        }
        RuntimeError::Pull { .. } => StepFailure::Fetch(text),
        RuntimeError::NotFound { .. }
        | RuntimeError::Lacking { .. }
        | RuntimeError::Precondition { .. }
        | RuntimeError::Conflict { .. }
        | RuntimeError::CommandTimeout { .. }
        | RuntimeError::Refused { .. } => StepFailure::Refused(text),
    }
}
