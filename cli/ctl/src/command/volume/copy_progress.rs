//! Follows a copy that the cluster makes: its progress goes to stderr, and its result to stdout.

use proto::hint::CommandLine;
use proto::{command, v1};

use super::outcome::{self, Found};
use crate::client::copies::{CopyCall, CopyEnd};
use crate::client::{CallError, Client};
use crate::exit::{Exit, Failure};
use crate::output::style::{MOVING, paint};
use crate::output::table::one_line;
use crate::session::Session;
use crate::tty::{self, EndSignals};

const ATTEMPTS: u32 = 3;

pub async fn follow(session: &mut Session, client: &Client, call: CopyCall) -> Result<Exit, Failure> {
    match attempt(session, client, call).await? {
        CopyEnd::Done(_) => Ok(Exit::Done),
        CopyEnd::Unsupported(said) => Err(too_old().lines([said])),
    }
}

pub fn too_old() -> Failure {
    Failure::refused("a server or an agent of this cluster is too old for this operation")
        .hint("upgrade the cluster with `ctl cluster upgrade`")
}

/// Like `follow`, for a caller that has another way if the cluster is too old.
pub async fn attempt(session: &mut Session, client: &Client, call: CopyCall) -> Result<CopyEnd, Failure> {
    let (what, advice) = (call.what(), after_unknown_outcome(&session.ctl(), &call));
    let (mut signals, mut previous) = (EndSignals::catch()?, Vec::new());
    let ended = tokio::select! {
        ended = Box::pin(until_known(session, client, call, &mut previous)) => ended,
        kind = signals.next() => Err(Failure::new(tty::killed_by(kind), format!("{what} was interrupted"))),
    };
    if let Ok(CopyEnd::Done(result)) = &ended {
        result.lines().try_for_each(|line| session.terminal.line(&one_line(line)))?;
    }
    previous.sort();
    previous.dedup();
    say_previous(session, &previous);
    ended.map_err(|failure| match failure.exit {
        Exit::Refused => failure,
        _ => Failure { hints: vec![advice], ..failure },
    })
}

/// After a change of the leader, a move or a backup is looked up, and repeated if it has not happened.
async fn until_known(
    session: &mut Session,
    client: &Client,
    call: CopyCall,
    previous: &mut Vec<String>,
) -> Result<CopyEnd, Failure> {
    let mut attempts = if matches!(call, CopyCall::Move(_) | CopyCall::Backup(_)) { ATTEMPTS } else { 0 };
    let before = if attempts > 0 { client.snapshot("", 0).await? } else { v1::Snapshot::default() };
    loop {
        let each = |progress: &v1::CopyProgress| {
            previous.extend(progress.previous.iter().cloned());
            for line in progress.message.lines().filter(|_| !progress.done).map(one_line) {
                if progress.warning { warn(session, &line) } else { session.terminal.say(&line) }
            }
        };
        let unknown = match client.copy(call.clone(), each).await {
            Err(unknown @ CallError::OutcomeUnknown { .. }) if attempts > 0 => unknown,
            ended => return Ok(ended?),
        };
        attempts -= 1;
        session.terminal.say(&format!("the leader was lost during {}; checking whether it has finished", call.what()));
        match outcome::find(client, &call, &before).await {
            Found::Done(result) => return Ok(CopyEnd::Done(result)),
            Found::NotDone if attempts > 0 => session.terminal.say("it has not finished; starting it again"),
            Found::NotDone | Found::Unknown => return Err(unknown.into()),
        }
    }
}

fn after_unknown_outcome(ctl: &CommandLine, call: &CopyCall) -> String {
    let look = match call {
        CopyCall::Verify(_) | CopyCall::Test(_) => return "run the command again".to_owned(),
        CopyCall::PutTarget(_) => command!("backup target list"),
        CopyCall::Backup(_) => command!("backup list"),
        CopyCall::Move(_) | CopyCall::Promote(_) | CopyCall::Recover(_) | CopyCall::Restore(_) => {
            command!("volume list")
        }
    };
    format!(
        "see `{}` and `{ctl} events` for the outcome before you run the command again",
        command!("{} {}", ctl, look)
    )
}

pub fn warn(session: &mut Session, text: &str) {
    session.terminal.say_wrapped(&paint(MOVING, "warning: "), text);
}

pub fn say_previous(session: &mut Session, names: &[String]) {
    let ctl = session.ctl();
    session.terminal.notes(names.iter().map(|name| {
        format!(
            "the data that was replaced is kept in Docker volume `{name}`. Bring it back with `{}`, or delete it \
             with `{}`",
            command!("{} volume recover {}", ctl, name),
            command!("{} volume remove {}", ctl, name)
        )
    }));
}
