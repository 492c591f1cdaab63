//! The end of `ctl run JOB`: the cluster's record of the run decides the exit code, and the cluster removes the run.

use std::time::Duration;

use proto::command;
use proto::states::RunState;

use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::name::runs::{self, Run};
use crate::name::{ResolvedName, full};
use crate::tty::ConsoleEnd;
use crate::wait::Watch;

/// From the exit of a container to the record of it.
const RECORDED_WITHIN: Duration = Duration::from_secs(10);
/// As in timeout(1).
const TIMED_OUT: Exit = Exit::Command(124);

/// `seen` is what ctl saw of the container. `None` if the run has not ended, or that is unknown.
pub(super) async fn outcome(
    client: &Client,
    name: &ResolvedName,
    seen: &Result<ConsoleEnd, Failure>,
) -> Option<Result<Exit, Failure>> {
    let mut watch = Watch::new(client, &name.key.project, 0);
    let recorded = async {
        loop {
            let snapshot = watch.next().await.ok()?;
            let run = runs::find(&snapshot, &name.key)?;
            if !run.is_active() {
                return Some(verdict(run, seen));
            } else if matches!(seen, Ok(ConsoleEnd::Left(_))) {
                return None;
            }
        }
    };
    tokio::time::timeout(RECORDED_WITHIN, recorded).await.ok()?
}

fn verdict(run: Run<'_>, seen: &Result<ConsoleEnd, Failure>) -> Result<Exit, Failure> {
    let name = full(&run.key());
    let exit = match (run.record.state(), seen) {
        (Some(RunState::TimedOut), _) => TIMED_OUT,
        (Some(RunState::Cancelled), _) => Exit::Interrupted,
        (_, Ok(end)) => return Ok(end.exit()),
        // A process that could not be started, or output that did not arrive in full.
        (state, Err(failure)) if state == Some(RunState::Succeeded) || matches!(failure.exit, Exit::Command(_)) => {
            return Err(failure.clone().lines([format!("run {name} {}", run.record.state)]));
        }
        (Some(RunState::Lost), _) => Exit::TimedOut,
        _ => run.record.exit_code.filter(|code| *code != 0).map_or(Exit::Refused, Exit::of_command),
    };
    Err(Failure::new(exit, format!("run {name} finished with state {}", run.status()))
        .hint(command!("ctl why {}", name)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::v1;

    #[test]
    fn the_record_decides_the_exit_code() {
        let exited = |code| Ok(ConsoleEnd::Exited(Exit::of_command(code)));
        let unseen = || Err(Failure::refused("it has ended"));
        for (state, exit_code, seen, expected) in [
            ("succeeded", Some(0), exited(0), 0),
            ("failed", Some(7), exited(7), 7),
            ("failed", Some(7), unseen(), 7),
            ("failed", None, unseen(), 1),
            ("failed", None, Err(Failure::new(Exit::Command(127), "no such file")), 127),
            ("timed-out", Some(0), exited(0), 124),
            ("cancelled", Some(143), exited(143), 130),
            ("cancelled", None, unseen(), 130),
            ("lost", None, unseen(), 4),
        ] {
            let record = &v1::JobRun { state: state.into(), exit_code, ..Default::default() };
            let exit = verdict(Run { job: &v1::ServiceKey::default(), record }, &seen).unwrap_or_else(|f| f.exit);
            assert_eq!(exit.code(), expected, "{state} after {seen:?}");
        }
    }
}
