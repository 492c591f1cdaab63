//! Runs commands as root on one host, through the system's `ssh` and with its configuration. All calls block.
//!
//! Secrets go through standard input, and never into a command line on either side.

use std::io::{self, Read};
use std::net::IpAddr;
use std::process::{Command, Stdio};

use zeroize::Zeroizing;

use proto::command;

use crate::exit::{Exit, Failure};
use crate::session::Session;

/// The exit code of `ssh` for its own errors.
const SSH_FAILED: i32 = 255;
/// A login script may print before the command does.
const OUTPUT_MARK: &str = "-- wherry --";
const PASSWORD_ATTEMPTS: usize = 3;
const LINES_SHOWN: usize = 25;

#[derive(Debug)]
pub struct Ssh {
    pub destination: String,
    /// As `uname -m` prints it.
    pub arch: String,
    /// The host's own address, at which the connection arrived.
    pub address: Option<IpAddr>,
    privilege: Privilege,
    /// Holds the socket by which all commands share one connection, and so one login.
    control: tempfile::TempDir,
}

enum Privilege {
    Login,
    Sudo,
    SudoWithPassword(Zeroizing<Vec<u8>>),
}

impl std::fmt::Debug for Privilege {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if matches!(self, Privilege::Login) { "login" } else { "sudo" })
    }
}

#[derive(Debug)]
pub struct Answer {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Ssh {
    /// Logs in, and asks for the password of sudo if that needs one.
    pub fn connect(session: &mut Session, destination: &str) -> Result<Ssh, Failure> {
        if destination.is_empty() || destination.starts_with('-') || destination.contains(char::is_whitespace) {
            return Err(Failure::usage(format!("`{destination}` is not a valid SSH destination"))
                .hint("use the form USER@HOST or ssh://USER@HOST:PORT"));
        }
        // The path of a socket must be short, and on macOS that of the temporary directory is not.
        let control = if cfg!(unix) { tempfile::tempdir_in("/tmp") } else { tempfile::tempdir() };
        let control =
            control.map_err(|error| Failure::refused(format!("cannot create a temporary directory: {error}")))?;
        let (destination, privilege) = (destination.to_owned(), Privilege::Login);
        let mut ssh = Ssh { destination, arch: String::new(), address: None, privilege, control };
        let facts = ssh.ok("inspecting the host", "uname -sm && id -u && echo $SSH_CONNECTION", io::empty())?.out;
        let words: Vec<&str> = facts.split_whitespace().collect();
        let ["Linux", arch, user, ..] = words[..] else {
            return Err(Failure::refused(format!("{} does not run Linux", ssh.destination)));
        };
        (ssh.arch, ssh.address) = (arch.to_owned(), words.get(5).and_then(|address| address.parse().ok()));
        if user != "0" {
            ssh.become_root(session)?;
        }
        Ok(ssh)
    }

    fn become_root(&mut self, session: &mut Session) -> Result<(), Failure> {
        self.privilege = Privilege::Sudo;
        let mut answer = self.run("true", io::empty())?;
        let mut hint = "log in as root, or as a user who may use sudo";
        for _ in 0..PASSWORD_ATTEMPTS {
            if answer.code == 0 || !["password", "uthentication"].iter().any(|word| answer.err.contains(word)) {
                break;
            }
            let prompt = || session.terminal.say_inline(&format!("[sudo] password for {}: ", self.destination));
            let Some(line) = crate::tty::hidden_line(prompt) else {
                hint = "sudo needs a password on that host; run ctl in a terminal so that it can prompt you";
                break;
            };
            let typed = line.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
            self.privilege = Privilege::SudoWithPassword(Zeroizing::new([typed, b"\n"].concat()));
            answer = self.run("true", io::empty())?;
        }
        if answer.code == 0 { Ok(()) } else { Err(self.failure("becoming root", &answer).hint(hint)) }
    }

    /// The name or address that ssh connects to, after its configuration.
    pub fn host_name(&self) -> Option<String> {
        let shown = Command::new("ssh").args(["-G", "--", &self.destination]).stdin(Stdio::null()).output().ok()?;
        String::from_utf8_lossy(&shown.stdout).lines().find_map(|line| Some(line.strip_prefix("hostname ")?.to_owned()))
    }

