//! The demo: the unchanged shop runs over three hosts, recovers from the loss of one, and nothing is left.

use std::process::{Command, Stdio};

#[test]
fn the_shop_survives_the_loss_of_a_host_and_the_demo_cleans_up() {
    // A short name: the engines' sockets are below it.
    let scratch = tempfile::Builder::new().prefix("").tempdir().expect("a temporary directory");
    let demo = Command::new(env!("CARGO_BIN_EXE_demo")).env("TMPDIR", scratch.path()).stdout(Stdio::piped()).spawn();
    let demo = demo.expect("it is built with the tests");
    let namespace = format!("/run/netns/wt{}-0", demo.id());
    let output = demo.wait_with_output().expect("it ends");
    let screen = String::from_utf8_lossy(&output.stdout);
    println!("{screen}");
    assert!(output.status.success() && screen.contains("ready elsewhere after"));
    let left = Vec::from_iter(scratch.path().read_dir().expect("readable").flatten().map(|entry| entry.file_name()));
    assert!(left.is_empty(), "files are left: {left:?}");
    assert!(!std::path::Path::new(&namespace).exists());
}
