//! Formats durations, lists and exit statuses for users.

use proto_model::compat::causes::Cause;
pub use proto_model::duration::span;
use proto_model::revision::Wall;
use proto_model::task_state::TaskStatus;

pub fn ago(at: Wall, now: Wall) -> String {
    match now.0.saturating_sub(at.0) {
        0..1000 => "just now".to_owned(),
        ms => format!("{} ago", span(ms)),
    }
}

/// `a, b, c and 2 more`
pub fn first_few(names: impl IntoIterator<Item = impl ToString>, shown: usize) -> String {
    let mut names = names.into_iter();
    let named = Vec::from_iter(names.by_ref().take(shown).map(|name| name.to_string())).join(", ");
    match names.count() {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// `exit code 137 (SIGKILL), killed for memory: ...`
pub fn describe_exit(status: &TaskStatus) -> String {
    let mut words = match status.exit_code {
        Some(code) => format!("exit code {code}{}", signal_suffix(code)),
        None => "exit code unknown".to_owned(),
    };
    if status.oom_killed {
        words.push_str(", out of memory");
    }
    // Skip the agent's message if it only repeats the exit code.
    let says_more = |code: i32| status.cause() != Cause::Exit(code);
    if !status.message.is_empty() && status.exit_code.is_none_or(says_more) {
        words.push_str(": ");
        words.push_str(&status.message);
    }
    words
}

/// Names the signal for common exit codes of the form 128 + signal.
fn signal_suffix(code: i32) -> &'static str {
    match code {
        129 => " (SIGHUP)",
        130 => " (SIGINT)",
        134 => " (SIGABRT)",
        135 => " (SIGBUS)",
        137 => " (SIGKILL)",
        139 => " (SIGSEGV)",
        143 => " (SIGTERM)",
        _ => "",
    }
}
