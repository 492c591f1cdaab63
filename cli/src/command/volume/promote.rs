//! `ctl volume promote`: continues on the standby copy of a volume that is lost or missing.

use proto::{command, v1};

use super::choice::{ChosenVolume, choose};
use super::copy_progress;
use super::users::until_users_run;
use crate::args::VolumeChoice;
use crate::client::copies::CopyCall;
use crate::command::delete::agree;
use crate::exit::{Exit, Failure};
use crate::session::Session;
use crate::time::age_since;

pub(super) async fn run(session: &mut Session, volume: &str, yes: bool) -> Result<Exit, Failure> {
    let chosen = choose(session, &VolumeChoice { volume: volume.to_owned(), node: None, yes }, true).await?;
    let ChosenVolume { client, volume, title } = &chosen;
    let before = client.snapshot("", 0).await?;
    let Some((place, at)) = volume.standby.as_ref().and_then(|copy| Some((&copy.place, copy.taken_at_unix_ms?))) else {
        let hint = format!(
            "`{}` shows whether the volume has a backup",
            command!("{} backup list {}", session.ctl(), volume.project)
        );
        return Err(Failure::refused(format!("{title} has no standby copy")).hint(hint));
    };
    let age = age_since(before.at_unix_ms, at);
    session.terminal.say(&format!(
        "the standby copy on {place} is {age} old. If you switch to it, the data written since then will be \
         missing. The original volume {title} is not deleted"
    ));
    let is_outdated = |other: &&v1::Volume| {
        let is_same_copy = |copy: &v1::CopyStatus| copy.place == *place && copy.taken_at_unix_ms == Some(at);
        other.project == volume.project
            && other.standby.as_ref().is_some_and(|copy| copy.outdated && is_same_copy(copy))
    };
    for other in before.volumes.iter().filter(is_outdated) {
        let text = format!(
            "the data of {} was replaced after this copy was taken, for example by a restore. The copy has the data \
             from before that",
            crate::output::volumes::title(other)
        );
        copy_progress::warn(session, &text);
    }
    agree(session, yes, "Switch to the standby copy?")?;
    let request = v1::PromoteVolumeRequest { project: volume.project.clone(), volume: chosen.api_name() };
    copy_progress::follow(session, client, CopyCall::Promote(request)).await?;
    until_users_run(session, client, &before, &volume.project, std::slice::from_ref(&volume.name)).await
}
