//! The commands that recover the data of a lost node on other nodes.
//!
//! A hint names only data that a service waits for, and only a command that accepts that kind of data. A restore of
//! any other copy would replace newer data under a service that is running well.

use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::id::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use orchestrator_engine::copies::{Group, backup, promotion, restore};
use orchestrator_engine::model::copies::CopyKind;
use orchestrator_engine::model::{Need, Service, Tie, Volume};
use orchestrator_engine::placement::location::{Location, locate};
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;

const STEPS_SHOWN: usize = 3;

/// What to do if a node is lost for good: recover its data, and then remove it.
pub(super) fn node_hint(state: &State, node: NodeId) -> String {
    let (host, volumes) = (state.node_name(node), awaited(state, node));
    let steps = BTreeSet::from_iter(volumes.iter().map(|volume| ranked_recovery_step(state, volume)));
    let steps = Vec::from_iter(steps.into_iter().map(|(_, step)| step));
    let first = match steps.len() {
        0 => return super::removal_hint(&host),
        1..=STEPS_SHOWN => steps.join("; and "),
        _ => format!(
            "recover its volumes {} (`ctl why SERVICE` shows how for a service that is waiting)",
            first_few(volumes.iter().map(|volume| volume.key.title()), STEPS_SHOWN)
        ),
    };
    format!("if the node does not come back, {first}. Then run `{}`", command!("ctl node remove {}", host))
}

/// One warning for each volume whose data services would lose if this lost node were removed now, and
/// one for any node's deleted volumes.
pub fn removal_warnings(state: &State, node: NodeId) -> Vec<String> {
    let warning = |volume: &Volume| {
        let remedy = from_own_backup(state, volume).map(|step| format!(", unless you first {step}"));
        format!("services will start without the data in {}{}", volume.key.title(), remedy.unwrap_or_default())
    };
    let deleted = state.deleted_volumes().filter(|one| one.node() == node && one.is_recoverable());
    let deleted = BTreeSet::from_iter(deleted.map(|one| one.was.key.title()));
    let of_deleted = (!deleted.is_empty())
        .then(|| format!("the deleted data of {} can no longer be recovered", first_few(&deleted, STEPS_SHOWN)));
    if state.is_node_up(node) {
        return Vec::from_iter(of_deleted);
    }
    let awaited = awaited(state, node);
    let writes = |service: &Service, volume: &Volume| {
        let is_it = |need: &Need| need.tie == Tie::Node && need.name == volume.docker_name;
        service.is_global() && state.needs(service).iter().any(is_it)
    };
    let keys = BTreeSet::from_iter(awaited.iter().map(|volume| &volume.key));
    let is_left = |volume: &&Arc<Volume>| volume.is_live() && !keys.contains(&volume.key);
    let of_global = state.volumes().filter(|volume| volume.key.node == node).filter(is_left).filter_map(|volume| {
        let service = state.services_of(&volume.key.project).find(|service| writes(service, volume))?;
        Some(format!("the global service {} loses this node's copy of {}", service.key, volume.key.title()))
    });
    awaited.iter().map(|volume| warning(volume)).chain(of_global).chain(of_deleted).collect()
}

/// The titles of the volumes that `ctl volume restore` can bring back once this lost node has been removed.
pub fn restorable_after_removal(state: &State, node: NodeId) -> Vec<String> {
    let is_restorable = |volume: &&Volume| {
        let is_plain = volume.key.slot().is_none() && !is_remote(state, volume) && !is_managed_elsewhere(state, volume);
        is_plain && !state.is_node_up(node) && !has_other_copies(state, volume)
    };
    awaited(state, node).into_iter().filter(is_restorable).map(|volume| volume.key.title()).collect()
}

/// The data on a node that the scheduler would wait for, also for a service that is stopped now.
fn awaited(state: &State, node: NodeId) -> Vec<&Volume> {
    let can_move = |service: &&Arc<Service>| !service.is_global() && !service.removing && !service.is_one_off();
    let mounted = state.services().filter(can_move).flat_map(|service| {
        let project = &service.key.project;
        state.needs(service).into_iter().filter(|need| need.tie == Tie::Node).filter_map(move |need| {
            let volume = state.record_on(project, &need.name, node)?;
            let location = locate(state, project, &service.spec, &need);
            matches!(location, Location::Recorded(nodes) if nodes.contains(&node)).then_some(volume)
        })
    });
    let pins_slot = |volume: &Volume| {
        let slot = volume.key.slot().and_then(|(service, slot, _)| Some((state.service(&service)?, slot)));
        slot.is_some_and(|(service, slot)| state.volume_node(service, slot) == Some(node))
    };
    // A node cannot be removed while one of its volumes has a standby copy or a backup, even if nothing mounts it.
    let has_copy = |volume: &Volume| {
        (volume.standby.present_mirror().is_some() || restore::has_backups(state, volume))
            && !has_other_copies(state, volume)
    };
    let others = state.volumes().filter(|volume| volume.key.node == node && (pins_slot(volume) || has_copy(volume)));
    let by_key = BTreeMap::from_iter(mounted.chain(others).filter(|v| v.is_live()).map(|v| (&v.key, &**v)));
    by_key.into_values().collect()
}

