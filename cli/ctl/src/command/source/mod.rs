//! `ctl source`: the Git branches from which projects are deployed.

mod add;
mod follow;
mod list;
mod options;
mod prompt;
mod questions;
mod set;
mod values;

use proto::command;
use proto::v1;
use proto::v1::SteerSourceAction;

use crate::args::SourceCommand;
use crate::exit::{Exit, Failure};
use crate::session::Session;
pub use questions::ask_for_previews;

pub async fn run(session: &mut Session, command: &SourceCommand) -> Result<Exit, Failure> {
    let done = match command {
        SourceCommand::Add(args) => return Box::pin(add::run(session, args)).await,
        SourceCommand::List(args) => return Box::pin(list::run(session, args)).await,
        SourceCommand::Set(args) => return Box::pin(set::run(session, args)).await,
        SourceCommand::Sync { of, keep_commit, no_wait, output } => {
            return Box::pin(follow::sync(session, &of.project, *keep_commit, *no_wait, output.format)).await;
        }
        SourceCommand::Logs { of, attempt, follow } => {
            return Box::pin(follow::logs(session, &of.project, *attempt, *follow)).await;
        }
        SourceCommand::Pause(of) => {
            session.client().await?.steer_source(&of.project, SteerSourceAction::Pause).await?;
            let resume = command!("{} source resume {}", session.ctl(), of.project);
            format!("paused the source of {}; no commit is deployed until you run `{resume}`", of.project)
        }
        SourceCommand::Resume(of) => {
            session.client().await?.steer_source(&of.project, SteerSourceAction::Resume).await?;
            format!("resumed the source of {}; if its branch has a new commit, that is deployed now", of.project)
        }
        SourceCommand::Remove(of) => {
            let client = session.client().await?;
            let hosts = client.deployment(&of.project).await?.unwrap_or_default().source_hosts.join(", ");
            client.call(v1::RemoveSourceRequest { request: None, project: of.project.clone() }).await?;
            session.terminal.notes((!hosts.is_empty()).then(|| {
                format!(
                    "the next `ctl apply` drops the source's host names ({hosts}), unless the Compose file has them as \
                     `x-wherry: {{http: {{host: NAME, port: PORT}}}}`"
                )
            }));
            format!("removed the source of {}; the project stays as it is", of.project)
        }
    };
    session.terminal.say(&done);
    Ok(Exit::Done)
}
