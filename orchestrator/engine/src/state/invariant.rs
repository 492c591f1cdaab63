//! The invariants of State. Checked after each apply in debug builds and by the simulator.

use proto_model::assignment::Desired;
use proto_model::id::NodeId;
use proto_model::identity::Subject;
use proto_model::limits::{EVENTS_KEPT, NODE_LABELS_MAX, RELEASES_KEPT, REMOVED_NODES_KEPT, REMOVED_SERVERS_KEPT};
use proto_model::source::ATTEMPTS_KEPT;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::State;
use crate::model::Usage;
use crate::model::source::{Attempt, DeployStatus};
use crate::model::sync::SyncPhase;

/// Describes each violated invariant.
pub fn violations(state: &State) -> Vec<String> {
    let mut found = Vec::new();
    tasks_have_owners(state, &mut found);
    slots_hold_at_most_one_task_of_a_spec(state, &mut found);
    addresses_are_unique_and_of_the_node(state, &mut found);
    service_addresses_are_unique(state, &mut found);
    indexes_match(state, &mut found);
    host_ports_are_unique(state, &mut found);
    services_have_projects(state, &mut found);
    histories_are_bounded(state, &mut found);
    nothing_is_from_the_future(state, &mut found);
    rollouts_are_sound(state, &mut found);
    sealed_data_has_a_key(state, &mut found);
    labels_are_within_limits(state, &mut found);
    removed_members_are_absent(state, &mut found);
    jobs_have_records(state, &mut found);
    only_last_incidents_are_open(state, &mut found);
    calls_have_callers(state, &mut found);
    dns_records_have_settings(state, &mut found);
    attempts_are_sound(state, &mut found);
    previews_are_confined(state, &mut found);
    issuers_are_bounded(state, &mut found);
    followers_are_sound(state, &mut found);
    found.extend(state.audit.violations());
    found
}

fn issuers_are_bounded(state: &State, found: &mut Vec<String>) {
    let long = state.tokens().filter(|token| token.history.issuers.len() > crate::model::issuer::ISSUERS_MAX);
    found.extend(long.map(|token| format!("token {:016x} has too many issuers", token.id)));
}

fn followers_are_sound(state: &State, found: &mut Vec<String>) {
    for (volume, record) in state.volumes().filter_map(|volume| Some((volume, volume.sync.as_ref()?))) {
        let title = volume.key.title();
        let mut check =
            |holds: bool, rule: &str| found.extend((!holds).then(|| format!("follower of {title}: {rule}")));
        check(record.follower.is_none() == (record.phase == SyncPhase::Alone), "it does not match the phase");
        let Some(follower) = &record.follower else { continue };
        check(follower.node != volume.key.node, "it is on the volume's own node");
        check(state.follower_task(volume).is_none_or(|task| task.node == follower.node), "its task is on another node");
    }
}

fn attempts_are_sound(state: &State, found: &mut Vec<String>) {
    for (project, source) in state.sources() {
        let mut check =
            |holds: bool, rule: &str| found.extend((!holds).then(|| format!("source of {project}: {rule}")));
        let attempts = &source.attempts;
        check(attempts.len() <= ATTEMPTS_KEPT, "too many attempts are kept");
        check(attempts.iter().rev().skip(1).all(|one| one.token.is_none()), "an earlier attempt runs");
        check(attempts.iter().all(|one| one.token.is_some() != one.ended_at.is_some()), "an ended attempt has a token");
        let is_wanted = |attempt: &Attempt| {
            let head = source.head.as_ref().filter(|head| head.status == DeployStatus::Attempted && !source.is_paused);
            attempt.is_redeploy || head.is_some_and(|head| head.commit == attempt.commit)
        };
        check(source.building().is_none_or(is_wanted), "a commit is built that is not the newest, or not wanted");
    }
}

fn previews_are_confined(state: &State, found: &mut Vec<String>) {
    for (project, preview) in state.previews() {
        let mut check = |holds: bool, rule: &str| found.extend((!holds).then(|| format!("preview {project}: {rule}")));
        let has_policy = state.preview_policy(&preview.parent).is_some();
        check(has_policy || preview.is_removing(), "it has no policy");
        check(state.granted(project).is_empty(), "it has permissions");
        let is_built = state.source(project).is_some_and(|source| source.running().is_some());
        check(!(preview.is_removing() && is_built), "it is built while it is removed");
    }
}

fn dns_records_have_settings(state: &State, found: &mut Vec<String>) {
    let gateway = state.gateway();
    if gateway.delegation.is_some() && gateway.settings.zone.is_none() {
        found.push("a delegation is recorded without a zone".to_owned());
    }
    if !gateway.cloudflare_records.is_empty() && gateway.settings.acme.cloudflare_token.is_none() {
        found.push("records at Cloudflare are kept without a token that could delete them".to_owned());
    }
}

