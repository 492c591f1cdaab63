//! Which volumes a restore replaces, and on which node.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};

use super::backup::{check_node, restore_subject};
use super::group::{Group, takes_copies};
use super::standby::would_be_wasted;
use crate::model::Volume;
use crate::model::copies::CopyKind;
use crate::placement::holders::Reader;
use crate::state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    pub node: NodeId,
    /// The current records of those volumes that have one.
    pub replaced: Option<Group>,
}

/// `names` are names in Docker, and `location` is that of the target.
pub fn destination(
    state: &State,
    project: &ProjectName,
    names: &[String],
    asked: Option<NodeId>,
    location: &str,
) -> Result<Destination, String> {
    for name in names {
        let owner = state.recorded_owner(name).cloned().or_else(|| state.labelled_owner(name));
        if let Some(owner) = owner.filter(|owner| owner != project) {
            return Err(format!(
                "Docker volume `{name}` belongs to project {owner}; restore it under another name with `--as NAME`"
            ));
        } else if state.records_of(name).any(|volume| volume.external || volume.removing) {
            return Err(format!(
                "Docker volume `{name}` is external or is being removed; restore it under another name with `--as NAME`"
            ));
        }
    }
    let records = names.iter().flat_map(|name| state.copies(project, name));
    let live = Vec::from_iter(records.filter(|volume| volume.is_live()).map(|volume| &**volume));
    // With both nodes lost, the standby copy is neither of use nor in danger: it stays with the abandoned record.
    let is_at_hand = |volume: &Volume| volume.standby.mirror().is_some_and(|mirror| state.is_node_up(mirror.node));
    let has_current = |volume: &Volume| !volume.standby.is_used_up && !volume.is_outdated(CopyKind::Standby);
    let lost = live.iter().filter(|volume| state.is_volume_lost(volume) && has_current(volume));
    for volume in lost.filter(|volume| state.is_node_up(volume.key.node) || is_at_hand(volume)) {
        would_be_wasted(state, volume).map_or(Ok(()), |why| Err(format!("volume {} {why}", volume.key.title())))?;
    }
    let replaced = Group::of(live.iter().copied());
    if replaced.is_none() && !live.is_empty() {
        return Err(
            "these volumes are on several nodes now; restore them one by one with `ctl backup restore PROJECT/VOLUME`"
                .to_owned(),
        );
    }
    replaced.iter().try_for_each(|group| group.check_stoppable(state))?;
    let works = |node: NodeId| state.is_node_up(node) && !state.is_engine_down(node);
    // Only an admin restores, but a preview shows everybody why its seed has failed.
    let reader = if state.policy(project).restricts_admins { Reader::OfProject } else { Reader::OfCluster };
    let check = |node: NodeId| {
        let ready = state.node(node).filter(|node| node.is_up());
        check_node(ready.ok_or_else(|| format!("{} cannot be reached", state.node_name(node)))?, location)?;
        let Some(group) = replaced.as_ref().filter(|group| group.node() != node) else { return Ok(()) };
        match group.left_behind(state).filter(|_| works(group.node())) {
            Some(what) => Err(format!(
                "{what}, so one volume alone cannot be restored to another node. First move both volumes with `ctl \
                 volume move VOLUME VOLUME --to NODE`, and then restore without --to"
            )),
            None => group.can_follow(state, node, reader),
        }
    };
    // The volumes of one project may come from several snapshots, and its services may need them together.
    let rank = |node: &NodeId| {
        let has_project =
            state.inventory(*node).is_some_and(|i| i.found.values().any(|f| f.project == project.as_str()));
        (
            check(*node).is_err(),
            !names.iter().any(|name| state.found(*node, name).is_some()),
            !has_project,
            state.tasks_on(*node).count(),
        )
    };
    let present = replaced.as_ref().map(Group::node).filter(|node| works(*node));
    let best = || state.nodes().filter(|node| takes_copies(node)).map(|node| node.info.id).min_by_key(rank);
    let node = asked.or(present).or_else(best).ok_or("no node is ready")?;
    check(node)?;
    Ok(Destination { node, replaced })
}

/// Whether a backup may have the volume's data. A restored State does not know the backups that were made after it.
pub fn has_backups(state: &State, volume: &Volume) -> bool {
    volume.backups.last_good.is_some()
        || state.recovery().is_some() && state.copy_policy(volume).is_some_and(|policy| policy.backup.is_some())
}

/// Why removing a node would start a service on an empty volume, although a backup has its data.
pub(crate) fn needs_node(state: &State, node: NodeId) -> Option<String> {
    let volume =
        state.volumes().find(|volume| volume.key.node == node && volume.is_live() && has_backups(state, volume))?;
    let (title, host) = (volume.key.title(), state.node_name(node));
    let keep = match state.is_volume_lost(volume) {
        true => command!("backup restore {}", restore_subject(state, volume)),
        false => command!("volume move {}", title),
    };
    let give_up = if state.is_node_up(node) { command!("remove --force") } else { command!("abandon") };
    Some(format!(
        "volume {title} would start empty if {host} were removed, because backups are not restored automatically. To \
         keep its data, first run `{}`. To discard its data, run `{}`",
        command!("ctl {} --to NODE", keep),
        command!("ctl volume {} {} --node {}", give_up, title, host)
    ))
}

/// After a restore onto another node, the data that was in use is not in the `.previous-` volumes. Says where it is.
pub fn way_back(state: &State, replaced: &Group, to: NodeId) -> Option<String> {
    if replaced.node() == to || replaced.volumes().iter().any(|volume| state.is_volume_lost(volume)) {
        return None;
    }
    let (host, services) = (state.node_name(replaced.node()), || {
        replaced.services(state).filter(|s| s.is_active() && s.spec.job.is_none() && !s.is_one_off())
    });
    let each =
        |verb: &str| Vec::from_iter(services().map(|service| command!("ctl {} {}", verb, service.key).to_string()));
    let uses = replaced
        .volumes()
        .iter()
        .map(|volume| command!("ctl volume use {} --node {}", volume.key.title(), host).to_string());
    let commands = [each("stop"), uses.collect(), each("start")].concat().join(" && ");
    Some(format!(
        "the data from before the restore stays on {host}, as an abandoned copy; to switch back to that data, \
         run: {commands}"
    ))
}
