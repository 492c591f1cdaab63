//! Around adoption: a node's report as commands, who has not reported, and what adopting would change.
//!
//! `apply/recovery` does the adopting, and `dry_run::adoption` tries it on a copy of State.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::assignment::{Assignment, AssignmentSet};
use proto_model::endpoint::{EndpointTable, ServiceEndpoints};
use proto_model::id::{NodeId, ServiceKey, Slot, TaskId};
use proto_model::label::{self, LabelsByName};
use proto_model::node::NodeInfo;
use proto_model::task_state::TaskStatus;

use crate::command::Command;
use crate::model::{FoundNode, FoundTask, Need, RecoveryStep, Service, Volume, VolumeKey};
use crate::networking::routes::routes;
use crate::placement::location::{Location, locate, node_names};
use crate::state::State;

/// A service as adoption leaves it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AdoptedService {
    pub service: ServiceKey,
    /// The name of each task's node.
    pub nodes: Vec<String>,
    /// Empty if the service is as it was restored.
    pub difference: String,
}

/// The commands that report what a node has kept, in order.
pub fn report(
    state: &State,
    info: NodeInfo,
    set: &AssignmentSet,
    table: &EndpointTable,
    statuses: &BTreeMap<TaskId, TaskStatus>,
    volumes: &LabelsByName,
) -> Vec<Command> {
    let node = info.id;
    let tasks = set.tasks.values().map(|assignment| {
        let forwards = set.forwards.iter().filter(|forward| forward.service == assignment.service);
        let discovery = table.services.get(&assignment.service);
        let routes = table.gateway.routes.iter().filter(|served| served.service == assignment.service);
        let task = FoundTask {
            assignment: Assignment { data_checks: Vec::new(), kept_paths: Default::default(), ..assignment.clone() },
            status: statuses.get(&assignment.task).cloned().unwrap_or_default(),
            ingress: forwards.map(|forward| forward.port.clone()).collect(),
            routes: routes.map(|served| served.route.clone()).collect(),
            discovery: discovery.map(|known| ServiceEndpoints { endpoints: Vec::new(), ..(**known).clone() }),
        };
        RecoveryStep::ReportTask { node, task: Arc::new(task) }
    });
    // Labels do not tell the key of a volume that Compose made, or that has a `name:` of its own.
    let own = state.volumes().filter(|volume| volume.key.node == node && volumes.contains_key(&volume.docker_name));
    let known = own.map(|volume| (volume.key.clone(), volume.docker_name.clone()));
    let key_of = |name: &str, labels: &BTreeMap<String, String>| {
        let own = |volume: &&Arc<Volume>| labels.get(label::PROJECT).is_some_and(|p| p == volume.key.project.as_str());
        let moved = state.records_of(name).find(own).map(|volume| VolumeKey { node, ..volume.key.clone() });
        moved.or_else(|| volume_key(node, name, labels))
    };
    let labelled = volumes.iter().filter_map(|(name, labels)| Some((key_of(name, labels)?, name.clone())));
    let found = FoundNode {
        info,
        network: set.network,
        volumes: BTreeMap::from_iter(labelled.chain(known)).into_iter().collect(),
        assigned_at: (set.epoch, set.revision),
        peers: table.nodes.iter().map(|peer| (peer.id, peer.name.clone())).collect(),
        peers_at: (table.epoch, table.revision),
    };
    tasks.chain([RecoveryStep::ReportNode(Box::new(found))]).map(|step| Command::Recover { step }).collect()
}

/// `None` for a volume with a `name:` of its own, whose key in the Compose file nothing tells. Its node's
/// inventory has it.
fn volume_key(node: NodeId, name: &str, labels: &BTreeMap<String, String>) -> Option<VolumeKey> {
    let project = labels.get(label::PROJECT).filter(|_| !labels.contains_key(label::PREVIOUS_OF))?.parse().ok()?;
    let Some(path) = labels.get(label::PATH) else {
        return Some(VolumeKey { name: name.strip_prefix(&format!("{project}_"))?.to_owned(), project, node });
    };
    let service = ServiceKey { project, service: labels.get(label::SERVICE)?.parse().ok()? };
    Some(VolumeKey::of_slot(&service, Slot(labels.get(label::SLOT)?.parse().ok()?), path, node))
}

/// The names of the nodes that existed before the restore and have not been heard since.
pub fn missing(state: &State) -> Vec<String> {
    let Some(recovery) = state.recovery() else { return Vec::new() };
    let is_missing =
        |id: NodeId| !recovery.reported.contains(&id) && !state.was_node_removed(id) && !state.is_node_up(id);
    let mut names: Vec<_> =
        recovery.expected.iter().filter(|(id, _)| is_missing(**id)).map(|(_, name)| name.clone()).collect();
    names.sort();
    names
}

