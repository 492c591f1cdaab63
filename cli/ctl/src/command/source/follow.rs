//! `ctl source logs` and `ctl source sync`: print the log of an attempt, and wait for its outcome.

use std::time::Duration;

use proto::states::{AttemptState, SourceState};
use proto::{command, v1};
use tokio::time::{Instant, sleep};

use crate::args::DataFormat;
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::output::table::one_line;
use crate::session::Session;

const LOOK_EVERY: Duration = Duration::from_millis(400);
/// For a commit that waits for its checks or for a node.
const BEGUN_WITHIN: Duration = Duration::from_secs(30 * 60);

pub(super) async fn source_of(client: &Client, project: &str) -> Result<v1::SourceSummary, Failure> {
    let found = client.sources(project).await?.sources.into_iter().find(|source| source.project == project);
    found.ok_or_else(|| Failure::refused(format!("project {project} has no source")).hint("see `ctl source list`"))
}

pub(super) async fn logs(
    session: &mut Session,
    project: &str,
    number: Option<u64>,
    follow: bool,
) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let source = match number {
        None if follow => until_begun(session, &client, project, |source| source.is_pending).await?,
        _ => source_of(&client, project).await?,
    };
    let Some(attempt) = source.attempts.iter().find(|one| number.is_none_or(|number| one.number == number)) else {
        return Err(match (source.attempts.last(), source.attempts.first()) {
            (Some(oldest), Some(newest)) => {
                Failure::refused(format!("the source keeps only attempts {} to {}", oldest.number, newest.number))
            }
            _ => Failure::refused(format!("the source has made no attempt yet: {}", one_line(&source.cause))),
        });
    };
    let goes_on = "the attempt does not depend on its log; see `ctl source list`";
    print_log(session, &client, project, attempt.number, follow).await.map_err(|failure| failure.hint(goes_on))?;
    let now = source_of(&client, project).await?.attempts.into_iter().find(|one| one.number == attempt.number);
    session.terminal.say(&outcome(now.as_ref().unwrap_or(attempt)));
    Ok(Exit::Done)
}

/// With a `format`, the log goes to stderr, and the source is printed as `ctl source list` has it afterwards.
pub(super) async fn sync(
    session: &mut Session,
    project: &str,
    keep_commit: bool,
    no_wait: bool,
    format: Option<DataFormat>,
) -> Result<Exit, Failure> {
    session.terminal.is_diverted = format.is_some();
    let ended = Box::pin(deploy(session, project, keep_commit, no_wait)).await;
    session.terminal.is_diverted = false;
    if let Some(format) = format.filter(|_| ended.is_ok()) {
        let mut document = super::list::item(&source_of(&session.client().await?, project).await?);
        document["kind"] = "Source".into();
        session.terminal.print(&format.render(&document))?;
    }
    ended
}

async fn deploy(session: &mut Session, project: &str, keep_commit: bool, no_wait: bool) -> Result<Exit, Failure> {
    let client = session.client().await?;
    let before = match source_of(&client, project).await {
        Err(failure) if keep_commit => return Err(failure),
        before => before.unwrap_or_default(),
    };
    let action = if keep_commit { v1::SteerSourceAction::Redeploy } else { v1::SteerSourceAction::Sync };
    client.steer_source(project, action).await?;
    if !keep_commit && SourceState::parse(&before.state) == Some(SourceState::Overridden) {
        session.terminal.notes([format!("this deploys the newest commit, although {}", one_line(&before.cause))]);
    }
    if no_wait {
        let logs = command!("{} source logs {} --follow", session.ctl(), project);
        session.terminal.say(&format!("not waiting for the commit to be deployed; follow it with `{logs}`"));
        return Ok(Exit::Done);
    }
    if keep_commit {
        let last = before.attempts.first().map_or(0, |attempt| attempt.number);
        return Box::pin(await_redeploy(session, &client, project, last)).await;
    }
    let mut shown = 0;
    loop {
        let source = until_begun(session, &client, project, |source| source.is_pending).await?;
        let newest = source.attempts.first();
        match (SourceState::parse(&source.state), newest) {
            (Some(SourceState::Unreachable | SourceState::Paused | SourceState::Overridden), _) | (_, None) => {
                return Err(Failure::refused(one_line(&source.cause)));
            }
            (_, Some(attempt)) if attempt.number != shown => {
                shown = attempt.number;
                // The outcome counts, also if the node with the log is lost.
                if let Err(failure) = print_log(session, &client, project, shown, true).await {
                    session.terminal.notes([failure.message]);
                }
            }
            (Some(SourceState::Failed), _) => return Err(Failure::refused(one_line(&source.cause))),
            // As for `ctl apply`, a canary that awaits its promotion is a success.
            (Some(SourceState::UpToDate | SourceState::RollingOut), Some(last)) if last.ended_at_unix_ms.is_some() => {
                session.terminal.say(&one_line(&source.cause));
                say_warnings(session, &source);
                return Ok(Exit::Done);
            }
            _ => sleep(LOOK_EVERY).await,
        }
    }
}

