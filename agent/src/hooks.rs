//! Runs a manifest's `post_start` and `pre_stop` hooks inside a container.
//!
//! The caller decides what a failure means. Called by the worker's steps and by `halt`.

use proto::compat::causes::POST_START;
use proto::limits::POST_START_MAX_MS;
use proto::spec::Hook;
use tokio::time::Instant;

use crate::runtime::{ContainerRuntime, RuntimeError};

/// Minimum grace period for the stop signal, even if `pre_stop` hooks used it all up.
const LEFT_FOR_STOP_MS: u64 = 1_000;

/// Runs the `post_start` hooks in order until one fails. Returns its error message, or `None` if all succeed.
///
/// # Errors
/// The outcome is unknown: Docker did not answer or refused the exec, or the container is gone.
pub async fn post_start(
    runtime: &dyn ContainerRuntime,
    container: &str,
    hooks: &[Hook],
) -> Result<Option<String>, RuntimeError> {
    for hook in hooks {
        if let Some(why) = failure(POST_START, hook, runtime.run_hook(container, hook, POST_START_MAX_MS).await)? {
            return Ok(Some(why));
        }
    }
    Ok(None)
}

/// Runs the `pre_stop` hooks in order and returns the remaining grace period. A failure is only logged.
pub async fn pre_stop(runtime: &dyn ContainerRuntime, container: &str, hooks: &[Hook], grace_ms: u64) -> u64 {
    if hooks.is_empty() {
        return grace_ms;
    }
    let begun = Instant::now();
    let left_ms = || grace_ms.saturating_sub(u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX));
    for hook in hooks {
        let ran = runtime.run_hook(container, hook, left_ms().max(1)).await;
        match failure("pre_stop", hook, ran) {
            Ok(None) => {}
            Ok(Some(why)) => tracing::warn!(container, why, "a pre_stop hook failed; stopping the container anyway"),
            Err(error) => {
                tracing::debug!(container, %error, "cannot run the remaining pre_stop hooks");
                break;
            }
        }
    }
    left_ms().max(LEFT_FOR_STOP_MS.min(grace_ms))
}

/// The hook's failure message, or `None` on success. `Err` if the outcome is unknown.
fn failure(
    key: &str,
    hook: &Hook,
    ran: Result<crate::runtime::ExecOutcome, RuntimeError>,
) -> Result<Option<String>, RuntimeError> {
    let command = hook.command.join(" ");
    match ran {
        Ok(outcome) if outcome.exit_code == 0 => Ok(None),
        Ok(outcome) => {
            let said = outcome.output.trim();
            let said = if said.is_empty() { String::new() } else { format!(": {said}") };
            Ok(Some(format!("{key} `{command}` exited with code {}{said}", outcome.exit_code)))
        }
        Err(error @ RuntimeError::CommandTimeout { .. }) => Ok(Some(format!("{key} `{command}`: {error}"))),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::ExecOutcome;

    #[test]
    fn what_failed_is_told_with_its_command_and_what_it_said() {
        let hook = Hook { command: vec!["/warm".to_owned(), "up".to_owned()], ..Hook::default() };
        let ended = |exit_code, output: &str| {
            failure("post_start", &hook, Ok(ExecOutcome { exit_code, output: output.to_owned() }))
        };
        assert_eq!(ended(0, "fine"), Ok(None));
        assert_eq!(ended(3, ""), Ok(Some("post_start `/warm up` exited with code 3".to_owned())));
        assert_eq!(ended(1, "no db\n"), Ok(Some("post_start `/warm up` exited with code 1: no db".to_owned())));
        let late = RuntimeError::CommandTimeout { after_ms: 5, output: String::new() };
        assert!(failure("post_start", &hook, Err(late)).is_ok_and(|why| why.is_some()));
        let gone = RuntimeError::NotFound { what: "container `a`".to_owned() };
        assert_eq!(failure("post_start", &hook, Err(gone.clone())), Err(gone), "nothing is known");
    }
}
