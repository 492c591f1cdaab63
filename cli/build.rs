//! Packs the manual for `ctl mcp`, and finds the commit for `--version`.
//!
//! The variable `WHERRY_COMMIT` gives it for sources outside a Git repository.

use std::io::{self, Write};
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

/// In the form that `cli_ctl::manual::register` takes.
fn pack_manual(to: &Path) -> io::Result<()> {
    let (docs, mut pages) = (Path::new("../docs"), vec!["tutorial.md".to_owned()]);
    println!("cargo:rerun-if-changed=../docs/tutorial.md");
    for part in ["guides", "reference"] {
        println!("cargo:rerun-if-changed=../docs/{part}");
        for entry in std::fs::read_dir(docs.join(part))? {
            pages.push(format!("{part}/{}", entry?.file_name().to_string_lossy()));
        }
    }
    pages.retain(|page| Path::new(page).extension().is_some_and(|ending| ending == "md"));
    pages.sort();
    let mut archive = flate2::write::GzEncoder::new(std::fs::File::create(to)?, flate2::Compression::default());
    for page in pages {
        write!(archive, "\0{page}\n{}", std::fs::read_to_string(docs.join(&page))?)?;
    }
    archive.finish().map(drop)
}

fn main() -> io::Result<()> {
    println!("cargo:rerun-if-env-changed=WHERRY_COMMIT");
    let commit = std::env::var("WHERRY_COMMIT").ok().or_else(checked_out).unwrap_or_default();
    println!("cargo:rustc-env=WHERRY_COMMIT={commit}");
    pack_manual(&Path::new(&std::env::var_os("OUT_DIR").unwrap_or_default()).join("manual.gz"))
}
