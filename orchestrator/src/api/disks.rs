//! Completes what a node says about its disks with what only State knows, and hides what a caller may not see. Pure.

use proto::id::NodeId;
use proto::image_name::{is_same_repository, split_tag};
use proto::inventory::is_path;
use proto::{command, hint, v1};
use std::collections::{BTreeMap, BTreeSet};

use crate::engine::State;
use crate::engine::shipping::images;
use crate::engine::state::SHIPPING;

/// The images in one command.
const IMAGES_NAMED: usize = 8;

/// The project of each volume and host path on a node. Data that projects share counts for one of them.
pub(super) fn data_owners(state: &State, node: NodeId) -> BTreeMap<String, String> {
    let found = state.inventory(node).into_iter().flat_map(|inventory| &inventory.found);
    let labelled = found.filter(|(name, found)| !is_path(name) && !found.project.is_empty());
    let mut owners = BTreeMap::from_iter(labelled.map(|(name, found)| (name.clone(), found.project.clone())));
    for volume in state.volumes().filter(|volume| volume.key.node == node) {
        let project = || volume.key.project.to_string();
        if volume.external {
            owners.entry(volume.docker_name.clone()).or_insert_with(project);
        } else {
            owners.insert(volume.docker_name.clone(), project());
        }
    }
    owners
}

/// `answer` is the node's `GetUsageResponse.disks`, or a problem that reads on from "node NAME".
pub(super) fn of_node(state: &State, node: NodeId, answer: Result<Vec<v1::NodeDisks>, &String>) -> v1::NodeDisks {
    let unknown = |problem: String| v1::NodeDisks { problems: vec![problem], ..Default::default() };
    let mut disks = match answer.map(|all| all.into_iter().next()) {
        Ok(Some(disks)) => disks,
        Ok(None) => unknown("the agent is too old to measure its disks; upgrade the node".to_owned()),
        Err(problem) => unknown(format!("the node {problem}")),
    };
    let spare = std::mem::take(&mut disks.spare_images);
    // A State that was restored from a backup has yet to learn what runs.
    if !spare.is_empty() && state.version() >= SHIPPING && !state.is_on_hold() {
        let unused = images::unused(state, spare.iter().map(|it| (it.id.clone(), it.digests.clone())).collect());
        let releases = state.projects().flat_map(|project| project.releases.iter());
        let containers = releases.flat_map(|release| release.spec.services.values()).map(|spec| &spec.container);
        disks.advice.extend(image_advice(spare, &unused, &containers.map(|it| it.image.as_str()).collect()));
    }
    v1::NodeDisks { node: node.to_string(), ..disks }
}

/// The same image has another id in each image store, so one whose name is in a release stays too.
fn image_advice(mut spare: Vec<v1::SpareImage>, unused: &[String], named: &BTreeSet<&str>) -> Option<v1::DiskAdvice> {
    fn tag(name: &str) -> &str {
        split_tag(name.split('@').next().unwrap_or(name)).1.unwrap_or("latest")
    }
    let is_named = |name: &String| named.iter().any(|its| is_same_repository(its, name) && tag(its) == tag(name));
    spare.retain(|image| unused.contains(&image.id) && !image.names.iter().any(is_named));
    spare.truncate(IMAGES_NAMED);
    let names =
        spare.iter().flat_map(|it| if it.names.is_empty() { std::slice::from_ref(&it.id) } else { &it.names[..] });
    (!spare.is_empty()).then(|| v1::DiskAdvice {
        what: "images that no container and no kept release uses".to_owned(),
        bytes: spare.iter().map(|image| image.bytes).sum(),
        command: command!("docker image rm {}", hint::list(names)).to_string(),
        safe: false,
    })
}

/// Leaves only sizes and free space for a caller who is held to some projects. Docker's errors may name any container.
pub(super) fn restricted(disks: v1::NodeDisks, wants_contents: bool) -> v1::NodeDisks {
    let space =
        |disk: &v1::Disk| v1::Disk { size_bytes: disk.size_bytes, free_bytes: disk.free_bytes, ..Default::default() };
    v1::NodeDisks {
        disks: disks.disks.iter().map(space).collect(),
        problems: match disks.disks.is_empty() {
            true => disks.problems,
            false => Vec::from_iter(
                wants_contents.then(|| "to see what takes the space, you need a role in all projects".into()),
            ),
        },
        node: disks.node,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_image_of_a_release_is_in_the_command() {
        let image = |id: &str, names: &[&str]| v1::SpareImage {
            id: id.to_owned(),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            bytes: 5,
            ..Default::default()
        };
        let spare = vec![
            image("pinned", &[]),
            image("named", &["other:1", "docker.io/library/app:latest"]),
            image("older", &["app:0", "it's:1"]),
            image("dangling", &[]),
        ];
        let unused = ["named", "older", "dangling"].map(str::to_owned);
        let advice = image_advice(spare.clone(), &unused, &["app"].into()).unwrap();
        let expected = command!("docker image rm app:0 {} dangling", "it's:1").to_string();
        assert_eq!((advice.command, advice.bytes, advice.safe), (expected, 10, false));
        assert_eq!(image_advice(spare, &[], &BTreeSet::new()), None);
        let many = image_advice(vec![image("dangling", &[]); 20], &unused, &BTreeSet::new()).unwrap();
        assert_eq!(many.command.matches("dangling").count(), IMAGES_NAMED);
    }
}
