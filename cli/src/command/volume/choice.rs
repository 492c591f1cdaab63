//! Finds the copy of a volume that a command line means.

use crate::args::VolumeChoice;
use crate::client::Client;
use crate::exit::Failure;
use crate::name::thing;
use crate::session::Session;
use proto::states::VolumeState;
use proto::v1::{self};

/// One copy of a volume.
pub(super) struct ChosenVolume {
    pub client: Client,
    pub volume: v1::Volume,
    /// `PROJECT/NAME on NODE`.
    pub title: String,
}

/// With `prefers_current`, abandoned copies do not make a name ambiguous.
pub(super) async fn choose(
    session: &mut Session,
    choice: &VolumeChoice,
    prefers_current: bool,
) -> Result<ChosenVolume, Failure> {
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    let info = |name: &str| thing::node(name, &snapshot).map(|node| node.info.clone().unwrap_or_default());
    let node = choice.node.as_deref().map(info).transpose()?;
    let named = snapshot
        .volumes
        .iter()
        .filter(|v| v.name == choice.volume || format!("{}/{}", v.project, v.name) == choice.volume);
    let mut found: Vec<&v1::Volume> = named.filter(|v| node.as_ref().is_none_or(|node| node.id == v.node)).collect();
    let is_current = |v: &&v1::Volume| v.state != VolumeState::Abandoned.as_str();
    if prefers_current && found.iter().any(is_current) {
        found.retain(is_current);
    }
    let title = |v: &v1::Volume| format!("{}/{} on {}", v.project, v.name, info(&v.node).unwrap_or_default().hostname);
    match found[..] {
        [volume] => Ok(ChosenVolume { client, title: title(volume), volume: volume.clone() }),
        [] => {
            let place = node.map(|node| format!(" on {}", node.hostname)).unwrap_or_default();
            Err(Failure::refused(format!("there is no volume `{}`{place}", choice.volume))
                .hint(format!("see `{} volume list`", session.ctl())))
        }
        _ => Err(Failure::refused(format!("several volumes are called `{}`", choice.volume))
            .lines(found.into_iter().map(title))
            .hint("write PROJECT/NAME, and name the node with --node")),
    }
}