/// The nodes that have reported and wait for adoption.
pub fn waiting(state: &State) -> impl Iterator<Item = NodeId> {
    let held = state.recovery().into_iter().flat_map(|r| r.reported.iter().copied().filter(|node| r.holds(*node)));
    held.filter(|node| state.node(*node).is_some())
}

pub fn compare(before: &State, after: &State) -> Vec<AdoptedService> {
    let adopted = |service: &Arc<Service>| {
        let of_service = match before.service(&service.key) {
            Some(known) => difference(known, service),
            None => format!("not in the restored state: {}", service.spec.container.image),
        };
        let differences = [of_service].into_iter().filter(|text| !text.is_empty());
        let differences = differences
            .chain(hosts_lost(before, after, service))
            .chain(set_aside(before, after, service))
            .chain(undecided(after, service))
            .chain(missing_content(after, service));
        AdoptedService {
            service: service.key.clone(),
            nodes: after
                .tasks_of(&service.key)
                .filter(|t| t.is_wanted())
                .map(|task| after.node_name(task.node))
                .collect(),
            difference: Vec::from_iter(differences).join("; "),
        }
    };
    after.services().map(adopted).collect()
}

/// The hosts for which the service had a route, and which another service has now.
fn hosts_lost(before: &State, after: &State, service: &Service) -> Vec<String> {
    let hosts = |service: &Service| BTreeSet::from_iter(service.spec.routes.iter().flat_map(|route| route.claims()));
    let earlier = before.service(&service.key).map(|known| hosts(known)).unwrap_or_default();
    let taken = |host: &String| {
        let (owner, _) = routes(after).find(|(_, route)| route.claims().contains(host))?;
        Some(format!("its route for {host} is dropped: {owner} serves that host"))
    };
    earlier.difference(&hosts(service)).filter_map(taken).collect()
}

/// The copies of a service's volumes that adoption decides against.
fn set_aside(before: &State, after: &State, service: &Service) -> Vec<String> {
    let copies = service.volumes.keys().flat_map(|name| after.volumes_named(&service.key.project, name));
    copies
        .filter(|copy| copy.abandoned && before.volume(&copy.key).is_none_or(|known| !known.abandoned))
        .map(|copy| format!("the copy of `{}` on {} is not used", copy.key.name, after.node_name(copy.key.node)))
        .collect()
}

/// The volumes of which adoption has found several copies, and cannot tell the current one.
fn undecided(state: &State, service: &Service) -> Vec<String> {
    let project = &service.key.project;
    let needs = state.needs(service).into_iter().filter(|_| state.has_inventories() && !service.is_global());
    let describe = |need: Need| match locate(state, project, &service.spec, &need) {
        Location::Ambiguous(nodes) => Some(format!(
            "{need} has copies on {}: choose one with `ctl volume use VOLUME --node NODE`",
            node_names(state, &nodes)
        )),
        _ => None,
    };
    needs.filter_map(describe).collect()
}

/// Running containers keep their secrets and configs, so nothing else shows the loss until the next one fails to start.
fn missing_content(state: &State, service: &Service) -> Option<String> {
    let missing = service.spec.blobs().filter(|(.., digest)| state.blob(digest).is_none());
    let names = Vec::from_iter(missing.map(|(_, name, _)| format!("`{name}`")));
    (!names.is_empty()).then(|| {
        format!(
            "the restored cluster lacks the content of {}; new containers cannot start until you supply each secret \
             or file again",
            names.join(", ")
        )
    })
}

fn difference(old: &Service, new: &Service) -> String {
    let is_paused = new.rollout != old.rollout && new.rollout.as_ref().is_some_and(|rollout| !rollout.is_running());
    let image = &new.spec.container.image;
    let differences = [
        (new.is_stopped() && !old.is_stopped(), "not running on any node, so it stays stopped".to_owned()),
        (new.is_active() && !old.is_active(), "was started again".to_owned()),
        (new.spec_hash != old.spec_hash, format!("the running version ({image}) is newer than the restored one")),
        (new.replicas() != old.replicas(), format!("scaled from {} to {}", old.replicas(), new.replicas())),
        (is_paused, "several versions are running, so its update is paused".to_owned()),
    ];
    let found: Vec<String> = differences.into_iter().filter_map(|(holds, text)| holds.then_some(text)).collect();
    if found.is_empty() && new.spec != old.spec { "newer settings".to_owned() } else { found.join("; ") }
}
