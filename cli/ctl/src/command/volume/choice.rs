//! Finds the copy of a volume that a command line means.

pub(super) use proto::copies::is_lost;
use proto::inventory::is_path;
use proto::states::{NodeState, VolumeState};
use proto::{command, v1};

use crate::args::VolumeChoice;
use crate::client::Client;
use crate::exit::Failure;
use crate::name::object;
use crate::output::volumes::{describe_copy, host, title};
use crate::session::Session;

/// One copy of a volume.
pub(super) struct ChosenVolume {
    pub client: Client,
    pub volume: v1::Volume,
    /// `PROJECT/NAME on NODE`.
    pub title: String,
}

impl ChosenVolume {
    /// For the service `Copies`: its key in the Compose file if it has one, or else its name in Docker.
    pub fn api_name(&self) -> String {
        let v1::Volume { name, docker_name, service, .. } = &self.volume;
        if service.is_some() || name.starts_with('@') { docker_name.clone() } else { name.clone() }
    }
}

/// The node that a volume is to go to.
pub fn ready_node(name: &str, snapshot: &v1::Snapshot) -> Result<v1::NodeInfo, Failure> {
    let node = object::node(name, snapshot)?;
    let info = node.info.clone().unwrap_or_default();
    match node.state() {
        Some(NodeState::Ready) => Ok(info),
        _ => Err(Failure::refused(format!("{} is {}", info.hostname, node.state)).hint("specify a node that is ready")),
    }
}

/// The cluster, with all volumes that its nodes have.
pub(super) async fn inventory(
    client: &Client,
    project: &str,
    sizes: bool,
) -> Result<(v1::Snapshot, Vec<String>), Failure> {
    let mut snapshot = client.snapshot(project, 0).await?;
    let Some(listed) = client.volumes(project, sizes).await? else { return Ok((snapshot, Vec::new())) };
    snapshot.volumes = listed.volumes;
    Ok((snapshot, listed.problems))
}

/// Splits `PROJECT/NAME` and `PROJECT:/PATH`. The name of an anonymous volume has a slash of its own.
pub(super) fn split(typed: &str) -> (Option<&str>, &str) {
    let typed = typed.trim_end_matches('/');
    let is_project = |text: &str| text.parse::<proto::id::ProjectName>().is_ok();
    let of_path = typed.split_once(':').filter(|(project, path)| is_project(project) && is_path(path));
    match of_path.or_else(|| typed.split_once('/').filter(|(project, _)| is_project(project))) {
        Some((project, name)) => (Some(project), name),
        None => (None, typed),
    }
}

/// All copies of the data that is meant by its name in the manifest, or else by its name in Docker.
pub(super) fn copies<'a>(snapshot: &'a v1::Snapshot, typed: &str) -> Vec<&'a v1::Volume> {
    let (project, name) = split(typed);
    let is_unmanaged = |v: &v1::Volume| v.state() == Some(VolumeState::Unmanaged);
    let candidates = || {
        snapshot.volumes.iter().filter(|v| v.project.is_empty() || project.is_none_or(|project| project == v.project))
    };
    let mut names =
        Vec::from_iter(candidates().filter(|v| v.name == name && !is_unmanaged(v)).map(|v| v.docker_name.clone()));
    if names.is_empty() {
        names.extend(
            project.map(|project| format!("{project}_{name}")).filter(|n| candidates().any(|v| v.docker_name == *n)),
        );
    }
    if names.is_empty() {
        names.push(name.trim_start_matches('@').to_owned());
    }
    candidates().filter(|v| names.contains(&v.docker_name)).collect()
}

