//! ctl's exit codes and its user-facing error type.
//!
//! Every command returns `Result<Exit, Failure>`; `report` in `lib.rs` prints the failure.

use std::fmt;
use std::io;
use std::path::Path;

use compose::Problem;

/// ctl's exit codes. They are part of the interface: scripts rely on them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Success. For commands that wait, the services are also running and healthy.
    Done,
    /// The request was rejected by ctl or the cluster, or it failed.
    Refused,
    /// The command line is wrong.
    Usage,
    /// No server answers.
    Unreachable,
    /// Not finished in time, or its outcome is unknown. Doing it again is safe.
    TimedOut,
    /// An update failed and the earlier version runs again.
    RolledBack,
    /// Ctrl-C while waiting. The cluster still carries out the change.
    Interrupted,
    /// The exit code of a command in a container.
    Command(u8),
}

impl Exit {
    pub fn code(self) -> u8 {
        match self {
            Exit::Done => 0,
            Exit::Refused => 1,
            Exit::Usage => 2,
            Exit::Unreachable => 3,
            Exit::TimedOut => 4,
            Exit::RolledBack => 5,
            Exit::Interrupted => 130,
            Exit::Command(code) => code,
        }
    }

    pub fn of_command(code: i32) -> Exit {
        if code == 0 { Exit::Done } else { Exit::Command(u8::try_from(code).unwrap_or(u8::MAX)) }
    }
}

impl From<Exit> for std::process::ExitCode {
    fn from(exit: Exit) -> Self {
        std::process::ExitCode::from(exit.code())
    }
}

/// What a caller needs to know about a failure. Several that are reported as one have the greatest of their kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum FailureKind {
    Other,
    /// A source's node lacks a program or a capability.
    NodeUnfit,
    /// The cluster answers and goes on with the change, but ctl has waited long enough.
    WaitTimedOut,
    /// A relative path has nothing that could be uploaded.
    PathMissing,
    /// A relative path needs a `--directory`, or has a wrong one.
    DirectoryMode,
    /// Data would no longer be used, which needs `--leave-data`.
    LeavesData,
}

/// A command's error: exit code, message, details and hints.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Failure {
    pub exit: Exit,
    pub kind: FailureKind,
    /// A one-line summary. If empty, nothing is printed (used for a closed pipe).
    pub message: String,
    /// `file:line:col: message` lines, printed first and without a prefix so that editors can parse them.
    pub places: Vec<String>,
    /// More lines, such as the last log lines.
    pub detail: Vec<String>,
    /// What to do, one line each.
    pub hints: Vec<String>,
    /// What `places` says, as data for `-o json`.
    pub problems: Box<[Problem]>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Failure {
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure {
            exit,
            kind: FailureKind::Other,
            message: message.into(),
            places: Vec::new(),
            detail: Vec::new(),
            hints: Vec::new(),
            problems: Box::default(),
        }
    }

    pub fn refused(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Refused, message)
    }

    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, message)
    }

    /// For what runs a server or an agent, on a system that has only the client.
    #[cfg(not(target_os = "linux"))]
    pub fn needs_linux() -> Failure {
        Failure::refused("this command starts a server or an agent, which run on Linux only")
            .hint("run the command on a Linux host, or in a Linux virtual machine")
    }

    #[must_use]
    pub fn of_kind(self, kind: FailureKind) -> Failure {
        Failure { kind, ..self }
    }

    /// Adds a hint on what to do.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hints.push(hint.into());
        self
    }

    /// Adds `file:line:col: message` lines.
    #[must_use]
    pub fn at(mut self, places: impl IntoIterator<Item = String>) -> Failure {
        self.places.extend(places);
        self
    }

    #[must_use]
    pub fn with_problems(self, problems: Vec<Problem>) -> Failure {
        let failure = self.at(problems.iter().map(ToString::to_string));
        Failure { problems: problems.into(), ..failure }
    }

    /// What follows `error:`. A server's message repeats its first problem, which `places` has already shown.
    pub fn headline(&self) -> &str {
        let is_shown = self.problems.iter().any(|problem| problem.message == self.message);
        if is_shown { "the cluster refused the Compose file; see above" } else { &self.message }
    }

    /// Adds detail lines.
    #[must_use]
    pub fn lines(mut self, lines: impl IntoIterator<Item = String>) -> Failure {
        self.detail.extend(lines);
        self
    }
}

/// Words the error of an operation on a file: `cannot VERB PATH: CAUSE`.
pub fn cannot(verb: &str, path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::refused(format!("cannot {verb} {}: {error}", path.display()))
}

/// A broken pipe (`ctl ps | head -1`) exits quietly; other output errors are reported.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Failure::new(Exit::Done, ""),
            _ => Failure::refused(format!("cannot write the output: {error}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_the_documented_ones() {
        let codes = [Exit::Done, Exit::Refused, Exit::Usage, Exit::Unreachable, Exit::TimedOut, Exit::RolledBack];
        assert_eq!(codes.map(Exit::code), [0, 1, 2, 3, 4, 5]);
        assert_eq!(Exit::Interrupted.code(), 130);
    }

    #[test]
    fn a_message_that_repeats_a_problem_is_printed_once() {
        let message = "services.web.ports: port 80 is taken";
        let problem = Problem { path: "compose.yaml".into(), line: 4, col: 5, message: message.into(), hint: None };
        let repeated = Failure::refused(message).with_problems(vec![problem.clone()]);
        assert_eq!(repeated.places, [format!("compose.yaml:4:5: {message}")]);
        assert_eq!(repeated.headline(), "the cluster refused the Compose file; see above");
        assert_eq!(repeated.message, message, "`-o json` keeps the server's message");
        assert_eq!(Failure::refused("a summary").with_problems(vec![problem]).headline(), "a summary");
    }

    #[test]
    fn a_closed_pipe_is_quiet_and_a_full_disk_is_not() {
        let quiet = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!((quiet.exit, quiet.message.as_str()), (Exit::Done, ""));
        assert_eq!(Failure::from(io::Error::from(io::ErrorKind::StorageFull)).exit, Exit::Refused);
    }
}
