//! Runs a host's programs either as systemd units or as plain processes, and waits for them in the same way.

use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use proto::command;

use super::layout::{Layout, Role};
use super::processes::{self, Launch};
use super::{agent_files, systemd};
use crate::exit::{Exit, Failure};
use crate::output::Terminal;
use crate::process::log_tail;
use crate::time::now_ms;

const POLL_PROCESSES: Duration = Duration::from_millis(50);
/// Each look at a unit runs `systemctl`.
const POLL_UNITS: Duration = Duration::from_millis(500);
/// After this long, a wait says what it is for.
const EXPLAIN_AFTER: Duration = Duration::from_secs(4);

#[derive(Debug, Clone)]
pub struct Supervisor {
    pub layout: Layout,
    pub has_units: bool,
}

/// A program that `start` was asked for.
#[derive(Debug)]
pub enum Started {
    Process(Child),
    /// The same executable was running already.
    Runs,
    Unit {
        at_unix_s: u64,
    },
}

impl Supervisor {
    /// `dir` is `--dir`, made absolute.
    pub fn of(dir: Option<PathBuf>) -> Supervisor {
        let has_units = dir.is_none() && systemd::is_running();
        Supervisor { layout: dir.map_or_else(Layout::of_system, |dir| Layout::below(&dir)), has_units }
    }

    /// With the data directories that the user has given to the units.
    pub fn with_configured_dirs(mut self) -> Result<Supervisor, Failure> {
        if self.has_units {
            let config = systemd::read_config()?;
            self.layout.server = config.data_dir(Role::Server).map_or(self.layout.server, Into::into);
            self.layout.agent = config.data_dir(Role::Agent).map_or(self.layout.agent, Into::into);
        }
        Ok(self)
    }

    /// Such a data directory may also hold files that are not Wherry's, so ctl never removes it.
    pub fn is_chosen_by_user(&self, dir: &Path) -> bool {
        let is_chosen = |role| self.layout.data_dir(role) == dir && Layout::of_system().data_dir(role) != dir;
        self.has_units && [Role::Server, Role::Agent].into_iter().any(is_chosen)
    }

    /// Also if the server's unit has been given a data directory that ctl does not know.
    pub fn has_server(&self) -> bool {
        let unit = || self.has_units.then(|| systemd::state(Role::Server));
        processes::id(&self.layout, Role::Server).is_some()
            || unit().is_some_and(|unit| unit.is_wanted || unit.is_enabled)
    }

    pub fn pid(&self, role: Role) -> Option<i32> {
        if self.has_units { systemd::state(role).pid } else { processes::running(&self.layout, role) }
    }

    /// The file that a program runs from, even if that has been replaced or deleted.
    pub fn executable(&self, role: Role) -> Option<PathBuf> {
        self.pid(role).map(|pid| format!("/proc/{pid}/exe").into())
    }

    /// A unit is always restarted, and has its program and arguments in its configuration.
    pub async fn start(&self, role: Role, program: &Path, launch: &Launch) -> Result<Started, Failure> {
        if !self.has_units {
            return Ok(processes::begin(&self.layout, role, program, launch)
                .await?
                .map_or(Started::Runs, Started::Process));
        }
        systemd::stop(role)?;
        if role == Role::Agent {
            agent_files::forget_session(&self.layout)?;
        }
        let at_unix_s = now_ms() / 1_000;
        systemd::start(role).map(|()| Started::Unit { at_unix_s })
    }

    pub async fn stop(&self, role: Role) -> Result<(), Failure> {
        if self.has_units {
            systemd::stop(role)?;
        }
        processes::end(&self.layout, role).await
    }

    /// Polls until `holds` succeeds. Fails with `Exit::Refused` if a started program ends, and else with `Exit::TimedOut`.
    pub async fn until(
        &self,
        terminal: &mut Terminal,
        started: &mut [(Role, Started)],
        within: Duration,
        mut holds: impl AsyncFnMut() -> Result<(), String>,
    ) -> Result<(), Failure> {
        let (begun, mut said) = (Instant::now(), Vec::new());
        loop {
            let outcome = holds().await;
            for (role, program) in started.iter_mut() {
                if let Some(how) = self.has_ended(*role, program) {
                    return Err(self.with_log(
                        Exit::Refused,
                        format!("the {} exited{how}", role.program()),
                        *role,
                        program,
                    ));
                }
            }
            let Err(why) = outcome else { return Ok(()) };
            if begun.elapsed() >= within {
                let message = format!("timed out after {} s; last status: {why}", within.as_secs());
                return Err(match started.last() {
                    Some((role, program)) => self.with_log(Exit::TimedOut, message, *role, program),
                    None => Failure::new(Exit::TimedOut, message),
                });
            }
            if begun.elapsed() >= EXPLAIN_AFTER && !said.contains(&why) {
                terminal.say(&format!("waiting: {why}"));
                said.push(why);
            }
            sleep(if self.has_units { POLL_UNITS } else { POLL_PROCESSES }).await;
        }
    }

    fn has_ended(&self, role: Role, program: &mut Started) -> Option<String> {
        match program {
            Started::Process(child) => {
                let status = child.try_wait().ok()??;
                let _ = std::fs::remove_file(self.layout.pid_file(role));
                Some(format!(" ({status})"))
            }
            Started::Unit { .. } => systemd::state(role).has_failed.then(String::new),
            Started::Runs => None,
        }
    }

    /// If the program has ended with an error, that becomes part of the message.
    fn with_log(&self, exit: Exit, message: String, role: Role, program: &Started) -> Failure {
        let file = self.layout.log_file(role);
        let (lines, place) = match program {
            Started::Unit { at_unix_s } => {
                (systemd::journal(role, *at_unix_s), format!("`{}`", command!("journalctl -u {}", role.unit())))
            }
            _ => (log_tail(&file), file.display().to_string()),
        };
        // A log file also has the lines of earlier runs.
        let of_this_run = if self.has_units { &lines[..] } else { &lines[lines.len().saturating_sub(1)..] };
        let cause = of_this_run.iter().rev().find_map(|line| line.strip_prefix("  | error: "));
        match cause.filter(|_| exit == Exit::Refused) {
            Some(cause) => Failure::new(exit, format!("{message}: {cause}")),
            None => Failure::new(exit, message).lines(lines).hint(format!("see {place}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn ended_with(log: &str) -> Failure {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let host = Supervisor::of(Some(dir.path().to_owned()));
        std::fs::write(host.layout.log_file(Role::Server), log).expect("writes");
        let server = Started::Process(std::process::Command::new("false").spawn().expect("starts"));
        let mut started = [(Role::Server, server), (Role::Agent, Started::Runs)];
        let (mut terminal, never) = (Terminal::buffered().0, async || Err("not yet".to_owned()));
        host.until(&mut terminal, &mut started, Duration::from_secs(20), never).await.expect_err("it has ended")
    }

    #[tokio::test]
    async fn a_program_that_ends_is_told_with_its_last_words() {
        let failure = ended_with("error: of an earlier run\nport 7420 is taken\n").await;
        assert_eq!(failure.message, "the orchestrator exited (exit status: 1)");
        assert_eq!(failure.detail, ["  | error: of an earlier run", "  | port 7420 is taken"]);
        assert!(ended_with("first\nerror: the token was used\n").await.message.ends_with(": the token was used"));
    }
}
