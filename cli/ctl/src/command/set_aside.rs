//! What commands say about data that is set aside.

use proto::states::VolumeState;
use proto::v1;

use crate::client::Client;
use crate::exit::Failure;
use crate::output::table::one_line;
use crate::output::volumes::{describe_set_aside, title};
use crate::session::Session;

/// Three lines for each of these volumes that is set aside.
pub(super) fn lines<'a>(
    session: &Session,
    snapshot: &v1::Snapshot,
    volumes: impl IntoIterator<Item = &'a v1::Volume>,
) -> Vec<String> {
    let here = |command: &str| command.replacen("ctl", &session.ctl().to_string(), 1);
    let of = |volume: &v1::Volume| {
        let data = volume.set_aside.as_ref()?;
        Some([
            describe_set_aside(snapshot, volume, data),
            format!("  bring it back:  {}", one_line(&here(&data.recover_command))),
            format!("  remove it:      {}", one_line(&here(&data.remove_command))),
        ])
    };
    volumes.into_iter().filter_map(of).flatten().collect()
}

pub(super) fn say<'a>(
    session: &mut Session,
    snapshot: &v1::Snapshot,
    volumes: impl IntoIterator<Item = &'a v1::Volume>,
) {
    lines(session, snapshot, volumes).iter().for_each(|line| session.terminal.say(line));
}

pub(super) fn is_deleted(volume: &&v1::Volume) -> bool {
    volume.state() == Some(VolumeState::Deleted)
}

/// The names in Docker of the project's deleted volumes, for `say_deleted`.
pub(super) async fn deleted_names(client: &Client, project: &str) -> Result<Vec<String>, Failure> {
    let listed = client.volumes(project, false).await?.unwrap_or_default();
    Ok(listed.volumes.iter().filter(is_deleted).map(|volume| volume.docker_name.clone()).collect())
}

/// After the deletion of `gone`: says until when each is kept, or that it is not. `earlier` were deleted before.
pub(super) async fn say_deleted(
    session: &mut Session,
    client: &Client,
    gone: &[&v1::Volume],
    earlier: &[String],
) -> Result<(), Failure> {
    let Some(first) = gone.first() else { return Ok(()) };
    let Some(listed) = client.volumes(&first.project, true).await? else { return Ok(()) };
    let now = v1::Snapshot { volumes: listed.volumes, ..client.snapshot(&first.project, 0).await? };
    let kept = Vec::from_iter(now.volumes.iter().filter(is_deleted).filter(|v| !earlier.contains(&v.docker_name)));
    say(session, &now, kept.iter().copied());
    let together =
        if kept.len() > 1 { ", and bringing one back brings back those that were in use with it" } else { "" };
    session.terminal.notes((!kept.is_empty()).then(|| format!("these commands need an admin{together}")));
    let is_left = |old: &v1::Volume| {
        let stem = format!("{:.100}", old.docker_name);
        let is_kept =
            kept.iter().any(|new| new.node == old.node && new.docker_name.starts_with(&stem) && was(new, old));
        is_kept || now.volumes.iter().any(|new| (&new.node, &new.docker_name) == (&old.node, &old.docker_name))
    };
    let mut lost = Vec::from_iter(gone.iter().filter(|old| !is_left(old)).map(|old| title(old)));
    lost.dedup();
    if !lost.is_empty() {
        session.terminal.say(&format!("nothing is kept of {}", lost.join(", ")));
    }
    Ok(())
}

fn was(kept: &v1::Volume, old: &v1::Volume) -> bool {
    let rest = kept.docker_name.strip_prefix(&old.docker_name);
    rest.is_none_or(|rest| rest.starts_with(proto::inventory::DELETED))
}
