//! Around adoption: a node's report as commands, who has not reported, what adopting would change, and what it
//! has left to decide.
//!
//! `apply/recovery` does the adopting, and `dry_run::adoption` tries it on a copy of State.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use proto_model::assignment::{Assignment, AssignmentSet};
use proto_model::compat::versions::ADOPTED_REFERENCES;
use proto_model::endpoint::{EndpointTable, ServiceEndpoints};
use proto_model::id::{NodeId, ProjectName, ServiceKey, Slot, TaskId};
use proto_model::label::{self, LabelsByName};
use proto_model::node::NodeInfo;
use proto_model::route::Route;
use proto_model::task_state::TaskStatus;
use proto_model::{command, gateway};

use crate::command::Command;
use crate::copies::reverted_words;
use crate::model::gateway::IMPORT_AGAIN;
use crate::model::{FoundGateway, FoundNode, FoundTask, Need, RecoveryStep, Service, Volume, VolumeKey};
use crate::networking::routes::routes;
use crate::placement::location::{Location, locate, node_names};
use crate::projection::gateway::service_route;
use crate::state::State;
use crate::words::first_few;

/// Keeps a node's report within one log entry. A route that is left out, and that no task reports, stays as the backup
/// has it, and so is refused if its middleware is outdated.
pub const FOUND_ROUTES_MAX_BYTES: usize = 128 << 10;
/// What a service's name adds to that.
const ROUTE_LIST_BYTES: usize = 160;
/// More than a cluster can have named middlewares.
const FINGERPRINTS_READ: usize = 4_096;
const NAMES_SHOWN: usize = 10;
pub(crate) const RECREATED: &str = "the project was deleted and created again after the backup, so the backup's \
    releases, variables, secrets and registry logins are not restored for it, and any that were stored since the \
    restore are removed too";

/// Something that a restore has left for a person to decide.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    pub cause: String,
    pub next: String,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.cause, self.next)
    }
}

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
            assignment: Assignment {
                data_checks: Vec::new(),
                kept_paths: Default::default(),
                sync: None,
                ..assignment.clone()
            },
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
        gateway: found_gateway(state, table).map(Arc::new),
    };
    tasks.chain([RecoveryStep::ReportNode(Box::new(found))]).map(|step| Command::Recover { step }).collect()
}

/// A login can change without any assignment, and a sleeping service has no task that would report its routes.
fn found_gateway(state: &State, table: &EndpointTable) -> Option<FoundGateway> {
    let at = (table.epoch, table.revision);
    state.recovery().filter(|it| state.version() >= ADOPTED_REFERENCES && it.is_paused() && at > it.base)?;
    let mut served: BTreeMap<&ServiceKey, Vec<Route>> = table.services.keys().map(|key| (key, Vec::new())).collect();
    for one in &table.gateway.routes {
        served.entry(&one.service).or_default().push(one.route.clone());
    }
    let (mut routes, mut bytes) = (Vec::new(), 0);
    for (key, found) in served {
        let Some(known) = state.service(key) else { continue };
        let size: usize = found.iter().map(gateway::weight).sum();
        let is_same = known.spec.routes.iter().map(|route| service_route(state, key, route).route).eq(found.clone());
        if !is_same && bytes + size + ROUTE_LIST_BYTES <= FOUND_ROUTES_MAX_BYTES {
            bytes += size + ROUTE_LIST_BYTES;
            routes.push((key.clone(), found));
        }
    }
    Some(FoundGateway {
        at,
        routes,
        middleware_fingerprints: table
            .gateway
            .middleware_fingerprints
            .iter()
            .take(FINGERPRINTS_READ)
            .copied()
            .collect(),
    })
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
    // A node can be up and held at once if the servers went back.
    let is_heard = |id: NodeId| recovery.reported.contains(&id) || state.is_node_up(id) && !recovery.holds(id);
    let is_missing = |id: NodeId| !is_heard(id) && !state.was_node_removed(id);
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
            _ if is_recreated(before, after, &service.key.project) => RECREATED.to_owned(),
            Some(known) => difference(known, service),
            None => format!("not in the restored state: {}", service.spec.container.image),
        };
        let differences = [of_service].into_iter().filter(|text| !text.is_empty());
        let differences = differences
            .chain(as_preview(before, after, &service.key.project))
            .chain(hosts_lost(before, after, service))
            .chain(set_aside(before, after, service))
            .chain(undecided(after, service))
            .chain(reverted(after, service))
            .chain(missing_content(after, service))
            .chain(losses(after, service).into_iter().map(|doubt| doubt.cause))
            .chain(outdated_login(after, service))
            .chain(unconfirmed_values(after, &service.key.project).map(|doubt| doubt.cause));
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

fn is_recreated(before: &State, after: &State, project: &ProjectName) -> bool {
    let both = before.project(project).zip(after.project(project));
    before.preview(project).and(after.preview(project)).is_none() && both.is_some_and(|(old, new)| old.uid < new.uid)
}

fn as_preview(before: &State, after: &State, project: &ProjectName) -> Option<String> {
    let new = after.preview(project).filter(|new| before.preview(project).is_none_or(|old| old.id != new.id))?;
    Some(format!("adopted as a preview of {}, which expires with its data", new.parent))
}

