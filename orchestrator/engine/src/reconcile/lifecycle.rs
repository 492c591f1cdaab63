//! Stops the tasks of stopped services, dependants first, and clears one-off services away.

use proto_model::revision::Time;
use proto_model::task_state::Phase;

use super::draft::Draft;
use super::slots::is_on_live_node;
use super::worklist::Worklist;
use crate::model::{Lifecycle, Service, Task};
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

/// When a one-off task that has not started is given up. Its `ctl run` may have died before it attached.
const START_WITHIN_MS: u64 = 3_600_000;

pub(super) fn pass(draft: &mut Draft<'_>, now: Time) {
    let state = draft.state;
    for service in draft.work.services().filter(|s| !s.removing && !s.is_active()) {
        if draft.evicting.contains(&service.key) {
            continue;
        }
        let requires = || vec![Requires::Service(service.key.clone(), service.modified)];
        let stops = service.is_stopped() && !has_stopping_dependants(state, service);
        for task in state.tasks_of(&service.key).filter(|task| task.is_wanted()) {
            let stop = Change::StopTask { task: task.id, drain_ms: 0 };
            if stops {
                draft.change(stop, requires(), Reason::ServiceStopped);
            } else if service.is_follower() && state.followed_by(task).is_none() {
                draft.change(stop, requires(), Reason::ServiceRemoved);
            } else if expiry(service, task).is_some_and(|at| at <= now) {
                draft.change(stop, vec![Requires::Task(task.id, task.modified)], Reason::OneOffExpired);
            }
        }
        if service.is_one_off() && state.tasks_of(&service.key).next().is_none() {
            draft.change(Change::ForgetService { service: service.key.clone() }, requires(), Reason::NothingLeft);
        }
    }
}

pub(super) fn next_deadline(work: &Worklist, now: Time) -> Option<Time> {
    let one_offs = work.services().filter(|service| service.is_one_off());
    one_offs.flat_map(|s| work.state.tasks_of(&s.key).filter_map(|task| expiry(s, task))).filter(|at| *at > now).min()
}

fn has_stopping_dependants(state: &State, service: &Service) -> bool {
    let mut stopped = state.services_of(&service.key.project).filter(|other| other.is_stopped());
    stopped.any(|s| {
        s.spec.depends_on.contains_key(&service.key.service)
            && state.tasks_of(&s.key).any(|t| is_on_live_node(state, t))
    })
}

fn expiry(service: &Service, task: &Task) -> Option<Time> {
    let Lifecycle::OneOff { keep_ms, .. } = service.lifecycle else { return None };
    match task.status.phase {
        _ if service.is_follower() => None,
        Phase::Running => None,
        Phase::Exited => Some(task.phase_since.after_ms(keep_ms)),
        _ => Some(task.created.after_ms(START_WITHIN_MS)),
    }
}
