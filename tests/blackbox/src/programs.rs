//! Finds the programs under test.
//!
//! By default they are those that cargo built with the test. `WHERRY_PROGRAM` is the absolute path of another `wherry`,
//! so that an unoptimised test can measure a release build. Links named `ctl`, `orchestrator` and `agent` must be in
//! the same directory; `tests/scripts/figures` creates them.

use std::path::PathBuf;

/// The directory in which cargo has put the programs of the running test's profile.
pub fn profile_directory() -> PathBuf {
    let own = std::env::current_exe().expect("a test knows its own program");
    // Tests are in PROFILE/build/PACKAGE/HASH/out, programs in PROFILE.
    let dir = own.parent().expect("it is in a directory");
    dir.ancestors().nth(4).filter(|_| dir.ends_with("out")).unwrap_or(dir).to_owned()
}

/// Whether the programs under test are release builds, as in `make figures` and `make chaos`.
pub fn are_release_builds() -> bool {
    !cfg!(debug_assertions) || std::env::var_os("WHERRY_PROGRAM").is_some()
}

/// The path of `wherry`, `ctl`, `orchestrator` or `agent`.
#[track_caller]
pub fn path(name: &str) -> PathBuf {
    let (path, remedy) = match std::env::var_os("WHERRY_PROGRAM") {
        Some(wherry) => (PathBuf::from(wherry).with_file_name(name), "create it as a link to WHERRY_PROGRAM"),
        None => (profile_directory().join(name), "run `cargo build --workspace`"),
    };
    assert!(path.is_file(), "there is no {}: {remedy}", path.display());
    path
}
