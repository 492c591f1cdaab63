//! Waits until a preview has its data, or is gone.

use std::time::Duration;

use proto::v1;
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::exit::{Exit, Failure, FailureKind};
use crate::output::Terminal;
use crate::output::table::one_line;

const LOOK_EVERY: Duration = Duration::from_millis(300);
const READY: &str = "ready";
const REMOVING: &str = "removing";

async fn find(client: &Client, project: &str) -> Result<Option<v1::PreviewSummary>, Failure> {
    Ok(client.previews(project).await?.previews.into_iter().find(|preview| preview.project == project))
}

/// Returns when its services are started, which is at once unless it is reset or seeded.
pub async fn until_data(
    terminal: &mut Terminal,
    client: &Client,
    project: &str,
    timeout: Duration,
) -> Result<(), Failure> {
    until(terminal, client, project, timeout, |found| match found.filter(|preview| preview.phase != REMOVING) {
        None => Err(Failure::refused(format!("preview {project} was removed"))),
        Some(preview) if preview.seed_problem.is_empty() => Ok(preview.phase == READY),
        Some(preview) => Err(Failure::refused(format!("{project}: {}", one_line(&preview.cause))).hint(&preview.next)),
    })
    .await
}

/// Returns at once unless it is being removed. A later preview of the same name is not waited for.
pub async fn until_removed(
    terminal: &mut Terminal,
    client: &Client,
    project: &str,
    timeout: Duration,
) -> Result<(), Failure> {
    until(terminal, client, project, timeout, |found| Ok(found.is_none_or(|preview| preview.phase != REMOVING))).await
}

async fn until(
    terminal: &mut Terminal,
    client: &Client,
    project: &str,
    timeout: Duration,
    is_done: impl Fn(Option<&v1::PreviewSummary>) -> Result<bool, Failure>,
) -> Result<(), Failure> {
    let (began, mut told) = (Instant::now(), String::new());
    loop {
        let found = find(&client.patient(timeout.saturating_sub(began.elapsed())), project).await?;
        if is_done(found.as_ref())? {
            return Ok(());
        }
        let now = format!("{project}: {}", one_line(&found.unwrap_or_default().cause));
        if began.elapsed() >= timeout {
            let hint = "the cluster goes on with it; see `ctl preview list`, or wait longer with --timeout";
            let failure = Failure::new(Exit::TimedOut, format!("timed out: {now}"));
            return Err(failure.of_kind(FailureKind::WaitTimedOut).hint(hint));
        } else if now != told {
            terminal.say(&now);
            told = now;
        }
        sleep(LOOK_EVERY).await;
    }
}
