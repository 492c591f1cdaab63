//! Finds the commit for `--version`. The variable `WHERRY_COMMIT` gives it for sources outside a Git repository.

use std::path::Path;
use std::process::Command;

fn rev_parse(arguments: &[&str]) -> Option<String> {
    // With --git-dir, a repository that merely contains these sources is not asked.
    let output = Command::new("git").args(["--git-dir=../.git", "rev-parse"]).args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn checked_out() -> Option<String> {
    for name in ["HEAD", "refs/heads", "reftable"] {
        let path = rev_parse(&["--git-path", name])?;
        // A missing path would count as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo:rerun-if-changed={path}");
        }
    }
    rev_parse(&["--short=8", "HEAD"])
}

fn main() {
    println!("cargo:rerun-if-env-changed=WHERRY_COMMIT");
    let commit = std::env::var("WHERRY_COMMIT").ok().or_else(checked_out).unwrap_or_default();
    println!("cargo:rustc-env=WHERRY_COMMIT={commit}");
}