    fn command(&self) -> Command {
        let mut command = Command::new("ssh");
        command.args(["-T", "-o", "ConnectTimeout=30", "-o", "ServerAliveInterval=15", "-o", "RemoteCommand=none"]);
        // OpenSSH for Windows cannot share connections.
        if cfg!(unix) {
            command
                .args(["-o", "ControlMaster=auto", "-o", "ControlPersist=600", "-S"])
                .arg(self.control.path().join("s"));
        }
        command
    }

    /// Runs a script for `sh`. Fails only if ssh itself does.
    pub fn run(&self, script: &str, input: impl Read + Send) -> Result<Answer, Failure> {
        // The login shell may be any; it only has to read one quoted word. A hint's quoting may need `$(...)`.
        let script = format!("echo {OUTPUT_MARK}; PATH=$PATH:/usr/sbin:/sbin; {script}");
        let quoted = shlex::try_quote(&script).map_err(|error| Failure::refused(format!("cannot run ssh: {error}")))?;
        let shell = format!("sh -c {quoted}");
        let (line, password) = match &self.privilege {
            Privilege::Login => (shell, &[][..]),
            Privilege::Sudo => (format!("env LC_ALL=C sudo -n {shell}"), &[][..]),
            // With -k it always reads the password, which the command would get otherwise.
            Privilege::SudoWithPassword(password) => (format!("env LC_ALL=C sudo -k -S -p '' {shell}"), &password[..]),
        };
        let mut command = self.command();
        command
            .args(["--", &self.destination, &line])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let cannot = |error| Failure::refused(format!("cannot run ssh: {error}")).hint("install the OpenSSH client");
        let mut child = command.spawn().map_err(cannot)?;
        let (stdin, mut input) = (child.stdin.take(), password.chain(input));
        let output = std::thread::scope(|scope| {
            // If the command ends before it has read all, its exit code tells why.
            scope.spawn(move || stdin.map(|mut stdin| io::copy(&mut input, &mut stdin)));
            child.wait_with_output()
        });
        let output = output.map_err(cannot)?;
        let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        let begun = out.split_once(&format!("{OUTPUT_MARK}\n")).map(|(_, out)| out.to_owned());
        let answer =
            Answer { code: output.status.code().unwrap_or(SSH_FAILED), out: begun.clone().unwrap_or_default(), err };
        match (answer.code, begun) {
            (SSH_FAILED, None) => Err(Failure { exit: Exit::Unreachable, ..self.failure("logging in", &answer) }
                .hint(format!("check that `{}` works", command!("ssh {}", self.destination)))),
            (SSH_FAILED, Some(_)) => Err(Failure { exit: Exit::TimedOut, ..self.failure("the connection", &answer) }
                .hint("the command may still be running on the host; it is safe to run the same command again")),
            // Such as the message of a cloud image that root may not log in.
            (_, None) => Ok(Answer { code: answer.code.max(1), err: out + &answer.err, ..answer }),
            _ => Ok(answer),
        }
    }

    /// Runs a script that must succeed. `what` names it in the error.
    pub fn ok(&self, what: &str, script: &str, input: impl Read + Send) -> Result<Answer, Failure> {
        let answer = self.run(script, input)?;
        if answer.code == 0 { Ok(answer) } else { Err(self.failure(what, &answer)) }
    }

    pub fn failure(&self, what: &str, answer: &Answer) -> Failure {
        let lines =
            Vec::from_iter(answer.err.lines().map(|line| format!("  | {}", crate::output::table::one_line(line))));
        let last = lines.len().saturating_sub(LINES_SHOWN);
        Failure::refused(format!("{}: {what} failed", self.destination)).lines(lines.into_iter().skip(last))
    }
}

impl Drop for Ssh {
    fn drop(&mut self) {
        if self.control.path().join("s").exists() {
            // Otherwise the shared connection ends by itself.
            let _ = self.command().args(["-O", "exit", "--", &self.destination]).stdin(Stdio::null()).output();
        }
    }
}
