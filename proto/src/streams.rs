//! Short names and limits for the messages of `tasks.proto`.

use crate::v1;

pub use v1::stream_input::Input;
pub use v1::stream_open::Action;
pub use v1::stream_output::Output;

/// The size in which data is read and sent.
pub const CHUNK_BYTES: usize = 64 * 1024;

/// The cause in Docker's message about a process that did not start, and the exit code that a shell would give.
pub fn start_failure(message: &str) -> (&str, i32) {
    let cause = message.rsplit("container process: ").next().unwrap_or(message).trim();
    let is_missing = cause.contains("exec: ") && (cause.contains("not found") || cause.contains("no such file"));
    (cause.trim_start_matches("exec: ").trim_end_matches(": unknown"), if is_missing { 127 } else { 126 })
}

impl From<Input> for v1::StreamInput {
    fn from(input: Input) -> Self {
        v1::StreamInput { input: Some(input) }
    }
}

impl From<Output> for v1::StreamOutput {
    fn from(output: Output) -> Self {
        v1::StreamOutput { output: Some(output) }
    }
}
