//! `ctl volume`: lists volumes, and gives a copy up or removes it. `copy` backs up, restores and moves.

mod choice;
mod copy;

use proto::v1::VolumeAction;

use super::delete::confirm;
use crate::args::{GetArgs, Kind, VolumeChoice, VolumeCommand};
use crate::exit::{Exit, Failure};
use crate::session::Session;
use choice::{ChosenVolume, choose};

pub async fn run(session: &mut Session, command: &VolumeCommand) -> Result<Exit, Failure> {
    match command {
        VolumeCommand::List { scope, output } => {
            let (kind, scope, output) = (Kind::Volumes, scope.clone(), *output);
            let all = GetArgs {
                kind,
                name: None,
                scope,
                output,
                watch: false,
                quiet: false,
                stale: false,
                since: None,
                limit: None,
                after: None,
            };
            super::get::run(session, &all).await
        }
        VolumeCommand::Backup(args) => copy::backup(session, args).await,
        VolumeCommand::Restore(args) => copy::restore(session, args).await,
        VolumeCommand::Move(args) => copy::relocate(session, args).await,
        VolumeCommand::Abandon(choice) => {
            let effect = "its services start on another node without its data, and stay there if the node returns";
            change(session, choice, VolumeAction::Abandon, effect).await
        }
        VolumeCommand::Remove(choice) => {
            change(session, choice, VolumeAction::Remove, "its node deletes it with all its data").await
        }
    }
}

async fn change(
    session: &mut Session,
    choice: &VolumeChoice,
    action: VolumeAction,
    effect: &str,
) -> Result<Exit, Failure> {
    let ChosenVolume { client, volume, title } = choose(session, choice, action != VolumeAction::Remove).await?;
    if !choice.yes && !confirm(session, &format!("{title}: {effect}. Go on?"), "nothing was changed")? {
        return Ok(Exit::Refused);
    }
    client.change_volume(&volume, action, "").await?;
    session.terminal.line(&format!("{title}: {effect}"))?;
    Ok(Exit::Done)
}
