//! Promise: `--version` shows the version as its second word, and then the commit, under each name of the program.

use std::process::Command;

use proto::hello::VERSION;
use tests::programs;

#[test]
fn each_program_names_its_version_and_commit() {
    let commit = std::env::var("WHERRY_COMMIT").unwrap_or_else(|_| {
        let git = Command::new("git").args(["rev-parse", "--short=8", "HEAD"]).output().expect("git runs");
        String::from_utf8_lossy(&git.stdout).trim().to_owned()
    });
    let expected = if commit.is_empty() { format!("{VERSION}\n") } else { format!("{VERSION} ({commit})\n") };
    for line in [&["ctl"][..], &["wherry"], &["wherry", "agent"], &["wherry", "orchestrator"], &["wherry", "dataplane"]]
    {
        let output = Command::new(programs::path(line[0])).args(&line[1..]).arg("--version").output().expect("it runs");
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(printed.split_once(' ').map(|(_, rest)| rest), Some(expected.as_str()), "{line:?}");
    }
}

#[test]
fn ctl_says_when_wherry_is_not_beside_it() {
    let dir = tempfile::tempdir_in(programs::profile_directory()).expect("a temporary directory");
    for name in ["ctl", "wherry"] {
        std::fs::hard_link(programs::profile_directory().join("ctl"), dir.path().join(name)).expect("a link");
        let output = Command::new(dir.path().join("ctl")).arg("--version").output().expect("it runs");
        assert_eq!(output.status.code(), Some(1));
        assert!(String::from_utf8_lossy(&output.stderr).contains(&*dir.path().join("wherry").to_string_lossy()));
    }
}
