//! Records the data on which tasks have completed, for `replaced_data`.

use proto_model::compat::versions::COMPLETIONS;
use proto_model::id::{ServiceKey, TaskId};
use proto_model::label::RUN_OF;
use proto_model::revision::Revision;
use proto_model::spec::ContainerSpec;
use proto_model::task_state::Phase;
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::copies::replaced_data::{RECORDED_COPIES_MAX, copies_under, has_one_task, identity};
use crate::model::task::RanOn;
use crate::model::{Service, Task, Volume, VolumeKey};
use crate::state::State;

/// Follows a new status of a task, which State already has. `before` is the task with its previous status.
pub(super) fn follow_status(state: &mut State, before: &Task) {
    let Some(task) = state.tasks.get(&before.id).filter(|task| task.is_complete() && !before.is_complete()) else {
        return;
    };
    let Some((service, credited)) = task_completed_by(state, task) else { return };
    let was_running = before.status.phase == Phase::Running && before.status.incarnation == task.status.incarnation;
    let running_at = if was_running { before.modified } else { state.revision };
    let record = record(state, service, running_at, state.revision);
    put(state, credited, record);
}

/// Assumes that the tasks which completed under an earlier version of State did so on the present data.
pub(super) fn assume_present_data(state: &mut State) {
    let before = state.clone();
    for task in before.tasks().filter(|task| task.is_complete() && task.ran_on.is_none()) {
        if let Some(service) = before.service(&task.service).filter(|service| !service.is_one_off()) {
            put(state, task.id, record(&before, service, before.revision, task.modified));
        }
    }
}

/// The copy `to` holds what `from` held at `copied_at`, and so the work of the tasks that had completed by then.
pub(super) fn follow_copy(state: &mut State, from: &Volume, to: &VolumeKey, copied_at: Revision) {
    let Some(new) = state.volume(to).map(|volume| identity(volume)) else { return };
    let (old, before) = (identity(from), state.clone());
    for task in before.tasks() {
        let Some(record) = task.ran_on.as_deref().filter(|r| r.completed <= copied_at && r.copies.contains(&old))
        else {
            continue;
        };
        let mut record = record.clone();
        record.copies.remove(&old);
        record.copies.insert(new.clone());
        put(state, task.id, Some(record));
    }
}

/// The task whose work this one has done: itself, or the completed task that a `ctl run` has repeated.
fn task_completed_by<'a>(state: &'a State, task: &Task) -> Option<(&'a Service, TaskId)> {
    let service: &Service = state.service(&task.service)?;
    if !service.is_one_off() {
        return Some((service, task.id));
    }
    let name = task.container.labels.get(RUN_OF)?.parse().ok()?;
    let original: &Service = state.service(&ServiceKey { project: task.service.project.clone(), service: name })?;
    let is_repeated = |own: &&Arc<Task>| {
        own.is_complete()
            && own.id < task.id
            && own.volumes == task.volumes
            && runs_same_command(&own.container, &task.container)
    };
    let repeated = state.tasks_of(&original.key).filter(is_repeated).last()?;
    has_one_task(original).then_some((original, repeated.id))
}

fn runs_same_command(a: &ContainerSpec, b: &ContainerSpec) -> bool {
    (&a.image, &a.entrypoint, &a.command, &a.environment, &a.working_dir)
        == (&b.image, &b.entrypoint, &b.command, &b.environment, &b.working_dir)
}

/// Content that arrived after `running_at` has missed at least a part of the run, and the report may have been late.
fn record(state: &State, service: &Service, running_at: Revision, completed: Revision) -> Option<RanOn> {
    let seen = |copy: &Volume| match copy.content.created > running_at {
        true => identity(&Volume { content: Default::default(), uid: Default::default(), ..copy.clone() }),
        false => identity(copy),
    };
    let mut copies = BTreeSet::new();
    for copy in copies_under(state, service).into_iter().filter_map(|(copy, _)| copy) {
        if copies.len() < RECORDED_COPIES_MAX {
            copies.insert(seen(copy));
        }
    }
    (state.version >= COMPLETIONS && !copies.is_empty()).then_some(RanOn { completed, copies })
}

fn put(state: &mut State, id: TaskId, record: Option<RanOn>) {
    if let Some(task) = state.tasks.get_mut(&id) {
        Arc::make_mut(task).ran_on = record.map(Arc::new);
    }
}
