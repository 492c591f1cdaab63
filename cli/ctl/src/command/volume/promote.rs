//! `ctl volume promote`: continues on the standby copy of a volume that is lost or missing.

use proto::copies::promotion;
use proto::states::VolumeState;
use proto::{command, v1};

use super::choice::{ChosenVolume, choose};
use super::copy_progress;
use super::users::until_users_run;
use crate::args::VolumeChoice;
use crate::client::copies::CopyCall;
use crate::command::delete::agree;
use crate::exit::{Exit, Failure};
use crate::session::Session;

pub(super) async fn run(session: &mut Session, volume: &str, yes: bool) -> Result<Exit, Failure> {
    let chosen = choose(session, &VolumeChoice { volume: volume.to_owned(), node: None, yes }, true).await?;
    let ChosenVolume { client, volume, title } = &chosen;
    let before = client.snapshot("", 0).await?;
    let Some(mut asked) = promotion::confirmation(&before, volume, title) else {
        let hint = format!(
            "`{}` shows whether the volume has a backup",
            command!("{} backup list {}", session.ctl(), volume.project)
        );
        return Err(Failure::refused(format!("{title} has no standby copy")).hint(hint));
    };
    if volume.state() == Some(VolumeState::Reverted) {
        // Only the server knows whether the copy is newer than the volume.
        let request = v1::PlanPromotionRequest { project: volume.project.clone(), volume: chosen.api_name() };
        asked = client.call(request).await?;
    }
    asked.notes.iter().for_each(|note| session.terminal.say(note));
    asked.warnings.iter().for_each(|warning| copy_progress::warn(session, warning));
    agree(session, yes, &asked.question)?;
    let request =
        v1::PromoteVolumeRequest { project: volume.project.clone(), volume: chosen.api_name(), detach: false };
    copy_progress::follow(session, client, CopyCall::Promote(request)).await?;
    until_users_run(session, client, &before, &volume.project, std::slice::from_ref(&volume.name)).await
}
