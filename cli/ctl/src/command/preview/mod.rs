//! `ctl preview`: temporary copies of a project. `ctl apply --preview` deploys one.

mod enable;
mod list;

use proto::id::ProjectName;
use proto::preview::project_of;
use proto::v1;

use super::delete::agree;
use crate::args::{PreviewCommand, PreviewName};
use crate::client::Client;
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::stored;
use crate::wait::{self, preview};

pub async fn run(session: &mut Session, command: &PreviewCommand) -> Result<Exit, Failure> {
    match command {
        PreviewCommand::Enable(args) => Box::pin(enable::run(session, args)).await,
        PreviewCommand::List(args) => Box::pin(list::run(session, args)).await,
        PreviewCommand::Reset(args) => Box::pin(reset(session, args)).await,
        PreviewCommand::Remove(args) => Box::pin(remove(session, args)).await,
        PreviewCommand::Disable { project, yes } => {
            let client = session.client().await?;
            agree(session, *yes, &format!("Remove all previews of {project} with their data?"))?;
            client.call(v1::DisablePreviewsRequest { request: None, project: project.to_owned() }).await?;
            session
                .terminal
                .line(&format!("previews of {project} are disabled, and its previews are being removed"))?;
            Ok(Exit::Done)
        }
    }
}

/// What a command line names.
struct Named {
    client: Client,
    parent: String,
    name: String,
    project: String,
    /// Previews are enabled, and this one does not exist.
    is_absent: bool,
}

/// Other commands know a preview by its project, so that name is accepted too.
async fn named(session: &Session, args: &PreviewName) -> Result<Named, Failure> {
    let parent = stored::project(session, args.of.project.as_ref())?;
    let parent = parent.parse::<ProjectName>().map_err(|error| Failure::usage(error.to_string()))?;
    let client = session.client().await?;
    let known = client.previews(parent.as_str()).await?;
    let found = known.previews.iter().find(|one| one.name == args.name);
    let found = found.or_else(|| known.previews.iter().find(|one| one.project == args.name));
    let name = found.map_or(&args.name, |one| &one.name).clone();
    let project = project_of(&parent, &name).map_err(Failure::usage)?.into();
    Ok(Named { client, parent: parent.into(), name, project, is_absent: found.is_none() && !known.policies.is_empty() })
}

async fn reset(session: &mut Session, args: &PreviewName) -> Result<Exit, Failure> {
    let Named { client, parent, name, project, .. } = named(session, args).await?;
    client.reset_preview(&parent, &name).await?;
    if args.waiting.no_wait {
        session.terminal.line(&format!("preview {project} is being reset"))?;
        return Ok(Exit::Done);
    }
    if client.deployment(&project).await?.is_none_or(|answer| answer.release.is_none()) {
        session.terminal.line(&format!("preview {project} has no release yet; see `ctl preview list`"))?;
        return Ok(Exit::Done);
    }
    let timeout = args.waiting.timeout;
    preview::until_data(&mut session.terminal, &client, &project, timeout).await?;
    let exit = Box::pin(wait::until_started_services_serve(session, &client, &project, None, timeout)).await?;
    if exit == Exit::Done {
        session.terminal.line(&format!("preview {project} was reset"))?;
    }
    Ok(exit)
}

/// A pipeline also runs this for pull requests that never had a preview, so that is no error.
async fn remove(session: &mut Session, args: &PreviewName) -> Result<Exit, Failure> {
    let Named { client, parent, name, project, is_absent } = named(session, args).await?;
    if is_absent {
        session.terminal.line(&format!("there is no preview {project}; nothing was removed"))?;
        return Ok(Exit::Done);
    }
    client.remove_preview(&parent, &name).await?;
    if !args.waiting.no_wait {
        preview::until_removed(&mut session.terminal, &client, &project, args.waiting.timeout).await?;
    }
    let done = if args.waiting.no_wait { "is being removed" } else { "was removed" };
    session.terminal.line(&format!("preview {project} {done}"))?;
    Ok(Exit::Done)
}