/// `last` is the number of the last attempt before it. The source's state may be about a newer commit.
async fn await_redeploy(session: &mut Session, client: &Client, project: &str, last: u64) -> Result<Exit, Failure> {
    let own =
        |source: &v1::SourceSummary| source.attempts.iter().rfind(|one| one.is_redeploy && one.number > last).cloned();
    let cancelled = || {
        Failure::refused("another change of the project or its source has cancelled this").hint("see `ctl source list`")
    };
    let source = until_begun(session, client, project, |source| source.is_redeploy_pending).await?;
    if let Err(failure) = print_log(session, client, project, own(&source).ok_or_else(cancelled)?.number, true).await {
        session.terminal.notes([failure.message]);
    }
    loop {
        let source = source_of(client, project).await?;
        let attempt = own(&source).ok_or_else(cancelled)?;
        match AttemptState::parse(&attempt.state) {
            _ if attempt.ended_at_unix_ms.is_none() => sleep(LOOK_EVERY).await,
            Some(AttemptState::Deployed) => {
                session.terminal.say(&outcome(&attempt));
                say_warnings(session, &source);
                return Ok(Exit::Done);
            }
            _ => return Err(Failure::refused(outcome(&attempt))),
        }
    }
}

fn say_warnings(session: &mut Session, source: &v1::SourceSummary) {
    source.warnings.iter().for_each(|text| session.terminal.say_wrapped("warning: ", &one_line(text)));
}

/// Waits until the awaited attempt has begun, or none is to come.
async fn until_begun(
    session: &mut Session,
    client: &Client,
    project: &str,
    is_pending: fn(&v1::SourceSummary) -> bool,
) -> Result<v1::SourceSummary, Failure> {
    let (began, mut told) = (Instant::now(), String::new());
    loop {
        let source = source_of(client, project).await?;
        if !is_pending(&source) {
            return Ok(source);
        } else if began.elapsed() >= BEGUN_WITHIN {
            return Err(Failure::new(Exit::TimedOut, format!("timed out: {}", one_line(&source.cause))));
        } else if began.elapsed() >= 5 * LOOK_EVERY && told != source.cause {
            let next = if source.next.is_empty() { String::new() } else { format!("; {}", one_line(&source.next)) };
            session.terminal.say(&format!("waiting: {}{next}", one_line(&source.cause)));
            told = source.cause;
        }
        sleep(LOOK_EVERY).await;
    }
}

async fn print_log(
    session: &mut Session,
    client: &Client,
    project: &str,
    attempt: u64,
    follow: bool,
) -> Result<(), Failure> {
    let mut offset = 0;
    loop {
        let page = client.call(v1::GetSourceLogRequest { project: project.to_owned(), attempt, offset }).await?;
        session.terminal.print(&page.text)?;
        offset = page.next_offset;
        if page.complete || page.text.is_empty() && !follow {
            return Ok(());
        } else if page.text.is_empty() {
            sleep(LOOK_EVERY).await;
        }
    }
}

fn outcome(attempt: &v1::SourceAttempt) -> String {
    let how = match AttemptState::parse(&attempt.state) {
        Some(AttemptState::Deployed) => format!("deployed as release {}", attempt.release()),
        _ if attempt.cause.is_empty() => attempt.state.clone(),
        _ => format!("{}: {}", attempt.state, one_line(&attempt.cause)),
    };
    format!("attempt {}, commit {:.7}: {how}", attempt.number, attempt.commit)
}
