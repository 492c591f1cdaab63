//! Runs commands inside containers, for health checks and hooks.
//!
//! Flow: create the exec, start it, then read output while polling for the exit code. Never waits for EOF, since a
//! grandchild may keep the pipe open. On timeout the command and its descendants are killed before the call returns.
//! This continues even if the caller is cancelled, so no process leaks.

use super::super::{ExecOutcome, RuntimeError, pauses};
use super::failure::{Object, one_line};
use super::{DockerRuntime, process, within};
use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::exec::{StartExecOptions, StartExecResults};
use bollard::models::{ExecConfig, ExecInspectResponse};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

pub(super) const EXEC: &str = "run a command in a container";
/// Bytes of output kept, from its end.
const OUTPUT_MAX: usize = 4096;
/// Interval for polling the exit code while the output stream is open.
const POLL_OPEN: Duration = Duration::from_millis(200);
/// First polling interval after EOF, when the exit code is imminent.
const POLL_ENDED: Duration = Duration::from_millis(3);
/// How long to read remaining output once the exit code is known.
const DRAIN: Duration = Duration::from_millis(50);

/// Exit codes of a command that was never started.
const NOT_STARTED: [i64; 2] = [126, 127];
/// Error fragments that mean containerd is unresponsive, or the container is stopping or paused.
const ENGINE_TROUBLE: [&str; 7] = [
    "ttrpc: ",
    "rpc error",
    "transport is closing",
    "context deadline exceeded",
    "context canceled",
    "in a stopped state",
    "in a paused state",
];

type Output = BoxStream<'static, Result<LogOutput, Error>>;

impl DockerRuntime {
    pub(super) async fn exec_to_the_end(
        &self,
        container_id: &str,
        command: ExecConfig,
        timeout_ms: u64,
    ) -> Result<ExecOutcome, RuntimeError> {
        let (me, container_id) = (self.clone(), container_id.to_owned());
        let run = tokio::spawn(async move {
            let attempt = || me.exec_run(&container_id, command.clone(), timeout_ms);
            me.shared.pauses.repeat(attempt, was_paused).await
        });
        run.await.unwrap_or_else(|error| Err(RuntimeError::Refused { call: EXEC, cause: error.to_string() }))
    }

    async fn exec_run(
        &self,
        container_id: &str,
        command: ExecConfig,
        timeout_ms: u64,
    ) -> Result<ExecOutcome, RuntimeError> {
        let exec = self.exec_made(container_id, command).await?;
        let output = self.exec_started(&exec).await?;
        let mut tail = Tail::default();
        let limit = Duration::from_millis(timeout_ms);
        match timeout(limit, self.exec_followed(&exec, output, &mut tail)).await {
            Ok(Ok(exit_code)) => outcome(exit_code, tail.text()),
            Ok(Err(error)) => {
                let _ = self.exec_killed(&exec).await;
                Err(error)
            }
            Err(_) => match self.exec_killed(&exec).await? {
                // The command had already exited; Docker was slow to report it.
                Some(exit_code) => outcome(exit_code, tail.text()),
                None => Err(RuntimeError::CommandTimeout { after_ms: timeout_ms, output: tail.text() }),
            },
        }
    }

    pub(super) async fn exec_made(&self, container_id: &str, command: ExecConfig) -> Result<String, RuntimeError> {
        let limit = self.deadlines().look;
        let made = self
            .call(EXEC, Object::Container(container_id), limit, |docker| async move {
                docker.create_exec(container_id, command).await
            })
            .await?;
        Ok(made.id)
    }

    async fn exec_started(&self, exec: &str) -> Result<Output, RuntimeError> {
        let limit = self.deadlines().look;
        let started = self
            .call(EXEC, Object::Exec(exec), limit, |docker| async move {
                docker.start_exec(exec, Some(StartExecOptions::default())).await
            })
            .await?;
        match started {
            StartExecResults::Attached { output, .. } => Ok(output),
            StartExecResults::Detached => Ok(futures_util::stream::empty().boxed()),
        }
    }

    /// Reads until the exit code is known.
    async fn exec_followed(&self, exec: &str, mut output: Output, tail: &mut Tail) -> Result<i64, RuntimeError> {
        let mut open = true;
        let mut pause = POLL_OPEN;
        let mut next_look = Instant::now() + pause;
        let code = loop {
            tokio::select! {
                chunk = output.next(), if open => match chunk {
                    Some(Ok(chunk)) => tail.push(chunk.as_ref()),
                    Some(Err(_)) | None => {
                        open = false;
                        pause = POLL_ENDED;
                        next_look = Instant::now();
                    }
                },
                () = sleep_until(next_look) => {
                    if let Some(code) = ended(&self.exec_looked_at(exec).await?) {
                        break code;
                    }
                    next_look = Instant::now() + pause;
                    pause = (pause * 2).min(POLL_OPEN);
                }
            }
        };
        let until = Instant::now() + DRAIN;
        while open && let Ok(Some(Ok(chunk))) = timeout_at(until, output.next()).await {
            tail.push(chunk.as_ref());
        }
        Ok(code)
    }

