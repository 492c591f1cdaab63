//! Starts the server and the agent, through systemd or as processes that outlive ctl.
//!
//! Signals a process only if its command line contains the expected data directory.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{Instant, sleep};

use super::layout::{Layout, Role};
use super::units::UnitFile;
use crate::exit::{Exit, Failure};
use crate::process::{file_id, log_tail};

/// How long to wait for a process to exit after SIGTERM.
const GONE_DEADLINE: Duration = Duration::from_secs(40);
const POLL: Duration = Duration::from_millis(50);

/// The result of `begin`.
#[derive(Debug)]
pub enum StartedProgram {
    Started(Child),
    /// The same executable was already running.
    Runs,
}

fn trouble(what: &str, path: &Path, e: &io::Error) -> Failure {
    Failure::refused(format!("cannot {what} {}: {e}", path.display()))
}

/// Finds the multi-call binary `wherry`: this executable, or the one in the same directory.
pub fn program() -> Result<PathBuf, Failure> {
    let own =
        std::env::current_exe().map_err(|e| Failure::refused(format!("ctl cannot find its own program file: {e}")))?;
    if own.file_name().is_some_and(|name| name == "wherry") {
        return Ok(own);
    }
    let beside = own.with_file_name("wherry");
    if beside.is_file() {
        return Ok(beside);
    }
    Err(Failure::refused(format!("{} is only ctl: a host needs `wherry`, which has all programs in it", own.display()))
        .hint("take it from the tarball of a release, or from `make dist`"))
}

