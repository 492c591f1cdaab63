//! Turns Docker's lists of volumes and containers into a node's inventory, within the limits on its size.

use bollard::models::Volume;
use proto::inventory::{ComposeContainer, ForeignUser, Found, Inventory, is_generated_name, is_path};
use proto::label;
use proto::limits::{DATA_NAME_OVERHEAD_BYTES, INVENTORY_EXTRA_MAX_BYTES, INVENTORY_USERS_MAX};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::super::Identity;
use super::seen::Listed;
use super::{compose, timestamp};

/// The file systems of the `local` driver that are on another machine.
const REMOTE_TYPES: [&str; 7] = ["nfs", "nfs4", "cifs", "smb3", "smbfs", "ceph", "glusterfs"];

/// An inventory whose directories have not been looked at yet.
#[derive(Debug, Default)]
pub struct Draft {
    /// Has every host path in question, whether it exists or not.
    pub inventory: Inventory,
    /// Where the files of each plain volume are.
    pub directories: BTreeMap<String, PathBuf>,
}

pub fn draft(identity: &Identity, asked: &BTreeSet<String>, mut volumes: Vec<Volume>, containers: &[Listed]) -> Draft {
    let mut users = foreign_users(identity, containers);
    let mut draft = Draft::default();
    let inventory = &mut draft.inventory;
    inventory.asked = asked.clone();
    inventory.compose = compose_containers(containers);
    let of_compose = inventory.compose.iter().flat_map(|container| container.mounts.values());
    for path in asked.iter().chain(of_compose).filter(|name| is_path(name)).collect::<BTreeSet<_>>() {
        // A container that mounts a part of a directory uses that directory too.
        let from_here = users.range(path.as_str()..).take_while(|(other, _)| other.starts_with(path));
        let within = from_here.filter(|(other, _)| Path::new(other).starts_with(path));
        let users = most_important(within.flat_map(|(_, users)| users.clone()).collect());
        inventory.found.insert(path.clone(), Found { users, ..Found::default() });
    }
    // If there are too many, those that a project is likely to name come first.
    let has_project =
        |volume: &Volume| [label::PROJECT, compose::PROJECT].iter().any(|k| volume.labels.contains_key(*k));
    volumes.sort_by_cached_key(|volume| (!has_project(volume), volume.name.clone()));
    let mut room = INVENTORY_EXTRA_MAX_BYTES;
    for volume in volumes.iter().filter(|volume| !volume.labels.contains_key(label::INCOMING)) {
        let found = found(identity, volume, users.remove(volume.name.as_str()).unwrap_or_default());
        if !asked.contains(&volume.name) {
            if is_generated_name(&volume.name) {
                continue;
            }
            let Some(left) = room.checked_sub(size(&volume.name, &found)) else {
                inventory.unlisted += 1;
                continue;
            };
            room = left;
        }
        if is_plain(volume) {
            draft.directories.insert(volume.name.clone(), PathBuf::from(&volume.mountpoint));
        }
        inventory.found.insert(volume.name.clone(), found);
    }
    draft
}

/// Whether a volume's files are in its directory on the host at all times.
pub fn is_plain(volume: &Volume) -> bool {
    volume.driver == "local" && volume.options.is_empty()
}

fn found(identity: &Identity, volume: &Volume, users: Vec<ForeignUser>) -> Found {
    let label = |key: &str| volume.labels.get(key).cloned().unwrap_or_default();
    let is_ours = label(label::CLUSTER) == identity.cluster.to_string();
    let is_network = volume.options.get("type").is_some_and(|kind| REMOTE_TYPES.contains(&kind.as_str()));
    Found {
        project: if is_ours { label(label::PROJECT) } else { String::new() },
        compose_project: if is_ours { String::new() } else { label(compose::PROJECT) },
        labelled: !volume.labels.is_empty(),
        created_at: volume.created_at.as_ref().and_then(|at| timestamp::parse(&at.to_string())),
        is_empty: false,
        directory_id: 0,
        is_remote: volume.driver != "local" || is_network,
        users,
    }
}