/// How to recover one volume, with the step's rank. Promotions come first, because a restore is refused while a standby
/// copy could take over.
fn ranked_recovery_step(state: &State, volume: &Volume) -> (u8, String) {
    let promote = |volume: &Volume| format!("run `{}`", command!("ctl volume promote {}", volume.key.title()));
    let standby_node = volume.standby.present_mirror().and_then(|mirror| state.node(mirror.node));
    let is_outdated = volume.is_outdated(CopyKind::Standby);
    match (promotion::of(state, volume), standby_node) {
        (Ok(found), _) if !is_outdated => (0, promote(found.group.first())),
        // The command says what is in its way.
        (Err(_), Some(node)) if node.is_up() && !is_outdated => (0, promote(volume)),
        _ if restore::has_backups(state, volume) => {
            (1, format!("run `{}`", command!("ctl backup restore {}", backup::restore_subject(state, volume))))
        }
        (_, Some(node)) if node.is_up() => (0, format!("{} ({})", promote(volume), promotion::OUTDATED)),
        (Err(_), Some(node)) => (0, format!("{} once {} is back", promote(volume), node.info.hostname)),
        _ if let Some(step) = from_own_backup(state, volume) => (2, step),
        _ => (3, format!("give up the data that Wherry cannot restore with {}", abandon_command(state, volume))),
    }
}

/// How to continue without a standby copy or a backup of the cluster's. `None` if the volume cannot be restored.
pub(super) fn from_own_backup(state: &State, volume: &Volume) -> Option<String> {
    let title = volume.key.title();
    if volume.key.slot().is_some() {
        return None;
    }
    // The data has survived the node, and a backup would overwrite it with older data.
    if is_remote(state, volume) {
        return Some(format!("list {title} in `x-wherry.shared_storage`, because its data is on a storage server"));
    }
    let group = Group::of_one(volume);
    if is_managed_elsewhere(state, volume) {
        // `ctl volume use` abandons all other copies, including those of replicas that are running well.
        return (!has_other_copies(state, volume)).then(|| {
            format!(
                "put your own backup of {title} on another node and run `{}`",
                command!("ctl volume use {} --node NODE", title)
            )
        });
    }
    let global = group.services(state).find(|service| service.is_global() && !service.is_stopped());
    // If projects share the volume, the reader may have no right to see the other project's services.
    let is_shared = group.services(state).any(|service| service.key.project != volume.key.project);
    let condition = global.map(|global| match is_shared {
        true => " while the global services that mount it are stopped".to_owned(),
        false => format!(" while the global service {} is stopped", global.key),
    });
    Some(format!(
        "restore your own backup with `{}`{}",
        command!("ctl volume restore {} FILE {} --to NODE", title, node_flag(state, volume)),
        condition.unwrap_or_default()
    ))
}

fn is_remote(state: &State, volume: &Volume) -> bool {
    state.found(volume.key.node, &volume.docker_name).is_some_and(|found| found.is_remote)
}

/// Whether it is a host path, an external volume or has a driver. `ctl volume restore` fills none of these.
fn is_managed_elsewhere(state: &State, volume: &Volume) -> bool {
    let spec = state.services_of(&volume.key.project).find_map(|service| service.volumes.get(&volume.key.name));
    let has_driver = spec.is_some_and(|spec| spec.driver.is_some() || !spec.driver_opts.is_empty());
    volume.is_path() || volume.external || has_driver
}

pub(super) fn abandon_command(state: &State, volume: &Volume) -> String {
    format!("`{}`", command!("ctl volume abandon {} {}", volume.key.title(), node_flag(state, volume)))
}

/// The flag that selects this copy, if the name alone would not.
fn node_flag(state: &State, volume: &Volume) -> CommandLine {
    match has_other_copies(state, volume) {
        true => command!("--node {}", state.node_name(volume.key.node)),
        false => CommandLine::default(),
    }
}

fn has_other_copies(state: &State, volume: &Volume) -> bool {
    let copies = state.copies(&volume.key.project, &volume.docker_name);
    copies.iter().any(|copy| copy.is_live() && copy.key.node != volume.key.node)
}
