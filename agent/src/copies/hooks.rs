//! Runs a backup's hooks in their tasks' containers. Errors omit the command line, which may have a password.

use futures_util::StreamExt;
use proto::id::TaskId;
use proto::v1;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::step::{Result, StepContext, problem, unless_cancelled};
use crate::runtime::access::{AttachedProcess, ContainerAccess, ProcessOutput};
use crate::runtime::pauses::is_refusal;

const TIMEOUT_DEFAULT_MS: u64 = 3_600_000;
const OUTPUT_MAX_BYTES: usize = 1024;
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// `key` is `before` or `after`.
pub async fn run(context: &StepContext, key: &str, hook: &v1::TaskHook, cancel: &CancellationToken) -> Result<()> {
    let (task, Some(hook)) = (TaskId(hook.task), &hook.hook) else { return Ok(()) };
    let failed = |why: String| problem(format!("the `{key}` hook in service `{}` failed: {why}", hook.service));
    let found = context.views.borrow().containers.get(&task).cloned();
    let (container, _) = found.ok_or_else(|| failed("the container no longer exists".to_owned()))?;
    let access = context.access()?;
    let was_paused = |ran: &Result<()>| ran.as_ref().is_err_and(|error| is_refusal(&error.to_string()));
    let ran = access.pauses().repeat(|| exec(access, &container, hook, cancel), was_paused).await;
    ran.map_err(|error| failed(error.to_string()))
}

async fn exec(
    access: &dyn ContainerAccess,
    container: &str,
    hook: &v1::BackupHook,
    cancel: &CancellationToken,
) -> Result<()> {
    let command = v1::ExecAction { command: hook.command.clone(), user: hook.user.clone(), ..Default::default() };
    let (mut process, mut tail) = (access.spawn(container, &command).await?, Vec::new());
    let limit_ms = hook.timeout_ms.unwrap_or(TIMEOUT_DEFAULT_MS);
    let exited = timeout(Duration::from_millis(limit_ms), follow(&mut process, &mut tail));
    let why = match unless_cancelled(cancel, exited).await {
        Ok(Ok(Ok(0))) => return Ok(()),
        Ok(Ok(Ok(code))) => format!("the command exited with code {code}"),
        Ok(Err(_)) => format!("the command did not exit within {}", proto::duration::age(limit_ms)),
        Ok(Ok(Err(error))) | Err(error) => error.to_string(),
    };
    process.control.hang_up().await;
    let said = String::from_utf8_lossy(&tail);
    Err(problem(if said.trim().is_empty() { why } else { format!("{why}: {}", said.trim()) }))
}

/// Does not wait for the end of the output, which a child of the command may keep open.
async fn follow(process: &mut AttachedProcess, tail: &mut Vec<u8>) -> Result<i32> {
    let AttachedProcess { output, control, .. } = process;
    let read = async {
        while let Some(Ok(ProcessOutput::Stdout(bytes) | ProcessOutput::Stderr(bytes))) = output.next().await {
            tail.extend_from_slice(&bytes);
            tail.drain(..tail.len().saturating_sub(OUTPUT_MAX_BYTES));
        }
        std::future::pending().await
    };
    let exited = async {
        loop {
            let code = control.exit_code().await?;
            // After the exit, this leaves time for the last output.
            sleep(LOOK_EVERY).await;
            if let Some(code) = code {
                return Ok(code);
            }
        }
    };
    tokio::select! { never = read => never, code = exited => code }
}