/// With `prefers_current`, abandoned and unmanaged copies do not make a name ambiguous, nor do the other copies of a
/// global service, unless they are missing.
pub(super) async fn choose(
    session: &mut Session,
    choice: &VolumeChoice,
    prefers_current: bool,
) -> Result<ChosenVolume, Failure> {
    let client = session.client().await?;
    let (snapshot, _) = inventory(&client, "", false).await?;
    let node =
        choice.node.as_deref().map(|name| object::node(name, &snapshot)).transpose()?.and_then(|n| n.info.as_ref());
    let mut found = copies(&snapshot, &choice.volume);
    found.retain(|v| node.is_none_or(|node| node.id == v.node));
    let is_current = |v: &&v1::Volume| !matches!(v.state(), Some(VolumeState::Abandoned | VolumeState::Unmanaged));
    if prefers_current && found.iter().any(is_current) {
        found.retain(is_current);
        let is_meant = |v: &&v1::Volume| v.primary || v.state() == Some(VolumeState::Missing);
        let is_one_name =
            found.iter().all(|v| (&v.project, &v.docker_name) == (&found[0].project, &found[0].docker_name));
        if is_one_name && found.iter().any(|v| v.primary) {
            found.retain(is_meant);
        }
    }
    // An anonymous volume that was given a name has two records.
    if found.iter().all(|v| (&v.node, &v.docker_name) == (&found[0].node, &found[0].docker_name)) {
        found.sort_by_key(|v| v.name != split(&choice.volume).1);
        found.truncate(1);
    }
    match found[..] {
        [volume] => {
            let project = if volume.project.is_empty() { project_of(&choice.volume, &found)? } else { &volume.project };
            let title = format!("{} on {}", title(volume), host(&snapshot, volume));
            Ok(ChosenVolume { client, title, volume: v1::Volume { project: project.to_owned(), ..volume.clone() } })
        }
        [] => {
            let place = node.map(|node| format!(" on {}", node.hostname)).unwrap_or_default();
            Err(Failure::refused(format!("there is no volume `{}`{place}", choice.volume))
                .hint(format!("see `{} volume list`", session.ctl())))
        }
        _ => Err(Failure::refused(format!("several volumes are called `{}`", choice.volume))
            .lines(found.into_iter().map(|volume| describe_copy(&snapshot, volume)))
            .hint("specify the volume as PROJECT/NAME, and the node with --node")),
    }
}

/// After one volume of a lost node was restored or abandoned: names the other data that its services have there.
pub(super) fn say_still_awaited(session: &mut Session, snapshot: &v1::Snapshot, done: &v1::Volume) {
    let is_left = |v: &&v1::Volume| {
        v.node == done.node && v.docker_name != done.docker_name && v.state() != Some(VolumeState::Abandoned)
    };
    session.terminal.notes(snapshot.volumes.iter().filter(is_left).filter_map(|other| {
        let service = other.services.iter().find(|service| done.services.contains(service))?;
        let (title, host) = (title(other), host(snapshot, other));
        Some(format!(
            "{service} also uses volume {title} on {host}, and will wait for it unless it is on shared storage. \
             Restore that volume too. Only if its data cannot be recovered, give it up with `{}`",
            command!("ctl volume abandon {} --node {}", title, host)
        ))
    }));
}

/// The project that was typed, or else the one that all copies belong to, in the cluster or under Docker Compose.
pub(super) fn project_of<'a>(typed: &'a str, copies: &[&'a v1::Volume]) -> Result<&'a str, Failure> {
    let mut owners =
        Vec::from_iter(copies.iter().map(|v| v.owner.trim_start_matches("compose:")).filter(|o| !o.is_empty()));
    owners.dedup();
    match (split(typed).0, &owners[..]) {
        (Some(project), _) => Ok(project),
        (None, [owner]) => Ok(owner),
        (None, _) => Err(Failure::refused(format!("cannot determine which project `{typed}` belongs to"))
            .hint("specify the volume as PROJECT/NAME, or PROJECT:/PATH for a host path")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_is_split_off_only_where_there_is_one() {
        for (typed, expect) in [
            ("shop/data", (Some("shop"), "data")),
            ("shop:/srv/db", (Some("shop"), "/srv/db")),
            ("shop/db.1:/var/lib", (Some("shop"), "db.1:/var/lib")),
            ("db.1:/var/lib", (None, "db.1:/var/lib")),
            ("/srv/db", (None, "/srv/db")),
            ("shop_data", (None, "shop_data")),
        ] {
            assert_eq!(split(typed), expect);
        }
    }
}
