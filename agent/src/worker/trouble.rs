//! Sorts the runtime's errors into the kinds that the engine tells apart.

use crate::engine::Trouble;
use crate::runtime::RuntimeError;

/// What a runtime error means for the step it ended.
pub fn trouble(error: &RuntimeError) -> Trouble {
    let text = error.to_string();
    match error {
        RuntimeError::Unreachable { .. } | RuntimeError::Deadline { .. } | RuntimeError::Nonsense { .. } => {
            Trouble::Unknown(text)
        }
        RuntimeError::Pull { .. } => Trouble::Fetch(text),
        RuntimeError::NotFound { .. }
        | RuntimeError::Lacking { .. }
        | RuntimeError::Conflict { .. }
        | RuntimeError::CommandTimeout { .. }
        | RuntimeError::Refused { .. } => Trouble::Refused(text),
    }
}