fn jobs_have_records(state: &State, found: &mut Vec<String>) {
    let jobs = state.services().filter(|service| service.spec.job.is_some() && !service.removing);
    if !jobs.map(|service| &service.key).eq(state.jobs().map(|(key, _)| key)) {
        found.push("the records of jobs are not those of the services that are jobs".to_owned());
    }
}

fn only_last_incidents_are_open(state: &State, found: &mut Vec<String>) {
    for (key, all) in &state.alerts.incidents {
        if state.service(key).is_none() || all.iter().rev().skip(1).any(|incident| incident.ended.is_none()) {
            found.push(format!("the incidents of {key} have no service, or an earlier one is open"));
        }
    }
}

fn calls_have_callers(state: &State, found: &mut Vec<String>) {
    let orphans = state.alerts.calls.keys().filter(|key| state.service(key).is_none());
    found.extend(orphans.map(|key| format!("the calls of {key} have no service")));
}

fn tasks_have_owners(state: &State, found: &mut Vec<String>) {
    for task in state.tasks() {
        if state.node(task.node).is_none() {
            found.push(format!("{} is on unknown node {}", task.id, task.node));
        }
        if state.service(&task.service).is_none() {
            found.push(format!("{} belongs to unknown service {}", task.id, task.service));
        }
        if task.id >= state.next_task() {
            found.push(format!("{} has a number that was not given yet", task.id));
        }
    }
}

fn service_addresses_are_unique(state: &State, found: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    let twice = state.services().filter_map(|service| service.address).filter(|address| !seen.insert(*address));
    found.extend(twice.map(|address| format!("two services have the address {address}")));
}

fn slots_hold_at_most_one_task_of_a_spec(state: &State, found: &mut Vec<String>) {
    let mut seen = BTreeMap::new();
    for task in state.tasks().filter(|t| t.is_wanted()) {
        // A replacement of a lost task shares its slot and spec, but not its node.
        let key = (&task.service, task.slot, &task.spec_hash, task.node);
        if let Some(other) = seen.insert(key, task.id) {
            found.push(format!("{other} and {} fill the same slot {}.{}", task.id, task.service, task.slot));
        }
    }
}

fn addresses_are_unique_and_of_the_node(state: &State, found: &mut Vec<String>) {
    let mut seen = BTreeMap::new();
    for task in state.tasks() {
        for address in &task.addresses {
            if let Some(other) = seen.insert(*address, task.id) {
                found.push(format!("{other} and {} share {address}", task.id));
            }
            let inside = state.node(task.node).is_some_and(|node| match address {
                IpAddr::V4(v4) => crate::model::network::task_hosts(&node.network).contains(&u32::from(*v4)),
                IpAddr::V6(_) => true,
            });
            if !inside {
                found.push(format!("{} has {address}, which is not of its node's subnet", task.id));
            }
        }
    }
}

fn indexes_match(state: &State, found: &mut Vec<String>) {
    let by_service = state.tasks().all(|t| state.by_service.contains_key(&(t.service.clone(), t.slot, t.id)));
    let by_node = state.tasks().all(|t| state.by_node.contains_key(&(t.node, t.id)));
    let addresses: usize = state.tasks().map(|t| t.addresses.len()).sum();
    let sizes = state.by_service.len() == state.tasks.len()
        && state.by_node.len() == state.tasks.len()
        && state.by_address.len() == addresses;
    let mut usage: BTreeMap<NodeId, Usage> = BTreeMap::new();
    for task in state.tasks() {
        usage.entry(task.node).or_default().hold(&task.reservations, &task.host_ports);
    }
    let is_held = |(node, held): (&NodeId, &Usage)| match usage.get(node) {
        Some(counted) => counted == held,
        None => *held == Usage::default(),
    };
    let usage_fits = usage.keys().all(|node| state.usage.contains_key(node)) && state.usage.iter().all(is_held);
    if !(by_service && by_node && sizes && usage_fits) {
        found.push("an index does not match the table of tasks".to_owned());
    }
}

fn host_ports_are_unique(state: &State, found: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    // A task that never got past being prepared binds no ports. Of a stopping task that was adopted, that is not known.
    let may_be_adopted = |id| state.recovery().is_some_and(|recovery| id < recovery.first_task);
    for task in state.tasks().filter(|t| t.succeeds.is_none() && (t.is_wanted() || !may_be_adopted(t.id))) {
        for port in task.host_ports.iter().filter(|p| p.published != 0) {
            if !seen.insert((task.node, port.host_ip, port.protocol, port.published)) {
                found.push(format!("{} shares host port {} on {}", task.id, port.published, task.node));
            }
        }
    }
}

