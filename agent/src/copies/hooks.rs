//! Runs a backup's hooks in their tasks' containers. Errors omit the command line, which may have a password.

use futures_util::StreamExt;
use proto::id::TaskId;
use proto::spec::BACKUP_HOOK_DEFAULT_MS;
use proto::v1;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::step::{CopyError, Result, StepContext, problem, unless_cancelled};
use crate::runtime::access::{AttachedProcess, ContainerAccess, ProcessOutput};
use crate::runtime::pauses::is_refusal;
use crate::runtime::sealed::SealedValues;

const OUTPUT_MAX_BYTES: usize = 1024;
const SHOWN_MAX_BYTES: usize = 300;
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// Has the shell `$2` with the flags `$3` run the script `$1` so that a pipe fails if any of its commands fails. dash
/// before 0.5.13 cannot do that.
const WITH_PIPEFAIL: &str = r#"if (set -o pipefail) 2>/dev/null; then exec "$2" -o pipefail "$3" "$1"; fi
if command -v bash >/dev/null; then exec bash --posix -o pipefail "$3" "$1"; fi
"$2" "$3" "$1" && echo "$4" >&2"#;
const SHELLS: [&str; 4] = ["sh", "ash", "dash", "bash"];
const NO_PIPEFAIL: &str = "wherry: no pipefail";

/// `key` is `before` or `after`. Returns a warning, if there is one.
pub async fn run(
    context: &StepContext,
    key: &str,
    hook: &v1::TaskHook,
    cancel: &CancellationToken,
) -> Result<Option<String>> {
    let (task, Some(hook)) = (TaskId(hook.task), &hook.hook) else { return Ok(None) };
    let name = format!("the `{key}` hook in service `{}`", hook.service);
    let failed = |why: CopyError| problem(format!("{name} failed: {why}"));
    let (container, access) = (container_of(context, task).map_err(failed)?, context.access()?);
    let was_paused = |ran: &Result<Option<&str>>| ran.as_ref().is_err_and(|error| is_refusal(&error.to_string()));
    let ran = access.pauses().repeat(|| exec(access, &container, hook, cancel), was_paused).await;
    Ok(ran.map_err(failed)?.map(|doubt| format!("{name} {doubt}")))
}

pub fn container_of(context: &StepContext, task: TaskId) -> Result<String> {
    let found = context.views.borrow().containers.get(&task).cloned();
    found.map(|(container, _)| container).ok_or_else(|| problem("the container no longer exists"))
}

/// The shell, its flags and the script, if the hook is a script with a pipe.
fn piped_script(hook: &v1::BackupHook) -> Option<[&str; 3]> {
    let [shell, flags, script] = &hook.command[..] else { return None };
    let is_shell = shell.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name));
    let is_script = flags.starts_with('-') && flags.ends_with('c') && !flags.starts_with("--");
    (is_shell && is_script && script.replace("||", "").contains('|')).then_some([shell, flags, script])
}

/// The hook's command, changed so that `dump | gzip` fails if `dump` does.
pub fn command_of(hook: &v1::BackupHook) -> Vec<String> {
    match piped_script(hook) {
        Some([shell, flags, script]) => {
            [shell, "-c", WITH_PIPEFAIL, "sh", script, shell, flags, NO_PIPEFAIL].map(str::to_owned).into()
        }
        None => hook.command.clone(),
    }
}

async fn exec(
    access: &dyn ContainerAccess,
    container: &str,
    hook: &v1::BackupHook,
    cancel: &CancellationToken,
) -> Result<Option<&'static str>> {
    let command = v1::ExecAction { command: command_of(hook), user: hook.user.clone(), ..Default::default() };
    let sealed = access.sealed_values(container).await?;
    until_success(access.spawn(container, &command).await?, hook, &sealed, cancel).await
}

/// Returns why the success is in doubt, if it is. An error quotes the output, without the `sealed` values.
pub async fn until_success(
    mut process: AttachedProcess,
    hook: &v1::BackupHook,
    sealed: &SealedValues,
    cancel: &CancellationToken,
) -> Result<Option<&'static str>> {
    let (limit_ms, mut tail) = (hook.timeout_ms.unwrap_or(BACKUP_HOOK_DEFAULT_MS), Vec::new());
    let exited = timeout(Duration::from_millis(limit_ms), follow(&mut process, &mut tail));
    let exited = unless_cancelled(cancel, exited).await;
    let mut said = String::from_utf8_lossy(&tail).into_owned();
    let why = match exited {
        Ok(Ok(Ok(0))) => {
            let is_nested = |[.., script]: [&str; 3]| script.contains("sh -c") && !script.contains("pipefail");
            return Ok((said.contains(NO_PIPEFAIL) || piped_script(hook).is_some_and(is_nested)).then_some(
                "has a pipe in a shell without `pipefail`, so only a failure of the pipe's last command is noticed. \
                 Write to a file instead, as in `dump >FILE && gzip -f FILE`",
            ));
        }
        Ok(Ok(Ok(code))) => format!("the command exited with code {code}"),
        Ok(Err(_)) => format!("the command did not exit within {}", proto::duration::age(limit_ms)),
        Ok(Ok(Err(error))) | Err(error) => error.to_string(),
    };
    process.control.hang_up().await;
    sealed.hide_in(&mut said);
    Err(problem(if said.trim().is_empty() { why } else { format!("{why}: {}", last_lines(&said)) }))
}

/// As many whole lines from the end as an error has room for, on one line.
fn last_lines(output: &str) -> String {
    let mut lines = output.lines().map(str::trim).filter(|line| !line.is_empty()).rev();
    let mut shown = proto::chain::shorten(lines.next().unwrap_or_default(), SHOWN_MAX_BYTES);
    for line in lines {
        if line.len() + shown.len() > SHOWN_MAX_BYTES {
            break;
        }
        shown = format!("{line} | {shown}");
    }
    shown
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_the_last_whole_lines_of_the_output() {
        let long = "x".repeat(SHOWN_MAX_BYTES + 1);
        assert_eq!(last_lines(&format!("first\n{long}\n started\n\nno such table\n")), "started | no such table");
        assert!(last_lines(&long).len() <= SHOWN_MAX_BYTES);
    }

    #[test]
    fn a_pipe_fails_with_its_first_command_or_is_said_to_be_unchecked() {
        let run_by = |shell: &str, flags: &str, script: &str, path: &str| {
            let command = [shell, flags, script].map(str::to_owned).into();
            let words = command_of(&v1::BackupHook { command, ..Default::default() });
            let output = std::process::Command::new(&words[0]).args(&words[1..]).env("PATH", path).output().unwrap();
            (output.status.success(), String::from_utf8_lossy(&output.stderr).contains(NO_PIPEFAIL))
        };
        let (run, with_bash) = (|script, path| run_by("/bin/sh", "-c", script, path), "/usr/bin:/bin");
        assert_eq!(run_by("bash", "-ec", "false | true; true", with_bash), (false, false));
        assert_eq!(run("false | true", with_bash), (false, false));
        assert_eq!(run("echo 'a \"b' | grep -q '\"b' && test $# = 0", with_bash), (true, false));
        assert_eq!(run("true | false", "/none"), (false, false));
        // Which of the two depends on this machine's /bin/sh.
        assert!(matches!(run("false | true", "/none"), (false, false) | (true, true)));
    }
}