/// Creates the host's directories with mode 0700.
pub fn make_dirs(layout: &Layout) -> Result<(), Failure> {
    let key_dir = layout.key.parent().unwrap_or(Path::new("/"));
    for dir in [&layout.server, &layout.agent, &layout.run, &layout.log, &key_dir.to_owned()] {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|e| trouble("make", dir, &e))?;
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

/// Starts a program unless the same executable already runs. Stops a different one first; containers keep running.
pub async fn begin(
    layout: &Layout,
    role: Role,
    program: &Path,
    words: &[std::ffi::OsString],
) -> Result<StartedProgram, Failure> {
    if let Some(process) = running(layout, role) {
        if is_from(process, program) && (role == Role::Server || has_same_servers(process, words)) {
            return Ok(StartedProgram::Runs);
        }
        stop(layout, role, process).await?;
    }
    let path = layout.log_file(role);
    let log = OpenOptions::new().create(true).append(true).mode(0o600).open(&path);
    let log = log.map_err(|e| trouble("write", &path, &e))?;
    let log_too = log.try_clone().map_err(|e| trouble("write", &path, &e))?;
    let mut command = Command::new(program);
    // argv[0] selects the program. A separate process group keeps Ctrl-C from reaching it.
    command.arg0(role.program()).args(words).process_group(0);
    command.stdin(Stdio::null()).stdout(log).stderr(log_too).current_dir("/");
    crate::process::bound_log(&mut command);
    // A token is passed in a file, to the one program that it is for.
    command.env_remove("WHERRY_TOKEN").env_remove("WHERRY_TOKEN_FILE");
    let child = command.spawn().map_err(|e| trouble("start", program, &e))?;
    let pid_file = layout.pid_file(role);
    std::fs::write(&pid_file, format!("{}\n", child.id())).map_err(|e| trouble("write", &pid_file, &e))?;
    Ok(StartedProgram::Started(child))
}

/// Whether a running agent was told the same servers. After a restore they may be on other hosts.
fn has_same_servers(process: i32, words: &[std::ffi::OsString]) -> bool {
    let line = std::fs::read_to_string(format!("/proc/{process}/cmdline")).unwrap_or_default();
    let wanted = words.iter().skip_while(|word| *word != "--join").nth(1).and_then(|word| word.to_str());
    line.split('\0').skip_while(|word| *word != "--join").nth(1) == wanted
}

/// Runs a subcommand of `orchestrator` on the stopped server's files. Returns what it says.
pub fn prepare_server(layout: &Layout, words: &[&std::ffi::OsStr]) -> Result<String, Failure> {
    let program = program()?;
    let output =
        Command::new(&program).arg0(Role::Server.program()).args(layout.server_words(None)).args(words).output();
    let output = output.map_err(|e| trouble("start", &program, &e))?;
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    match said.split_once("error: ") {
        _ if output.status.success() => Ok(said),
        Some((_, cause)) => Err(Failure::refused(cause)),
        None => Err(Failure::refused(format!("the orchestrator ended ({})", output.status)).lines([said])),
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
            let message = format!("the earlier {} (process {process}) does not stop", role.program());
            return Err(Failure::new(Exit::TimedOut, message));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// Polls until `holds` succeeds. Fails if one of the started programs exits, or on timeout, with the log of the last.
pub async fn until(
    layout: &Layout,
    started: &mut [(Role, StartedProgram)],
    within: Duration,
    what: &str,
    mut holds: impl AsyncFnMut() -> Result<(), String>,
) -> Result<(), Failure> {
    let end = Instant::now() + within;
    let with_log = |failure: Failure, role| {
        let log = layout.log_file(role);
        failure.lines(log_tail(&log)).hint(format!("see {}", log.display()))
    };
    loop {
        let Err(why) = holds().await else { return Ok(()) };
        for (role, begun) in started.iter_mut() {
            if let StartedProgram::Started(child) = begun
                && let Ok(Some(status)) = child.try_wait()
            {
                let _ = std::fs::remove_file(layout.pid_file(*role));
                return Err(with_log(Failure::refused(format!("the {} ended ({status})", role.program())), *role));
            }
        }
        if Instant::now() >= end {
            let failure =
                Failure::new(Exit::TimedOut, format!("{what}: timed out after {} s: {why}", within.as_secs()));
            return Err(match started.last() {
                Some((role, _)) => with_log(failure, *role),
                None => failure,
            });
        }
        sleep(POLL).await;
    }
}

// === The service manager ===

/// Installs the systemd units with the `install` script next to the executable.
pub fn install(program: &Path) -> Result<(), Failure> {
    let installer = program.with_file_name("install");
    if !installer.is_file() {
        return Err(Failure::refused("the systemd units are not installed, and `install` is not next to this program")
            .hint("run this from the unpacked tarball, or use --dir DIR for plain processes"));
    }
    run(Command::new(&installer))
}

/// Writes the units' configuration files. Refuses to overwrite different content, unless `replaced` is set.
pub fn write(files: &[UnitFile]) -> Result<(), Failure> {
    for file in files {
        let path = Path::new(file.path);
        match std::fs::read_to_string(path) {
            Ok(present) if present == file.content => continue,
            Ok(_) if !file.replaced => {
                return Err(Failure::refused(format!("{} exists already, with other content", file.path))
                    .hint(format!("remove the file, or replace its content by:\n{}", file.content)));
            }
            _ => {}
        }
        let dir = path.parent().unwrap_or(Path::new("/"));
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(|e| trouble("make", dir, &e))?;
        let mut open = OpenOptions::new();
        let opened: io::Result<File> = open.create(true).write(true).truncate(true).mode(0o600).open(path);
        opened.and_then(|mut f| f.write_all(file.content.as_bytes())).map_err(|e| trouble("write", path, &e))?;
    }
    Ok(())
}

/// Enables and starts the systemd units.
pub fn enable(units: &[&str]) -> Result<(), Failure> {
    let systemctl = |words: &[&str]| {
        let mut command = Command::new("systemctl");
        command.args(words).args(if words == ["daemon-reload"] { &[][..] } else { units });
        command
    };
    run(systemctl(&["daemon-reload"]))?;
    run(systemctl(&["enable"]))?;
    // `restart` instead of `start`, so that a running unit picks up a new version.
    run(systemctl(&["restart"]))
}

/// Stops the server's unit, if it is installed.
pub fn stop_server_unit() -> Result<(), Failure> {
    let mut command = Command::new("systemctl");
    command.args(["stop", "wherry-server"]);
    if Path::new(super::units::SERVER_UNIT).is_file() { run(command) } else { Ok(()) }
}

/// Stops and disables all systemd units.
pub fn disable() -> Result<(), Failure> {
    let mut command = Command::new("systemctl");
    command.args(["disable", "--now", "wherry-agent", "wherry-dataplane", "wherry-server"]);
    run(command)
}

fn run(mut command: Command) -> Result<(), Failure> {
    let name = command.get_program().to_string_lossy().into_owned();
    // Capture the output, to keep it out of ctl's stdout.
    let output = command.stdin(Stdio::null()).env_remove("WHERRY_TOKEN").output();
    let output = output.map_err(|e| Failure::refused(format!("{name} cannot be started: {e}")))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(Failure::refused(format!("{name} failed ({})", output.status)).lines(said.lines().map(|l| format!("  | {l}"))))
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
        let mut child = Command::new("sh").args(["-c", "sleep 60", "sh", &agent]).spawn().expect("starts");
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

    #[tokio::test]
    async fn a_program_that_ends_is_told_with_its_last_words() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let layout = Layout::below(dir.path());
        make_dirs(&layout).expect("makes");
        std::fs::write(layout.log_file(Role::Server), "first\nport 7420 is taken\n").expect("writes");
        let server = StartedProgram::Started(Command::new("false").spawn().expect("starts"));
        let mut started = [(Role::Server, server), (Role::Agent, StartedProgram::Runs)];
        let never = async || Err("not yet".to_owned());
        let patience = Duration::from_secs(20);
        let failure = until(&layout, &mut started, patience, "ready", never).await.expect_err("it has ended");
        assert!(failure.message.starts_with("the orchestrator ended"), "{}", failure.message);
        assert_eq!(failure.detail, ["  | first", "  | port 7420 is taken"]);
    }

    #[test]
    fn a_file_of_somebody_elses_is_not_written_over() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path: &'static str = dir.path().join("env").display().to_string().leak();
        let wanted = |content: &str, replaced| UnitFile { path, content: content.to_owned(), replaced };
        write(&[wanted("A=1\n", false)]).expect("is new");
        write(&[wanted("A=1\n", false)]).expect("is the same");
        let refused = write(&[wanted("A=2\n", false)]).expect_err("says otherwise");
        assert!(refused.message.contains("with other content"), "{}", refused.message);
        write(&[wanted("A=2\n", true)]).expect("a token is replaced");
        assert_eq!(std::fs::read_to_string(path).expect("is there"), "A=2\n");
    }
}
