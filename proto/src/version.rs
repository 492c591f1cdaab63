//! What `--version` prints after the program's name.
//!
//! The commit is set at run time. If it were compiled in here, each commit would compile almost every crate again.

use std::sync::OnceLock;

use crate::hello::VERSION;

static WITH_COMMIT: OnceLock<String> = OnceLock::new();

/// An empty `commit` means that it is unknown.
pub fn set_commit(commit: &str) {
    if !commit.is_empty() {
        WITH_COMMIT.get_or_init(|| format!("{VERSION} ({commit})"));
    }
}

/// The version is the first word, because released programs read it there.
pub fn text() -> &'static str {
    WITH_COMMIT.get().map_or(VERSION, String::as_str)
}
