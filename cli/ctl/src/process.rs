//! Read-only helpers for the processes that `dev` and `host` start: log tails and executable identity.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Lines of a log that are shown when its program failed.
const LOG_LINES: usize = 15;

/// The last lines of a log, as they are shown below a failure.
pub fn log_tail(log: &Path) -> Vec<String> {
    let bytes = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.lines().collect();
    all.iter().skip(all.len().saturating_sub(LOG_LINES)).map(|line| format!("  | {line}")).collect()
}

/// Device and inode, following symlinks. Differs once the file at `path` has been replaced.
pub fn file_id(path: impl AsRef<Path>) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|m| (m.dev(), m.ino()))
}

/// Has a program that writes its log to a file rotate that at 16 MiB, unless the environment says otherwise.
pub fn bound_log(command: &mut std::process::Command) {
    if std::env::var_os(proto::journal::MAX_BYTES_VARIABLE).is_none() {
        command.env(proto::journal::MAX_BYTES_VARIABLE, (16 << 20).to_string());
    }
}
