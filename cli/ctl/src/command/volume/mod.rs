//! `ctl volume`: `list` shows what nodes have, `copy` backs up, restores and moves, `promote` turns to a standby
//! copy, `evacuate` empties a node for a drain, `recover` brings data back, and `decide` does the rest.

mod choice;
mod copy;
pub(super) mod copy_progress;
mod decide;
pub(super) mod evacuate;
mod outcome;
mod promote;
mod recover;
mod users;

pub(super) use choice::ready_node;
pub(super) use users::until_users_run;

use proto::v1::VolumeAction::{AllowWriter, DenyWriter, Share, Unshare};

use crate::args::{Format, InProject, Kind, Output, VolumeCommand};
use crate::exit::{Exit, Failure};
use crate::output::volumes;
use crate::session::Session;

pub async fn run(session: &mut Session, command: &VolumeCommand) -> Result<Exit, Failure> {
    match command {
        VolumeCommand::List { scope, output } => list(session, scope, *output).await,
        VolumeCommand::Backup { archive, live } => Box::pin(copy::backup(session, archive, *live)).await,
        VolumeCommand::Promote { volume, yes } => Box::pin(promote::run(session, volume, *yes)).await,
        VolumeCommand::Restore(args) => copy::restore(session, args).await,
        VolumeCommand::Move(args) => copy::relocate(session, args).await,
        VolumeCommand::Use(args) => decide::use_copy(session, args).await,
        VolumeCommand::Abandon(choice) => decide::abandon(session, choice).await,
        VolumeCommand::Recover(choice) => Box::pin(recover::run(session, choice)).await,
        VolumeCommand::Remove(args) => decide::remove(session, args).await,
        VolumeCommand::Share(args) => {
            decide::grant(session, &args.volume, if args.revoke { Unshare } else { Share }, &args.project).await
        }
        VolumeCommand::AllowWriter(args) => {
            decide::grant(session, &args.volume, if args.revoke { DenyWriter } else { AllowWriter }, &args.container)
                .await
        }
    }
}

async fn list(session: &mut Session, scope: &InProject, output: Output) -> Result<Exit, Failure> {
    let (client, project) = (session.client().await?, scope.project.as_deref().unwrap_or_default());
    let (snapshot, problems) = choice::inventory(&client, project, output.format != Format::Name).await?;
    if !project.is_empty() && snapshot.projects.is_empty() && snapshot.volumes.is_empty() {
        return Err(crate::name::not_found("project", project).hint("see `ctl get projects`"));
    }
    session.terminal.server_notes(&problems);
    let text = match output.format {
        Format::Table | Format::Wide if snapshot.volumes.is_empty() => {
            session.terminal.say("there are no volumes");
            return Ok(Exit::Done);
        }
        Format::Table => volumes::table(&snapshot, false).render(session.terminal.width),
        Format::Wide => volumes::table(&snapshot, true).render(None),
        _ => super::get::render(Kind::Volumes, &snapshot, output, None),
    };
    session.terminal.print(&text)?;
    if matches!(output.format, Format::Table | Format::Wide) {
        super::set_aside::say(session, &snapshot, &snapshot.volumes);
    }
    session.terminal.notes(snapshot.volumes.iter().flat_map(volumes::copy_problems));
    Ok(Exit::Done)
}
