//! Starts the server and the agent as processes that outlive ctl, where there is no systemd or `--dir` is given.
//!
//! Signals a process only if its command line contains the expected data directory.

use std::ffi::{OsStr, OsString};
use std::fs::{DirBuilder, OpenOptions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::layout::{Layout, Role};
use crate::exit::{Exit, Failure, cannot};
use crate::process::file_id;

/// How long to wait for a process to exit after SIGTERM.
const GONE_DEADLINE: Duration = Duration::from_secs(40);
const POLL: Duration = Duration::from_millis(50);
/// It takes two crashes to blame a command of the log, so this is enough for four such commands.
const PREPARE_RUNS_MAX: u32 = 9;

/// How a process is started, apart from its program file.
#[derive(Debug, Clone, Default)]
pub struct Launch {
    pub words: Vec<OsString>,
    /// Empty for ctl's own.
    environment: Vec<OsString>,
}

impl Launch {
    pub fn new(words: Vec<OsString>) -> Launch {
        Launch { words, environment: Vec::new() }
    }

    /// As a running process was started.
    pub fn of(process: i32) -> Launch {
        let list = |file: &str| {
            let bytes = std::fs::read(format!("/proc/{process}/{file}")).unwrap_or_default();
            let entries = bytes.strip_suffix(&[0]).into_iter().flat_map(|all| all.split(|byte| *byte == 0));
            entries.map(|entry| OsStr::from_bytes(entry).to_owned()).collect::<Vec<_>>()
        };
        Launch { words: list("cmdline").into_iter().skip(1).collect(), environment: list("environ") }
    }

    pub fn value_of(&self, flag: &str) -> Option<&str> {
        self.words.iter().skip_while(|word| *word != flag).nth(1)?.to_str()
    }
}

/// Finds the multi-call binary `wherry`: this executable, or the one in the same directory.
pub fn program() -> Result<PathBuf, Failure> {
    let own = std::env::current_exe().map_err(|e| Failure::refused(format!("cannot find ctl's executable: {e}")))?;
    if own.file_name().is_some_and(|name| name == "wherry") {
        return Ok(own);
    }
    let beside = own.with_file_name("wherry");
    if beside.is_file() {
        return Ok(beside);
    }
    Err(Failure::refused(format!(
        "{} contains only ctl; a host needs the `wherry` binary, which includes the server and the agent",
        own.display()
    ))
    .hint("get `wherry` from a release tarball, or build it with `make dist`"))
}

/// Creates the host's directories with mode 0700.
pub fn make_dirs(layout: &Layout) -> Result<(), Failure> {
    let key_dir = layout.key.parent().unwrap_or(Path::new("/"));
    for dir in [&layout.server, &layout.agent, &layout.run, &layout.log, &key_dir.to_owned()] {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(cannot("make", dir))?;
    }
    Ok(())
}

/// The pid from the role's pid file, if that process still runs with the role's data directory.
pub fn running(layout: &Layout, role: Role) -> Option<i32> {
    let text = std::fs::read_to_string(layout.pid_file(role)).ok()?;
    let process: i32 = text.trim().parse().ok()?;
    let line = std::fs::read(format!("/proc/{process}/cmdline")).ok()?;
    let named = layout.data_dir(role).as_os_str().as_encoded_bytes();
    line.split(|byte| *byte == 0).any(|word| word == named).then_some(process)
}

/// Starts a program unless the same executable runs with the same addresses. Stops another first; containers keep
/// running.
pub async fn begin(layout: &Layout, role: Role, program: &Path, launch: &Launch) -> Result<Option<Child>, Failure> {
    if let Some(process) = running(layout, role) {
        // A server ignores `--join` once it has joined.
        let addresses: &[&str] = if role == Role::Server { &["--listen", "--advertise"] } else { &["--join"] };
        let present = Launch::of(process);
        if is_from(process, program) && addresses.iter().all(|flag| present.value_of(flag) == launch.value_of(flag)) {
            return Ok(None);
        }
        stop(layout, role, process).await?;
    }
    if role == Role::Agent {
        super::agent_files::forget_session(layout)?;
    }
    let path = layout.log_file(role);
    let log = OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
    let log = log.map_err(cannot("write", &path))?;
    let log_too = log.try_clone().map_err(cannot("write", &path))?;
    let mut command = Command::new(program);
    // argv[0] selects the program. A separate process group keeps Ctrl-C from reaching it.
    command.arg0(role.program()).args(&launch.words).process_group(0);
    if !launch.environment.is_empty() {
        command.env_clear().envs(launch.environment.iter().filter_map(|entry| entry.to_str()?.split_once('=')));
    }
    command.stdin(Stdio::null()).stdout(log).stderr(log_too).current_dir("/");
    crate::process::bound_log(&mut command);
    // A token is passed in a file, to the one program that it is for.
    command.env_remove("WHERRY_TOKEN").env_remove("WHERRY_TOKEN_FILE");
    let child = command.spawn().map_err(cannot("start", program))?;
    let pid_file = layout.pid_file(role);
    std::fs::write(&pid_file, format!("{}\n", child.id())).map_err(cannot("write", &pid_file))?;
    Ok(Some(child))
}

/// What a subcommand of `orchestrator` has printed.
#[derive(Debug)]
pub struct Prepared {
    pub notes: String,
    /// After `recover`: the hosts of the servers that have to join again.
    pub other_servers: Vec<String>,
}

/// Runs a subcommand of `orchestrator` on the stopped server's files. One that crashes is run again: after a few
/// crashes it names the log entry at fault, or leaves it out if it was told to.
pub fn prepare_server(layout: &Layout, words: &[&OsStr]) -> Result<Prepared, Failure> {
    let (program, mut runs) = (program()?, 0);
    loop {
        let output =
            Command::new(&program).arg0(Role::Server.program()).args(layout.server_words(None)).args(words).output();
        let output = output.map_err(cannot("start", &program))?;
        let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if output.status.success() {
            let other_servers = String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect();
            return Ok(Prepared { notes: said, other_servers });
        }
        let has_crashed = output.status.code().is_none();
        let cause = match has_crashed {
            true => said.lines().find_map(|line| line.strip_prefix("warning: ")),
            false => said.split_once("error: ").map(|(_, cause)| cause),
        };
        runs += 1;
        if let Some(cause) = cause {
            return Err(Failure::refused(cause));
        } else if !has_crashed || runs == PREPARE_RUNS_MAX {
            return Err(Failure::refused(format!("the orchestrator exited ({})", output.status)).lines([said]));
        }
    }
}

/// The id of this host's node or server, if it has one.
pub fn id(layout: &Layout, role: Role) -> Option<String> {
    let file = layout.data_dir(role).join(if role == Role::Server { "server-id" } else { "node-id" });
    Some(std::fs::read_to_string(file).ok()?.trim().to_owned())
}

/// Stops a program, if it runs.
pub async fn end(layout: &Layout, role: Role) -> Result<(), Failure> {
    match running(layout, role) {
        Some(process) => stop(layout, role, process).await,
        None => Ok(()),
    }
}

/// Whether `process` runs this very file, and not an earlier file at the same path.
fn is_from(process: i32, program: &Path) -> bool {
    let its = file_id(format!("/proc/{process}/exe"));
    its.is_some() && its == file_id(program)
}

async fn stop(layout: &Layout, role: Role, process: i32) -> Result<(), Failure> {
    if let Some(pid) = Pid::from_raw(process) {
        // The process may have exited already.
        let _ = kill_process(pid, Signal::TERM);
    }
    let end = Instant::now() + GONE_DEADLINE;
    while running(layout, role) == Some(process) {
        if Instant::now() >= end {
            let message = format!("the previous {} (process {process}) did not stop", role.program());
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_taken_for_ours_only_by_our_data_directory() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let layout = Layout::below(dir.path());
        make_dirs(&layout).expect("makes");
        assert_eq!(running(&layout, Role::Agent), None, "no file");
        let mine = std::process::id();
        std::fs::write(layout.pid_file(Role::Agent), format!("{mine}\n")).expect("writes");
        assert_eq!(running(&layout, Role::Agent), None, "the number belongs to another program now");
        let agent = layout.agent.display().to_string();
        let mut child =
            Command::new("sh").args(["-c", "read line", "sh", &agent]).stdin(Stdio::piped()).spawn().expect("starts");
        std::fs::write(layout.pid_file(Role::Agent), child.id().to_string()).expect("writes");
        // What a process is called is known a moment after it began.
        let begun = std::time::Instant::now();
        let mut found = None;
        while found.is_none() && begun.elapsed() < Duration::from_secs(20) {
            found = running(&layout, Role::Agent);
        }
        let (_, _) = (child.kill(), child.wait());
        assert_eq!(found, i32::try_from(child.id()).ok());
        assert_eq!(running(&layout, Role::Agent), None, "it has ended");
    }
}
