//! Formats durations, lists and exit statuses for users.

use proto_model::command;
use proto_model::compat::causes::Cause;
pub use proto_model::duration::span;
use proto_model::revision::Wall;
use proto_model::task_state::TaskStatus;

use crate::model::Project;
use crate::model::images::{BACKUPS_SPARED_MS, UpdateBackup, UpdateSnapshot};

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

/// How to restore the backups from before the image updates that a return from release `of` to release `to` takes
/// away; `None` if there are none that are still spared.
pub fn restore_advice(project: &Project, to: u64, of: u64, wall: Wall) -> Option<String> {
    let command = |one: &UpdateSnapshot| {
        let id = format!("{:.8}", one.id);
        format!("`{}`", command!("ctl backup restore {} --snapshot {} --target {}", project.name, id, one.target))
    };
    let commands = |backup: &UpdateBackup| {
        format!("{} (taken {})", first_few(backup.snapshots.iter().map(command), 4), ago(backup.at, wall))
    };
    let mut backups = project.backups_before_updates(to, of);
    backups.retain(|backup| wall.0.saturating_sub(backup.at.0) < BACKUPS_SPARED_MS);
    Some(match backups[..] {
        [] => return None,
        [only] => format!("run {}", commands(only)),
        [last, .., first] => format!(
            "run {} for the data from before release {}, the first update that failed, or {} for that from before \
             release {}",
            commands(first),
            first.release,
            commands(last),
            last.release
        ),
    })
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
