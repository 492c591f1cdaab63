//! `ListVolumes`: the records, what only the nodes' inventories have, and sizes, which nodes measure on request.

use futures_util::{StreamExt, stream};
use proto::inventory::{Found, is_path};
use proto::needs::Permission;
use proto::states::VolumeState;
use proto::streams::{Action, Output};
use proto::v1;
use std::collections::{BTreeMap, BTreeSet};

use super::Api;
use super::volume_view::{deleted_view, unmanaged_view, volume_view};
use crate::access::CallContext;
use crate::engine::State;

const NODES_AT_ONCE: usize = 64;
/// Keeps the answer small, however many nodes have a thousand volumes each.
const UNMANAGED_MAX: usize = 10_000;

impl Api {
    pub(super) async fn volumes(&self, call: &CallContext, request: v1::ListVolumesRequest) -> v1::ListVolumesResponse {
        let state = self.present();
        let mut response = list(&state, call, &request.project, self.clock.wall());
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let is_there = |volume: &&v1::Volume| request.sizes && volume.state() != Some(VolumeState::Missing);
        for volume in response.volumes.iter().filter(is_there) {
            names.entry(volume.node.clone()).or_default().push(volume.docker_name.clone());
        }
        let asked =
            Vec::from_iter(state.nodes().filter_map(|n| Some((n.clone(), names.remove(&n.info.id.to_string())?))));
        let ask = |(node, names): (std::sync::Arc<_>, _)| async move {
            let answer =
                self.ask_node(&node, Action::MeasureData(v1::MeasureDataRequest { names, skip_sizes: false })).await;
            (node, answer)
        };
        let mut answers = stream::iter(asked).map(ask).buffer_unordered(NODES_AT_ONCE).boxed();
        let mut sizes = BTreeMap::new();
        while let Some((node, answer)) = answers.next().await {
            match answer {
                Ok(Output::DataSizes(answer)) => drop(sizes.insert(node.info.id.to_string(), answer.sizes)),
                other => response.problems.extend(other.err().map(|why| {
                    format!("node {} {why}; the list shows the volumes that the node last reported", node.info.hostname)
                })),
            }
        }
        for volume in &mut response.volumes {
            volume.size = sizes.get(&volume.node).and_then(|sizes| sizes.get(&volume.docker_name)).copied();
        }
        response
    }
}

fn list(state: &State, call: &CallContext, named: &str, wall: proto::revision::Wall) -> v1::ListVolumesResponse {
    let projects = call.projects(named);
    let is_asked = |owner: &str| projects.has(owner);
    let recorded = state.volumes().filter(|volume| is_asked(volume.key.project.as_str()));
    let mut response = v1::ListVolumesResponse {
        volumes: recorded.map(|v| volume_view(state, v, wall)).collect(),
        ..Default::default()
    };
    // A restricted caller does not see what an earlier project of that name had.
    let deleted = state.deleted_volumes().filter(|one| {
        let is_own = state.project(one.project()).is_none_or(|project| project.uid.created < one.deletion);
        !one.is_pending() && is_asked(one.project().as_str()) && (is_own || !call.is_restricted())
    });
    response.volumes.extend(deleted.map(|one| deleted_view(state, one)));
    // Another copy of what a project mounts concerns it, whoever created that.
    let services = state.services().filter(|service| is_asked(service.key.project.as_str()));
    let tying = services.flat_map(|service| state.needs(service)).filter(|need| !need.is_path() || need.writes);
    let mounted: BTreeSet<String> = tying.map(|need| need.name).collect();
    let concerns = |name: &str, found: &Found| {
        mounted.contains(name) || !is_path(name) && (is_asked(&found.project) || is_asked(&found.compose_project))
    };
    let mut room = UNMANAGED_MAX;
    for (node, inventory) in state.inventories() {
        let has_record = |name: &str| {
            state.records_of(name).any(|volume| volume.key.node == node) || state.deleted_volume(node, name).is_some()
        };
        // A deployer must not learn about the files of a host on which no container may have them.
        let allows_paths =
            state.node(node).is_some_and(|node| node.info.features.contains(Permission::HostPaths.feature()));
        let may_show = |name: &str| projects.is_all() || allows_paths || !is_path(name);
        let is_shown = |name: &str, found| concerns(name, found) && !has_record(name) && may_show(name);
        let unmanaged = Vec::from_iter(inventory.found.iter().filter(|(name, found)| is_shown(name, found)));
        let shown = unmanaged.len().min(room);
        room -= shown;
        response
            .volumes
            .extend(unmanaged[..shown].iter().map(|(name, found)| unmanaged_view(state, node, name, found)));
        let more = unmanaged.len() - shown + if projects.is_all() { inventory.unlisted as usize } else { 0 };
        if more > 0 {
            response
                .problems
                .push(format!("node {} has {more} more volumes that no project uses", state.node_name(node)));
        }
        if inventory.compose_of(named).any(|container| container.retired) {
            response.retired_on.push(node.to_string());
        }
    }
    response
}