fn size(name: &str, found: &Found) -> usize {
    let users: usize = found.users.iter().map(|user| user.name.len() + DATA_NAME_OVERHEAD_BYTES).sum();
    name.len() + found.project.len() + found.compose_project.len() + users + 2 * DATA_NAME_OVERHEAD_BYTES
}

/// By the name of the data.
fn foreign_users<'a>(identity: &Identity, containers: &'a [Listed]) -> BTreeMap<&'a str, Vec<ForeignUser>> {
    let (cluster, node) = (identity.cluster.to_string(), identity.node.to_string());
    let is_ours = |listed: &Listed| {
        listed.label(label::CLUSTER) == cluster && [label::NODE, label::HOLDER].iter().any(|k| listed.label(k) == node)
    };
    let mut users: BTreeMap<&str, Vec<ForeignUser>> = BTreeMap::new();
    for listed in containers.iter().filter(|listed| !is_ours(listed)) {
        for (name, mount) in listed.mounts.iter().flatten().filter_map(|m| Some((compose::data_name(m)?, m))) {
            let user =
                ForeignUser { name: listed.name().to_owned(), running: listed.is_running(), writes: mount.writable };
            users.entry(name).or_default().push(user);
        }
    }
    users.into_iter().map(|(name, list)| (name, most_important(list))).collect()
}

fn most_important(mut users: Vec<ForeignUser>) -> Vec<ForeignUser> {
    users.sort_by(|a, b| (!a.running, !a.writes, &a.name).cmp(&(!b.running, !b.writes, &b.name)));
    users.dedup();
    users.truncate(INVENTORY_USERS_MAX);
    users
}

/// Whole projects only, so that a take-over never sees half of one.
fn compose_containers(containers: &[Listed]) -> Vec<ComposeContainer> {
    let mut projects: BTreeMap<String, Vec<ComposeContainer>> = BTreeMap::new();
    for container in containers.iter().filter_map(compose::container) {
        projects.entry(container.project.clone()).or_default().push(container);
    }
    let size = |container: &ComposeContainer| {
        // A host path is listed a second time, among what was found.
        let mounts = container.mounts.iter().map(|(path, name)| path.len() + 2 * name.len() + DATA_NAME_OVERHEAD_BYTES);
        2 * (container.name.len() + DATA_NAME_OVERHEAD_BYTES) + mounts.sum::<usize>()
    };
    let mut room = INVENTORY_EXTRA_MAX_BYTES;
    let mut fits =
        |project: &[ComposeContainer]| room.checked_sub(project.iter().map(size).sum()).map(|left| room = left);
    let mut all: Vec<ComposeContainer> = projects.into_values().filter(|p| fits(p).is_some()).flatten().collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use proto::id::{ClusterId, NodeId};
    use proto::revision::Epoch;

    #[test]
    fn ten_thousand_foreign_volumes_hide_none_that_matters() {
        let identity = Identity { cluster: ClusterId(1), epoch: Epoch(1), node: NodeId(1) };
        let volume = |name: String| Volume { name, driver: "local".into(), ..Volume::default() };
        let mut volumes = Vec::from_iter((0..10_000).map(|n| volume(format!("ci-cache-{n}"))));
        volumes.extend((0..10_000).map(|n| volume(format!("{n:064x}"))));
        let labels = [(compose::PROJECT.to_owned(), "zoo".to_owned())].into();
        volumes.extend([Volume { labels, ..volume("zoo_data".into()) }, volume("zzz".into())]);

        let asked = ["zzz", "absent"].map(str::to_owned).into();
        let inventory = draft(&identity, &asked, volumes, &[]).inventory;
        assert_eq!(inventory.found["zoo_data"].compose_project, "zoo");
        assert!(inventory.found.contains_key("zzz") && inventory.lacks("absent"));
        assert_eq!(inventory.found.len() + inventory.unlisted as usize, 10_002);
        assert!(proto::v1::DataInventory::from(&inventory).encoded_len() < INVENTORY_EXTRA_MAX_BYTES);
    }
}
