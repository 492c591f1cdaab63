//! Formats durations and exit statuses for users.

use proto::cause::Cause;
use proto::revision::Wall;
use proto::task_state::TaskStatus;

/// `850ms`, `12s`, `5m12s`, `3h5m`, `2d4h`.
pub fn span(ms: u64) -> String {
    let s = ms / 1000;
    match s {
        0 => format!("{ms}ms"),
        1..60 => format!("{s}s"),
        60..3600 => format!("{}m{}s", s / 60, s % 60),
        3600..86_400 => format!("{}h{}m", s / 3600, s % 3600 / 60),
        _ => format!("{}d{}h", s / 86_400, s % 86_400 / 3600),
    }
}

pub(crate) fn ago(at: Wall, now: Wall) -> String {
    match now.0.saturating_sub(at.0) {
        0..1000 => "just now".to_owned(),
        ms => format!("{} ago", span(ms)),
    }
}

/// `exit code 137 (SIGKILL), killed for memory: ...`
pub(crate) fn exit_words(status: &TaskStatus) -> String {
    let mut words = match status.exit_code {
        Some(code) => format!("exit code {code}{}", signal_words(code)),
        None => "exit code unknown".to_owned(),
    };
    if status.oom_killed {
        words.push_str(", killed for memory");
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
fn signal_words(code: i32) -> &'static str {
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
