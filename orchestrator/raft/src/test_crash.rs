//! Crashes the process on chosen commands, for the tests of recovery. Release builds do not contain this module.
//!
//! `WHERRY_TEST_CRASH=HOW:TEXT` in the server's environment chooses the commands whose encoding contains TEXT. HOW is
//! `panic`, `segv` or `overflow`.

use std::hint::black_box;
use std::sync::LazyLock;

use rustix::process::{Signal, getpid, kill_process};

static CHOICE: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("WHERRY_TEST_CRASH").ok());

pub(super) fn if_chosen(command: &[u8]) {
    let Some((how, text)) = CHOICE.as_deref().and_then(|choice| choice.split_once(':')) else { return };
    if text.is_empty() || !command.windows(text.len()).any(|part| part == text.as_bytes()) {
        return;
    }
    match how {
        // The standard library's handler takes the first one, and then restores the default action.
        "segv" => loop {
            let _ = kill_process(getpid(), Signal::SEGV);
        },
        "overflow" => recurse(&[0; 1024]),
        _ => panic!("WHERRY_TEST_CRASH has chosen this command"),
    }
}

fn recurse(frame: &[u8; 1024]) {
    let own = black_box(*frame);
    if own[0] == 0 {
        recurse(&own);
    }
    black_box(&own);
}
