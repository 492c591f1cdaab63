//! Where a task's files are in the agent's directory.

use proto::id::TaskId;
use std::path::{Path, PathBuf};

/// It has a directory for each task.
pub const FILES_DIR: &str = "files";
/// In a task's directory.
pub const DATABASE_SETTINGS: &str = "postgres";

/// Relative to the agent's directory.
pub fn database_settings(task: TaskId) -> PathBuf {
    Path::new(FILES_DIR).join(task.to_string()).join(DATABASE_SETTINGS)
}