    pub(super) async fn exec_looked_at(&self, exec: &str) -> Result<ExecInspectResponse, RuntimeError> {
        let limit = self.deadlines().look;
        self.call(EXEC, Object::Exec(exec), limit, |docker| async move { docker.inspect_exec(exec).await }).await
    }

    /// Kills the exec, even if it starts late, until Docker reports it ended. Returns the code if it exited on its own.
    pub(super) async fn exec_killed(&self, exec: &str) -> Result<Option<i64>, RuntimeError> {
        within(EXEC, self.deadlines().look, async {
            let mut killed = false;
            loop {
                let seen = match self.exec_looked_at(exec).await {
                    // The container was removed, and its commands with it.
                    Err(RuntimeError::NotFound { .. }) => return Ok(None),
                    other => other?,
                };
                if let Some(exit_code) = ended(&seen) {
                    return Ok((!killed).then_some(exit_code));
                }
                if let (Some(pid @ 1..), Some(container)) = (seen.pid, seen.container_id.as_deref()) {
                    process::kill_exec(pid, container);
                    killed = true;
                }
                sleep(DRAIN).await;
            }
        })
        .await
    }
}

/// The command was never started, so even a hook can be repeated.
fn was_paused(ran: &Result<ExecOutcome, RuntimeError>) -> bool {
    ran.as_ref().is_ok_and(|ran| ran.exit_code != 0 && pauses::is_refusal(&ran.output))
}

/// Docker reports its own failure to start an exec as output with code 126 or 127; this turns that into `Err`. A
/// missing executable still counts as a failure of the command.
fn outcome(exit_code: i64, output: String) -> Result<ExecOutcome, RuntimeError> {
    let is_engines = NOT_STARTED.contains(&exit_code) && ENGINE_TROUBLE.iter().any(|words| output.contains(words));
    if is_engines {
        return Err(RuntimeError::Refused { call: EXEC, cause: one_line(&output) });
    }
    Ok(ExecOutcome { exit_code, output })
}

/// The exit code, if the exec has finished. One that has not started is not running either, but has no code.
pub(super) fn ended(seen: &ExecInspectResponse) -> Option<i64> {
    if seen.running == Some(true) { None } else { seen.exit_code }
}

/// The last `OUTPUT_MAX` bytes of a command's output.
#[derive(Debug, Default)]
struct Tail(Vec<u8>);

impl Tail {
    fn push(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
        let surplus = self.0.len().saturating_sub(OUTPUT_MAX);
        self.0.drain(..surplus);
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0).into_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_end_is_kept() {
        let mut tail = Tail::default();
        tail.push(b"begin");
        assert_eq!(tail.text(), "begin");
        tail.push(&[b'x'; OUTPUT_MAX]);
        tail.push(b"end");
        assert_eq!(tail.0.len(), OUTPUT_MAX);
        assert!(tail.text().ends_with("xend"));
    }

    #[test]
    fn what_the_engine_could_not_start_says_nothing_of_the_container() {
        for (code, output, is_told) in [
            (0, "rpc error", true),
            (1, "rpc error: database is down", true),
            (126, "OCI runtime exec failed: exec failed: unable to start: \"/x\": permission denied: unknown", true),
            (127, "OCI runtime exec failed: exec failed: \"curl\": executable file not found in $PATH: unknown", true),
            (126, "cannot exec in a stopped state: unknown", false),
            (126, "ttrpc: closed: unknown", false),
        ] {
            assert_eq!(outcome(code, output.to_owned()).is_ok(), is_told, "{code} {output}");
        }
    }

    #[test]
    fn a_code_counts_only_when_it_ended() {
        let seen = |running, exit_code| ExecInspectResponse { running, exit_code, ..ExecInspectResponse::default() };
        assert_eq!(ended(&seen(Some(true), None)), None);
        assert_eq!(ended(&seen(Some(true), Some(0))), None);
        assert_eq!(ended(&seen(Some(false), None)), None, "not started yet");
        assert_eq!(ended(&seen(Some(false), Some(3))), Some(3));
    }
}
