//! The build of the tests follows the contents of files, whatever their times and the checkout's path are.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

use super::tree::root;

const SCRIPTS: [&str; 4] =
    ["packaging/setup.sh", "tests/scripts/in-build-tree", "tests/scripts/sync-tree", "tests/scripts/compile-and-lint"];

fn checkout_with_scripts() -> anyhow::Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    assert!(Command::new("cp").arg("--parents").args(SCRIPTS).arg(dir.path()).current_dir(root()).status()?.success());
    Ok(dir)
}

/// Runs a program from a new checkout, in which its module is as old as can be. Returns what Cargo and it printed.
fn run_new_checkout(target: &Path, word: Option<&str>) -> anyhow::Result<String> {
    let checkout = checkout_with_scripts()?;
    let path = |name: &str| checkout.path().join(name);
    fs::create_dir(path("src"))?;
    fs::write(path("Cargo.toml"), "[workspace]\n[package]\nname = 'sample'\nedition = '2024'\n")?;
    fs::write(path("src/main.rs"), "mod word; fn main() { eprint!(\"{}\", word::WORD) }")?;
    if let Some(word) = word {
        fs::write(path("src/word.rs"), format!("pub const WORD: &str = {word:?};"))?;
        File::open(path("src/word.rs"))?.set_modified(UNIX_EPOCH)?;
    }
    let mut run = Command::new(path(SCRIPTS[1]));
    run.args(["cargo", "run", "--offline"]).env("CARGO_TARGET_DIR", target).env_remove("WHERRY_UPDATE_EXPECT");
    Ok(String::from_utf8(run.output()?.stderr)?)
}

#[test]
fn only_a_change_of_content_compiles_again() -> anyhow::Result<()> {
    let target = tempfile::tempdir()?;
    for (word, compiles) in [("one", true), ("one", false), ("two", true), ("one", true), ("one", false)] {
        let printed = run_new_checkout(target.path(), Some(word))?;
        assert!(printed.ends_with(word), "{printed}");
        assert_eq!(printed.contains("Compiling"), compiles, "{printed}");
    }
    let printed = run_new_checkout(target.path(), None)?;
    assert!(printed.contains("E0583"), "a removed file was still found: {printed}");
    Ok(())
}

#[test]
fn updated_transcripts_come_back_but_overwrite_no_edit() -> anyhow::Result<()> {
    let (checkout, target) = (checkout_with_scripts()?, tempfile::tempdir()?);
    let path = |name: &str| checkout.path().join(name);
    fs::write(path("updated"), "old")?;
    fs::write(path("edited"), "old")?;
    let mut run = Command::new(path(SCRIPTS[1]));
    run.args(["sh", "-c", "printf new | tee updated edited; printf mine >\"$0\""]).arg(path("edited"));
    let output = run.env("CARGO_TARGET_DIR", target.path()).env("WHERRY_UPDATE_EXPECT", "").output()?;
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert_eq!([fs::read_to_string(path("updated"))?, fs::read_to_string(path("edited"))?], ["new", "mine"]);
    Ok(())
}
