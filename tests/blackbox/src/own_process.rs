//! Runs a test in a process of its own, for tests that change what all threads of a process share.
//!
//! nextest starts a process for each test, but `cargo test` runs them as threads of one.

use std::process::Command;

/// Set in the process that was started for the test.
const MARKER: &str = "WHERRY_TEST_IN_OWN_PROCESS";

/// Starts this program again for the calling test alone, and runs `test` there. `wrapper` is a command that gets the
/// program and its arguments appended, such as `unshare --uts`; it may be empty.
///
/// # Panics
/// When the test fails, or when it is called from another thread than the test's.
#[track_caller]
pub fn run(wrapper: &[&str], test: impl FnOnce()) {
    let thread = std::thread::current();
    let name = thread.name().expect("the test's thread has the test's name");
    if let Some(marker) = std::env::var_os(MARKER) {
        test();
        return std::fs::write(marker, "passed").expect("the marker is writable");
    }
    let marker = tempfile::NamedTempFile::new().expect("a temporary file");
    let mut command = Command::new("env");
    command.args(wrapper).arg(std::env::current_exe().expect("this program"));
    let status = command.args(["--exact", name, "--nocapture"]).env(MARKER, marker.path()).status();
    assert!(status.expect("the test starts").success(), "{name} failed: see above");
    // A name that matches no test is a success to the test harness.
    assert_eq!(std::fs::read_to_string(marker.path()).expect("the marker is readable"), "passed", "{name} did not run");
}
