//! Describes data that was replaced, abandoned or deleted in one way, for ctl, the console and alerts.

use orchestrator_engine::copies::recover::can_switch_to;
use orchestrator_engine::model::volume::title;
use orchestrator_engine::state::State;
use proto_model::command;
use proto_model::hint::CommandLine;
use proto_model::id::{NodeId, ProjectName};
use proto_model::inventory::{DELETED, set_aside_from};
use proto_model::revision::Wall;
use proto_model::states::SetAsideKind;

#[derive(Debug, Clone)]
pub struct SetAside {
    pub kind: SetAsideKind,
    /// The title of the volume whose data it was.
    pub was: String,
    pub since: Option<Wall>,
    /// `None` if it does not expire.
    pub until: Option<Wall>,
    pub recover: CommandLine,
    pub remove: CommandLine,
}

/// `name` is a name in Docker, or a host path.
pub fn of(state: &State, project: &ProjectName, node: NodeId, name: &str) -> Option<SetAside> {
    let (host, typed) = (state.node_name(node), title(project, name));
    let told = |kind, was, since, until| SetAside {
        kind,
        was,
        since,
        until,
        recover: command!("ctl volume recover {} --node {}", typed, host),
        remove: command!("ctl volume remove {} --node {}", typed, host),
    };
    if let Some(deleted) = state.deleted_volume(node, name) {
        let mark = if deleted.was.abandoned { " (an abandoned copy)" } else { "" };
        let (was, until) = (deleted.was.key.title() + mark, state.expiry_of(deleted));
        return deleted.is_recoverable().then(|| told(SetAsideKind::Deleted, was, Some(deleted.deleted_at), until));
    }
    let record = state.record_on(project, name, node);
    if record.is_some_and(|volume| volume.removing || volume.is_new || state.is_missing(volume)) {
        return None;
    }
    if let Some((original, mark)) = set_aside_from(name).filter(|_| !state.services().any(|one| one.mounts(name))) {
        let found = state.found(node, name).filter(|found| found.project == project.as_str())?;
        let own = state.copies(project, original).into_iter().find(|copy| copy.key.project == *project);
        let was = own.map_or(title(project, original), |copy| copy.key.title());
        let kind = if mark == DELETED { SetAsideKind::Deleted } else { SetAsideKind::Replaced };
        return Some(told(kind, was, found.created_at, None));
    }
    let copy = record.filter(|volume| volume.abandoned)?;
    let typed = copy.key.title();
    let verb = if can_switch_to(copy) { command!("recover") } else { command!("use") };
    Some(SetAside {
        recover: command!("ctl volume {} {} --node {}", verb, typed, host),
        remove: command!("ctl volume remove {} --node {}", typed, host),
        ..told(SetAsideKind::Abandoned, typed, copy.abandoned_at, None)
    })
}

/// For a node whose disk is filling up.
pub fn space_to_gain(state: &State, node: NodeId) -> Option<String> {
    let count = state.deleted_volumes().filter(|deleted| deleted.node() == node && deleted.is_recoverable()).count();
    let volumes = if count == 1 { "volume" } else { "volumes" };
    (count > 0).then(|| {
        format!(
            "the node still keeps {count} deleted {volumes}; `ctl volume list` shows the sizes, and the `ctl volume \
             remove` with which an admin purges one early"
        )
    })
}
