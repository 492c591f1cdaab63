//! Runs `git`, `curl` or a program of OpenSSH as the unprivileged user, with limits on its time and its output.

use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::jail::{Scratch, of_node};
use crate::exit::{Exit, Failure, FailureKind};

/// A poll has the agent's shorter limit.
const DONE_WITHIN: Duration = Duration::from_secs(600);
const OUTPUT_MAX_BYTES: u64 = 64 << 10;

pub(super) fn command(scratch: &Scratch, program: &str) -> Command {
    let mut command = Command::new(program);
    command.uid(scratch.user).gid(scratch.user).current_dir("/").env("HOME", &scratch.home).env("LC_ALL", "C");
    command
}

/// The beginning of what it prints.
pub(super) fn text(command: &mut Command) -> Result<String, Failure> {
    stream(command, |output| Ok(read_prefix(output)))
}

/// Gives its standard output to `read`. If it fails, its standard error is the message.
pub(super) fn stream<T>(
    command: &mut Command,
    read: impl FnOnce(ChildStdout) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let program = command.get_program().to_string_lossy().into_owned();
    let mut child = match command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let package = if program.starts_with("ssh") { "openssh-client" } else { &program };
            let failure = Failure::new(Exit::Unreachable, format!("{program} is not installed"));
            return Err(failure
                .of_kind(FailureKind::NodeUnfit)
                .hint(format!("install the package {package} on that host")));
        }
        child => child.map_err(of_node(&format!("start {program}")))?,
    };
    let (pid, output, errors) = (Pid::from_child(&child), child.stdout.take(), child.stderr.take());
    let (read, said, is_late) = std::thread::scope(|scope| {
        let (ended, end) = channel::<()>();
        // The child is waited for only afterwards, so the id stays its own.
        let is_late = scope.spawn(move || {
            end.recv_timeout(DONE_WITHIN) == Err(RecvTimeoutError::Timeout) && kill_process(pid, Signal::KILL).is_ok()
        });
        let said = scope.spawn(|| errors.map(read_prefix).unwrap_or_default());
        let read = output.map(read);
        if !matches!(read, Some(Ok(_))) {
            let _ = kill_process(pid, Signal::KILL);
        }
        let said = said.join().unwrap_or_default();
        drop(ended);
        (read, said, is_late.join().unwrap_or_default())
    });
    let status = child.wait().map_err(of_node(&format!("wait for {program}")))?;
    if is_late {
        return Err(Failure::refused(format!("{program} has not finished within {} s", DONE_WITHIN.as_secs())));
    }
    let read = read.transpose()?.filter(|_| status.success());
    // In Wherry's messages, backticks mark a command that the reader is advised to run.
    let lines = Vec::from_iter(said.lines().map(|line| line.trim().replace('`', "'")).filter(|line| !line.is_empty()));
    let said = if lines.is_empty() { status.to_string() } else { lines[..lines.len().min(4)].join(" ") };
    read.ok_or_else(|| Failure::refused(format!("{program}: {said}")))
}

/// Closes the pipe then, which ends a program that goes on writing.
fn read_prefix(pipe: impl Read) -> String {
    let mut bytes = Vec::new();
    let _ = pipe.take(OUTPUT_MAX_BYTES).read_to_end(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}
