//! What must hold while a source deploys a commit, and afterwards. Each error begins with the promise's name.
//!
//! They are judged by the hosts' containers and by the table that the gateway gets, and not by the engine's rules.

use orchestrator::engine::endpoints;
use orchestrator::explain::warnings;
use proto::endpoint::EndpointState;
use std::collections::{BTreeMap, BTreeSet};

use super::file::{File, PROJECT};
use crate::sim::features::cluster::Cluster;

/// For each service with a running container, the volume at each path.
pub type Running = BTreeMap<String, BTreeMap<String, String>>;

pub fn running(cluster: &Cluster<'_>) -> Running {
    let containers = cluster.hosts.iter().flat_map(|host| host.docker.containers.values()).filter(|c| c.is_running());
    containers.map(|c| (c.shown.service.service.to_string(), c.shown.volumes.clone().into_iter().collect())).collect()
}

fn writers<'a>(running: &'a Running, volume: &str) -> BTreeSet<&'a String> {
    running.iter().filter(|(_, volumes)| volumes.values().any(|own| own == volume)).map(|(name, _)| name).collect()
}

/// The services whose routes claim the host, each with whether it has a ready task.
fn serving(cluster: &Cluster<'_>, host: &str) -> BTreeMap<String, bool> {
    let table = endpoints(&cluster.state);
    let routes = table.gateway.routes.iter().filter(|one| one.route.claims().iter().any(|own| own == host));
    let is_ready = |key| table.services[key].endpoints.iter().any(|one| one.state == EndpointState::Ready);
    routes.map(|one| (one.service.service.to_string(), is_ready(&one.service))).collect()
}

/// At every moment: services write side by side only if they did `before`, or if one of the two files says so.
pub fn no_new_writer(now: &Running, before: &Running, files: [&File; 2]) -> Result<(), String> {
    for volume in now.values().flat_map(BTreeMap::values) {
        let all = writers(now, volume);
        let is_declared = |file: &&File| {
            all.iter().all(|name| {
                file.services.get(*name).and_then(|s| s.mount.as_ref()).is_some_and(|(own, _)| own == volume)
            })
        };
        if all.len() > 1 && !all.is_subset(&writers(before, volume)) && !files.iter().any(is_declared) {
            return Err(format!("no_new_writer: {all:?} write to {volume}"));
        }
    }
    Ok(())
}

/// At every moment of a commit that only renames a service without data.
pub fn route_passes_over(cluster: &Cluster<'_>, old: &File, new: &File) -> Result<(), String> {
    let renamed =
        old.services.iter().filter(|(name, service)| !new.services.contains_key(*name) && !service.has_data());
    for host in renamed.flat_map(|(_, service)| &service.hosts) {
        let found = serving(cluster, host);
        if found.is_empty() || found.values().any(|is_ready| !is_ready) {
            return Err(format!("route_passes_over: {host} leads to {found:?}"));
        }
    }
    Ok(())
}

/// When the project has come to rest with this `file`.
pub fn runs_the_commit(cluster: &Cluster<'_>, file: &File, prunes: bool) -> Result<(), String> {
    let (now, project) = (running(cluster), PROJECT.parse().expect("a name"));
    let shown = warnings::of_project(&cluster.state, &project);
    let is_shown = |name: &String| !prunes && shown.iter().any(|text| text.starts_with(&format!("`{name}` is not in")));
    if !now.keys().filter(|name| !is_shown(name)).eq(file.services.keys()) {
        return Err(format!("runs_the_commit: {:?} run, and the warnings are {shown:?}", now.keys()));
    }
    for (name, host) in
        file.services.iter().flat_map(|(name, service)| service.hosts.iter().map(move |host| (name, host)))
    {
        let found = serving(cluster, host);
        if found != BTreeMap::from([(name.clone(), true)]) {
            return Err(format!("hosts_reach_their_service: {host} is for {name}, and leads to {found:?}"));
        }
    }
    Ok(())
}

/// The same: each service has the data that it had under its earlier name, and no volume has lost its last writer.
pub fn keeps_data(now: &Running, before: &Running, old: &File, new: &File) -> Result<(), String> {
    for (name, service) in &new.services {
        let earlier = old.services.iter().find(|(_, earlier)| earlier.identity == service.identity);
        for (path, volume) in earlier.and_then(|(name, _)| before.get(name)).into_iter().flatten() {
            if now.get(name).and_then(|volumes| volumes.get(path)) != Some(volume) {
                return Err(format!("keeps_data: {name} had {volume} at {path}, and has {:?}", now.get(name)));
            }
        }
    }
    let unused = before.values().flat_map(BTreeMap::values).find(|volume| writers(now, volume).is_empty());
    unused.map_or(Ok(()), |volume| Err(format!("keeps_data: nothing runs on {volume} any more")))
}
