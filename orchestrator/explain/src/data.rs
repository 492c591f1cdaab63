//! Words for tasks whose data is in danger, or keeps them from running.

use proto_model::command;
use proto_model::compat::causes::Cause;
use proto_model::inventory::describe;
use std::sync::Arc;

use super::lost_data;
use orchestrator_engine::model::{Service, Task};
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::state::State;

/// What to say beside a task that looks well: its data has a second writer, or is gone.
pub(super) fn warning(state: &State, task: &Task) -> Option<String> {
    state.inventory(task.node)?;
    let mut needs = state.needs_of_task(task).into_iter().filter(|need| need.is_exclusive());
    let writer = needs.find_map(|need| {
        let container = state.foreign_writer(task.node, &need.name)?;
        Some(format!(
            "the container `{container}`, which Wherry does not manage, can write to {need} too; stop \
             that container unless this is intended"
        ))
    });
    let missing = || state.tying_volumes(task).into_iter().find(|volume| state.is_missing(volume));
    writer.or_else(|| missing().map(|volume| format!("{} has been deleted", describe(&volume.docker_name))))
}

/// The name of an orphaned container that must stop before the task starts, because it may write to the same data.
pub(super) fn blocking_orphan<'a>(state: &'a State, task: &Task) -> Option<&'a str> {
    task.container.written()?;
    let orphans = &state.node(task.node)?.conditions.strangers;
    orphans.iter().find(|orphan| orphan.running && orphan.service == task.service).map(|orphan| orphan.name.as_str())
}

/// The `next` line for a task that somebody else must act on.
pub(super) fn next(task: &Task) -> Option<String> {
    if task.is_stopped_from_outside() {
        return Some(format!(
            "the container stays stopped because of `restart: unless-stopped`; to start it, run `{}`",
            command!("ctl start {}", task.service)
        ));
    }
    (task.status.cause() == Cause::DataBlocked).then(|| {
        "the task starts as soon as you have resolved the cause; `ctl volume list` shows the state of its data"
            .to_owned()
    })
}

/// The `next` line for a task that waits for the lost node that has its data.
pub(super) fn waits_for_node(state: &State, task: &Task) -> String {
    let volumes = state.tying_volumes(task);
    let Some(volume) = volumes.iter().find(|volume| !volume.abandoned) else {
        return "the task waits for its node, because its data is there".to_owned();
    };
    let restore = lost_data::from_own_backup(state, volume);
    format!(
        "the task waits for {}, because {} is there. {}To start elsewhere without that data, run {}",
        state.node_name(task.node),
        describe(&volume.key.name),
        restore.map(|step| format!("If the node is gone for good, {step}. ")).unwrap_or_default(),
        lost_data::abandon_command(state, volume)
    )
}

/// Whether a task on a lost node was told to stop, and its slot stays empty because some of its data is still there.
pub(super) fn keeps_slot_empty(state: &State, task: &Task) -> bool {
    let is_due = |service: &&Arc<Service>| service.is_active() && SlotSet::of(state, service).contains(task.slot);
    let Some(service) = state.service(&task.service).filter(is_due) else { return false };
    !state.tasks_in(&task.service, task.slot).any(|task| task.is_wanted()) && state.is_bound(service, task)
}