/// The stored variables and secrets that stop the project's next apply.
pub fn unconfirmed_values(state: &State, project: &ProjectName) -> Option<Doubt> {
    // `ctl env confirm` accepts both, so both must be named.
    let both = unconfirmed_variables(state, project).into_iter().chain(outdated_secrets(state, project));
    let Doubt { cause, next } = both.reduce(|one, other| Doubt {
        cause: format!("{} and {}", one.cause, other.cause),
        next: format!("{}, and {}", one.next, other.next),
    })?;
    let confirm = command!("ctl env confirm -p {}", state.settings_owner(project));
    Some(Doubt {
        cause: format!("{cause} may have changed after the backup from which the cluster was restored"),
        next: format!("to keep what runs, {next}; to deploy what is stored now, run `{confirm}`"),
    })
}

fn outdated_secrets(state: &State, project: &ProjectName) -> Option<Doubt> {
    let outdated = &state.settings_of(Some(state.settings_owner(project)))?.outdated_secrets;
    let mut usable = BTreeMap::new();
    for scope in state.settings_scopes(project).rev().filter(|_| !outdated.is_empty()) {
        let secrets = state.settings_of(scope).into_iter().flat_map(|settings| &settings.secrets);
        usable.extend(secrets.map(|(name, secret)| (name, (scope, &secret.digest))));
    }
    usable.retain(|_, (_, digest)| outdated.contains(*digest));
    let (first, (scope, _)) = usable.first_key_value()?;
    let scope = scope.map_or_else(|| command!("--all-projects"), |owner| command!("-p {}", owner));
    Some(Doubt {
        cause: format!("stored secrets ({})", first_few(usable.keys(), NAMES_SHOWN)),
        next: format!(
            "replace each secret, as with `{}`",
            command!("ctl secret create {} FILE --replace {}", first, scope)
        ),
    })
}

fn unconfirmed_variables(state: &State, project: &ProjectName) -> Option<Doubt> {
    let owner = state.settings_owner(project);
    let unconfirmed = &state.settings_of(Some(owner)).filter(|own| !own.unconfirmed.is_empty())?.unconfirmed;
    let named = (!unconfirmed.names.is_empty()).then(|| first_few(&unconfirmed.names, NAMES_SHOWN));
    let unnamed = (!unconfirmed.unnamed.is_empty()).then(|| format!("{} of unknown name", unconfirmed.unnamed.len()));
    let which = Vec::from_iter(named.into_iter().chain(unnamed)).join(", and ");
    Some(Doubt {
        cause: format!("stored variables ({which})"),
        next: format!(
            "repeat each change with `{}`, `{}` or `{}`",
            command!("ctl env set KEY -p {}", owner),
            command!("ctl env set --plain KEY=VALUE -p {}", owner),
            command!("ctl env unset KEY -p {}", owner)
        ),
    })
}

pub fn outdated_middleware(name: &str) -> Doubt {
    Doubt {
        cause: format!(
            "the middleware `{name}` was changed or removed after the backup from which the cluster was restored"
        ),
        next: format!(
            "an admin must import its current definition with {IMPORT_AGAIN}, or run `{}`",
            command!("ctl gateway middleware remove {}", name)
        ),
    }
}

fn outdated_login(state: &State, service: &Service) -> Option<String> {
    let name = service.spec.routes.iter().find_map(|route| state.gateway().outdated_in(route))?;
    Some(format!("its routes with the outdated middleware `{name}` answer 503 until that is imported again"))
}

/// The routes of a service that no longer follow their named middlewares.
pub fn detached_routes(state: &State, service: &Service) -> Option<Doubt> {
    let routes = state.recovery()?.losses.get(&service.key)?.detached_routes(&service.spec);
    let names = first_few(routes.map(|route| format!("`{:.128}`", route.name)), NAMES_SHOWN);
    let import = match state.gateway().outdated_middlewares.is_empty() {
        true => String::new(),
        false => format!("have an admin import the current middlewares with {IMPORT_AGAIN}, and then "),
    };
    (!names.is_empty()).then(|| Doubt {
        cause: format!(
            "routes were detached from their named middlewares in a restore, and keep the steps that they had ({names})"
        ),
        next: format!("{import}{}", deploy_again(state, &service.key.project)),
    })
}

/// What a service lacks since an adoption.
pub fn losses(state: &State, service: &Service) -> Vec<Doubt> {
    let loss = state.recovery().and_then(|recovery| recovery.losses.get(&service.key));
    let settings = loss.filter(|loss| loss.has_old_settings).map(|_| Doubt {
        cause: "settings that nodes do not report, such as placement or backups, may be outdated or missing since the \
            cluster was restored, so no snapshots of the service are deleted"
            .to_owned(),
        next: deploy_again(state, &service.key.project),
    });
    detached_routes(state, service).into_iter().chain(settings).collect()
}

fn deploy_again(state: &State, project: &ProjectName) -> String {
    match state.source(project) {
        Some(source) if source.is_paused => format!(
            "deploy again with `{}` and `{}`",
            command!("ctl source resume {}", project),
            command!("ctl source sync {}", project)
        ),
        Some(_) => format!("deploy again with `{}`", command!("ctl source sync {}", project)),
        None => "apply the current Compose file".to_owned(),
    }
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

fn reverted(state: &State, service: &Service) -> Vec<String> {
    let volumes = state.volumes().filter(|v| v.is_reverted && v.is_live() && service.mounts(&v.docker_name));
    let describe = |volume: &Arc<Volume>| {
        format!("{}, so adoption stops the service until you choose its data", reverted_words::cause(state, volume))
    };
    volumes.map(describe).collect()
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
