//! What the loss of one host would stop or destroy, for `ctl doctor`. All findings are warnings.

use proto_model::finding::{Finding, Level};
use proto_model::id::NodeId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use orchestrator_engine::copies::Group;
use orchestrator_engine::copies::restore::has_backups;
use orchestrator_engine::model::copies::CopyKind;
use orchestrator_engine::model::{Service, Tie, Volume};
use orchestrator_engine::placement::arrivals::Arrivals;
use orchestrator_engine::placement::holders::Reader;
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;

const NAMES_SHOWN: usize = 8;

/// `voters` has the host of each voting server.
pub fn findings(state: &State, voters: &[&str]) -> Vec<Finding> {
    let mut found = Vec::from_iter(servers(voters));
    found.extend(replicas(state));
    found.extend(data(state));
    found.extend(standby_hosts(state));
    found
}

fn warning(message: String, remedy: &str) -> Finding {
    Finding::new("failover", Level::Warning, message).remedy(remedy)
}

fn servers(voters: &[&str]) -> Option<Finding> {
    let host = voters.iter().find(|host| voters.iter().filter(|other| other != host).count() <= voters.len() / 2)?;
    Some(warning(
        format!(
            "losing {host} would stop the servers; containers on other hosts would keep running, but none would be replaced"
        ),
        "run servers on three hosts; add one with `ctl cluster add USER@HOST --server`",
    ))
}

fn replicas(state: &State) -> Vec<Finding> {
    let mut crowded: BTreeMap<(NodeId, bool), Vec<String>> = BTreeMap::new();
    for service in state.services().filter(|service| service.is_active() && !service.is_one_off()) {
        let tasks =
            state.tasks_of(&service.key).filter(|t| t.is_wanted() && !t.is_complete() && !state.is_task_lost(t));
        let tasks = Vec::from_iter(tasks);
        let Some(first) = tasks.first() else { continue };
        if tasks.iter().any(|task| task.slot != first.slot) && tasks.iter().all(|task| task.node == first.node) {
            crowded.entry((first.node, state.is_bound(service, first))).or_default().push(service.key.to_string());
        }
    }
    let finding = |((node, is_bound), names): ((NodeId, bool), Vec<String>)| {
        let remedy = match is_bound {
            true => "the replicas run where their data is; keep that data in a database or on shared storage instead",
            false => {
                "make sure that a second node can run them, and then run `ctl rebalance`; `deploy.placement.max_replicas_per_node` keeps them apart"
            }
        };
        let (host, names) = (state.node_name(node), first_few(names, NAMES_SHOWN));
        warning(format!("losing {host} would stop all replicas of {names}"), remedy)
    };
    crowded.into_iter().map(finding).collect()
}

fn data(state: &State) -> Vec<Finding> {
    let mut only: BTreeMap<(NodeId, &str), BTreeSet<String>> = BTreeMap::new();
    let lasting = state.volumes().filter(|volume| state.policy(&volume.key.project).protects_data);
    for volume in
        lasting.filter(|volume| is_needed(state, volume) && !has_copy(state, volume) && !state.is_missing(volume))
    {
        let remedy = if volume.key.slot().is_some() {
            "make each a named volume, with its present Docker name as `name`, and give it a standby copy. For a \
             cache, set `x-wherry: {on_lost: replace}` in the service, which discards the data when the host is lost"
        } else if volume.is_path() || volume.external {
            "Wherry does not copy host paths or external volumes; back them up yourself, or use a named volume"
        } else if state.copy_policy(volume).is_some_and(|policy| policy.backup.is_some()) {
            "`backup` is set, but there is no backup yet; make one now with `ctl backup run PROJECT`"
        } else if state.copy_policy(volume).is_some_and(|policy| policy.standby.is_some()) {
            "`standby` is set, but there is no copy yet; `ctl volume list` shows how far it is"
        } else {
            "set `standby` or `backup` under each volume's `x-wherry` key, and check the copies with `ctl volume list`"
        };
        only.entry((volume.key.node, remedy)).or_default().insert(volume.key.title());
    }
    let finding = |((node, remedy), names): ((NodeId, &str), BTreeSet<String>)| {
        let (host, names) = (state.node_name(node), first_few(names, NAMES_SHOWN));
        warning(format!("losing {host} would lose the only copy of {names}"), remedy)
    };
    only.into_iter().map(finding).collect()
}

/// The standby copies whose hosts could not run their services.
pub fn standby_hosts(state: &State) -> Vec<Finding> {
    let mut unusable: BTreeMap<(NodeId, String), Vec<String>> = BTreeMap::new();
    let mut volumes =
        Vec::from_iter(state.volumes().filter(|volume| volume.is_live() && volume.locked_until.is_none()));
    volumes.sort_by_cached_key(|volume| Reverse(state.rank(&volume.key.project)));
    // The loss of one host brings all its services to their standby copies at once.
    let mut arrivals = BTreeMap::new();
    for volume in volumes {
        let Some(to) = volume.standby.present_mirror().map(|mirror| mirror.node).filter(|to| state.is_node_up(*to))
        else {
            continue;
        };
        let there = arrivals.entry((volume.key.node, to)).or_insert_with(|| Arrivals::before(state, volume, to));
        let alone = Group::of_one(volume).can_follow(state, to, Reader::OfCluster);
        if let Err(why) = alone.and_then(|()| there.add(state, volume, Reader::OfCluster)) {
            unusable.entry((volume.key.node, why)).or_default().push(volume.key.title());
        }
    }
    let finding = |((node, why), names): ((NodeId, String), Vec<String>)| {
        let (host, names) = (state.node_name(node), first_few(names, NAMES_SHOWN));
        warning(
            format!("if {host} is lost, the standby copy of {names} cannot take over, because {why}"),
            "remove that cause, or add a host that can run the service; the copy then moves there. Replicas without \
             data give way only if their project has a lower priority in `ctl quota list`",
        )
    };
    unusable.into_iter().map(finding).collect()
}

/// Whether a service would wait for it. The data of a global service is about its host, and a cache can do without.
fn is_needed(state: &State, volume: &Volume) -> bool {
    let needs = |service: &Arc<Service>| match volume.key.slot() {
        Some((key, slot, path)) => {
            key == service.key
                && !service.spec.container.covers(path)
                && state.volume_node(service, slot) == Some(volume.key.node)
                && slot.0 <= service.spec.replicas_max()
                && !state.tasks_in(&key, slot).any(|task| task.is_complete())
        }
        None => state.needs(service).iter().any(|need| need.tie == Tie::Node && need.name == volume.docker_name),
    };
    let waits =
        |s: &&Arc<Service>| !(s.removing || s.is_one_off() || s.is_global() || s.spec.failover.leaves_volumes());
    volume.is_live() && state.services_of(&volume.key.project).filter(waits).any(needs)
}

/// A copy counts once it has been made, and not when the file asks for it.
fn has_copy(state: &State, volume: &Volume) -> bool {
    let standby = volume.standby.present_mirror().filter(|_| !volume.is_outdated(CopyKind::Standby));
    standby.is_some_and(|mirror| state.is_node_up(mirror.node))
        || has_backups(state, volume)
        || state.found(volume.key.node, &volume.docker_name).is_some_and(|found| found.is_remote)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_need_a_majority_without_any_one_host() {
        let clusters: [&[&str]; 4] = [&["a"], &["a", "b"], &["a", "b", "b"], &["a", "b", "c"]];
        assert_eq!(clusters.map(|voters| servers(voters).is_some()), [true, true, true, false]);
    }
}