fn services_have_projects(state: &State, found: &mut Vec<String>) {
    for service in state.services() {
        if state.project(&service.key.project).is_none() {
            found.push(format!("{} has no project", service.key));
        }
        if service.is_standing_in() && !service.removing {
            found.push(format!("{} has successors, but is not being removed", service.key));
        }
        if !service.maintenance.is_empty() && !service.is_stopped() {
            found.push(format!("{} has a maintenance message, but is not stopped", service.key));
        }
        for gate in service.gates.keys() {
            if !service.spec.depends_on.contains_key(gate) {
                found.push(format!("{} has a gate to {gate}, on which it does not depend", service.key));
            }
        }
    }
}

fn histories_are_bounded(state: &State, found: &mut Vec<String>) {
    if state.events.len() > EVENTS_KEPT {
        found.push(format!("{} events are kept", state.events.len()));
    }
    for project in state.projects() {
        let last = project.releases.last().map(|r| r.number);
        if project.releases.len() > RELEASES_KEPT || last != Some(project.release) {
            found.push(format!("project {} has a wrong history", project.name));
        }
    }
}

fn nothing_is_from_the_future(state: &State, found: &mut Vec<String>) {
    let newest = [
        state.projects().map(|p| p.modified).max(),
        state.services().map(|s| s.modified).max(),
        state.tasks().map(|t| t.modified).max(),
        state.nodes().map(|n| n.modified).max(),
    ];
    if newest.into_iter().flatten().any(|modified| modified > state.revision()) {
        found.push("an object was modified after the present revision".to_owned());
    }
}

/// Checks, by key id, that nothing is encrypted with a retired key.
fn sealed_data_has_a_key(state: &State, found: &mut Vec<String>) {
    for key in &state.sealing.retired {
        if let Some(part) = state.sealed_with(key).next() {
            found.push(format!("{part:?} is sealed with key {key}, which is retired"));
        }
    }
    let digest_key = state.sealing.digest_key.as_ref().and_then(|sealed| sealed.key_id());
    if digest_key.is_some() && digest_key != state.key_in_use() {
        found.push("the digest key is not sealed with the key in use".to_owned());
    }
    if let Some(rotation) = &state.sealing.rotation
        && (state.sealing.is_retired(&rotation.from) || state.sealing.is_retired(&rotation.to))
    {
        found.push(format!("a key of the rotation to {} is retired", rotation.to));
    }
}

fn labels_are_within_limits(state: &State, found: &mut Vec<String>) {
    for node in state.nodes() {
        if node.labels.len() > NODE_LABELS_MAX {
            found.push(format!("node {} has {} labels", node.info.id, node.labels.len()));
        }
        if node.labelled > node.modified || node.labelled.0 == 0 && !node.labels.is_empty() {
            found.push(format!("the labels of node {} have an invalid revision", node.info.id));
        }
    }
}

fn removed_members_are_absent(state: &State, found: &mut Vec<String>) {
    if state.removed_servers.len() > REMOVED_SERVERS_KEPT {
        found.push(format!("{} servers that were removed are remembered", state.removed_servers.len()));
    }
    if state.removed_nodes.len() > REMOVED_NODES_KEPT {
        found.push(format!("{} nodes that were removed are remembered", state.removed_nodes.len()));
    }
    for id in state.removed_nodes.iter().filter(|id| state.nodes.contains_key(*id)) {
        found.push(format!("node {id} was removed, and is known"));
    }
    for volume in state.volumes().filter(|volume| state.node(volume.key.node).is_none()) {
        found.push(format!("volume {}/{} is on an unknown node", volume.key.project, volume.key.name));
    }
    for id in state.removed_servers.iter() {
        if state.servers.contains_key(id) || state.identities.contains_key(&Subject::Server(*id)) {
            found.push(format!("server {id} was removed, and is known"));
        }
    }
}

fn rollouts_are_sound(state: &State, found: &mut Vec<String>) {
    for task in state.tasks() {
        if task.is_prepared_only() != task.succeeds.is_some() && task.is_wanted() {
            found.push(format!("{} must have a predecessor exactly while it is prepared", task.id));
        }
        if task.ready_since.is_some() && !task.status.is_ready() {
            found.push(format!("{} has `ready_since` but is not ready", task.id));
        }
        if task.fenced_off && task.is_wanted() {
            found.push(format!("{} is fenced off but is not stopping", task.id));
        }
        if task.drain_ms > 0 && task.desired != Desired::Stop {
            found.push(format!("{} has a drain time but is not stopping", task.id));
        }
    }
    for service in state.services() {
        let Some(rollout) = &service.rollout else { continue };
        let of_project = state.project(&service.key.project).map_or(0, |p| p.release);
        if rollout.to != service.generation || rollout.release > of_project {
            found.push(format!("the rollout of {} is of another generation or release", service.key));
        }
        if rollout.is_done() && !rollout.failed.is_empty() {
            found.push(format!("the rollout of {} is done and has failed slots", service.key));
        }
    }
}
