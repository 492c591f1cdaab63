//! `ctl node drain --move-volumes`: moves a node's named volumes to nodes of the cluster's choice.

use proto::inventory::is_path;
use proto::states::VolumeState;
use proto::v1;

use super::choice::ChosenVolume;
use super::copy_progress;
use super::users::{running_services, until_running};
use crate::client::Client;
use crate::client::copies::CopyCall;
use crate::exit::{Exit, Failure};
use crate::name::full;
use crate::output::volumes::title;
use crate::session::Session;

/// The node's current named volumes that a service or job uses. A global service's copy belongs to its node.
pub fn movable<'a>(snapshot: &'a v1::Snapshot, node: &'a str) -> impl Iterator<Item = &'a v1::Volume> {
    let is_global = |name: &String| {
        snapshot.services.iter().any(|s| s.global && s.key.as_ref().is_some_and(|key| full(key) == *name))
    };
    snapshot.volumes.iter().filter(move |v| {
        let is_current = matches!(
            v.state(),
            Some(VolumeState::InUse | VolumeState::Idle | VolumeState::Locked | VolumeState::Reverted)
        );
        let is_named = v.service.is_none() && !is_path(&v.docker_name);
        let is_per_node = !v.services.is_empty() && v.services.iter().all(is_global);
        v.node == node && v.needed && is_current && is_named && !is_per_node
    })
}

/// Returns the volumes that stay. With `waits`, the services of one move run again before the next begins.
pub async fn run(session: &mut Session, client: &Client, node: &str, waits: bool) -> Result<Vec<String>, Failure> {
    let chosen = |v: &v1::Volume| ChosenVolume { client: client.clone(), volume: v.clone(), title: title(v) };
    let mut tried = Vec::new();
    loop {
        let before = client.snapshot("", 0).await?;
        let Some(one) = movable(&before, node).find(|v| !tried.contains(&v.docker_name)).map(chosen) else {
            return Ok(movable(&before, node).map(title).collect());
        };
        tried.push(one.volume.docker_name.clone());
        let (project, volumes) = (one.volume.project.clone(), vec![one.api_name()]);
        let request = v1::MoveVolumesRequest { project, volumes, node: node.to_owned(), to_node: String::new() };
        match copy_progress::follow(session, client, CopyCall::Move(request)).await {
            Err(failure) if failure.exit == Exit::Refused => {
                let told = format!("volume {} cannot move: {failure}", one.title);
                session.terminal.notes([told].into_iter().chain(failure.detail).chain(failure.hints));
                continue;
            }
            ended => ended?,
        };
        // Other volumes may have moved along.
        let after = client.snapshot("", 0).await?;
        let has_left = |v: &&v1::Volume| !movable(&after, node).any(|other| other.docker_name == v.docker_name);
        let moved = Vec::from_iter(movable(&before, node).filter(has_left).map(chosen));
        if waits && until_running(session, running_services(&before, &moved)).await? != Exit::Done {
            return Err(Failure::new(
                Exit::Interrupted,
                "interrupted after a volume move; the drain was not started. Run the same command again to continue",
            ));
        }
    }
}
