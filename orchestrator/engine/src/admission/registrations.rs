//! Which registrations by clients of Consul and Eureka State takes, within the share of each project.

use proto_model::discovery::{
    REGISTRATION_BYTES_PER_NODE_MAX, REGISTRATION_BYTES_PER_PROJECT_MAX, Registration, Registrations, is_within_limits,
};
use proto_model::id::{NodeId, ProjectName, ServiceKey, Slot, TaskId};
use proto_model::node::NodeConditions;
use proto_model::pool::Pool;
use std::collections::BTreeMap;

use super::pools::tighter_limit;
use crate::model::{Service, Task};
use crate::state::{POOLS, State};

/// Tasks that are listed may exceed a limit by one part in this many. A change of status can make a registration
/// longer, and must still reach the clients.
const HEADROOM_PARTS: u64 = 8;

/// Keeps out of the log what a node may not report: other nodes' tasks, and more than the limits allow.
pub fn retain_admissible(state: &State, node: NodeId, reported: &mut Registrations) {
    let (mut of_node, mut of_projects) = (0, BTreeMap::<&ProjectName, usize>::new());
    reported.retain(|task, registrations| {
        let service = state.task(*task).filter(|task| task.node == node).and_then(|task| state.service(&task.service));
        let Some(service) = service.filter(|service| !service.spec.discovery.is_empty() && !service.is_one_off())
        else {
            return false;
        };
        let (bytes, of_project) =
            (bytes_of(registrations) as usize, of_projects.entry(&service.key.project).or_default());
        let fits = is_within_limits(registrations)
            && *of_project + bytes <= REGISTRATION_BYTES_PER_PROJECT_MAX
            && of_node + bytes <= REGISTRATION_BYTES_PER_NODE_MAX;
        if fits {
            *of_project += bytes;
            of_node += bytes;
        }
        fits
    });
}

/// Takes out of a node's report what would exceed a project's share or the cluster's limit, and adds those tasks to
/// `unlisted_tasks`. They keep what they had registered before.
pub fn withhold_excess(state: &State, node: NodeId, reported: &mut NodeConditions) {
    let Some(known) = state.node(node).filter(|_| state.version() >= POOLS) else { return };
    let before = &known.conditions.registrations;
    let grows =
        |task: &TaskId, new: &mut Vec<Registration>| bytes_of(new) > before.get(task).map_or(0, |old| bytes_of(old));
    let growing = Vec::from_iter(reported.registrations.extract_if(.., grows));
    if growing.is_empty() {
        return;
    }
    reported.registrations.extend(growing.iter().filter_map(|(task, _)| Some((*task, before.get(task)?.clone()))));
    let others = state.nodes().filter(|other| other.info.id != node).flat_map(|other| &other.conditions.registrations);
    let mut tally = Tally::of(state, others.chain(&reported.registrations));
    for (id, new) in growing {
        let Some(task) = state.task(id) else { continue };
        let (project, growth) = (&task.service.project, tally.growth(task, bytes_of(&new)));
        let fits = |used: u64, limit: u64| {
            used + growth <= limit.saturating_add(if before.contains_key(&id) { limit / HEADROOM_PARTS } else { 0 })
        };
        if growth == 0
            || fits(tally.used(project), state.share(project, Pool::Registrations))
                && fits(tally.total, state.pool_limit(Pool::Registrations))
        {
            tally.add(task, bytes_of(&new));
            reported.registrations.insert(id, new);
        } else if let Err(at) = reported.unlisted_tasks.binary_search(&id) {
            reported.unlisted_tasks.insert(at, id);
        }
    }
}

/// The bytes that the project's tasks have registered on all nodes.
pub fn used(state: &State, project: &ProjectName) -> u64 {
    Tally::of_cluster(state).used(project)
}

/// For `ctl why`: that other nodes do not see what some of the service's tasks have registered.
pub fn unlisted(state: &State, service: &Service) -> Option<String> {
    let is_unlisted = |id, node| state.node(node).is_some_and(|node| node.conditions.unlisted_tasks.contains(&id));
    let count = state.tasks_of(&service.key).filter(|task| is_unlisted(task.id, task.node)).count();
    let tally = (count > 0).then(|| Tally::of_cluster(state))?;
    let project = &service.key.project;
    let (what, raise) = tighter_limit(state, project, Pool::Registrations, tally.used(project), tally.total);
    Some(format!(
        "clients on other nodes do not see the latest registrations of {count} of its tasks, which would exceed \
         {what}; use fewer tags and less metadata, or {raise}"
    ))
}

/// The limits that must be raised for what was registered before there were any, by project. A task that is replaced
/// has to register again, so it is not enough to keep what is there.
pub(crate) fn inherited_limits(state: &State) -> Vec<(Option<ProjectName>, u64)> {
    let (tally, pool) = (Tally::of_cluster(state), Pool::Registrations);
    let shares = tally.projects.iter().map(|(project, used)| (Some((*project).clone()), *used, pool.default_share()));
    let all = shares.chain([(None, tally.total, pool.default_limit())]);
    // Some tasks may be between two registrations just now.
    let needed = all.map(|(whose, used, default)| (whose, used + used / 4, default));
    needed.filter(|(_, bytes, default)| bytes > default).map(|(whose, bytes, _)| (whose, bytes)).collect()
}

fn bytes_of(registrations: &[Registration]) -> u64 {
    registrations.iter().map(|registration| registration.bytes() as u64).sum()
}

/// A slot counts with the largest of its tasks, so that a task and its successor need no more room than one.
#[derive(Default)]
struct Tally<'a> {
    slots: BTreeMap<(&'a ServiceKey, Slot), u64>,
    projects: BTreeMap<&'a ProjectName, u64>,
    total: u64,
}

impl<'a> Tally<'a> {
    fn of_cluster(state: &'a State) -> Tally<'a> {
        Tally::of(state, state.nodes().flat_map(|node| &node.conditions.registrations))
    }

    fn of<'b>(state: &'a State, listed: impl Iterator<Item = (&'b TaskId, &'b Vec<Registration>)>) -> Tally<'a> {
        let mut tally = Tally::default();
        for (id, registrations) in listed {
            if let Some(task) = state.task(*id) {
                tally.add(task, bytes_of(registrations));
            }
        }
        tally
    }

    fn used(&self, project: &ProjectName) -> u64 {
        self.projects.get(project).copied().unwrap_or(0)
    }

    fn growth(&self, task: &'a Task, bytes: u64) -> u64 {
        bytes.saturating_sub(self.slots.get(&(&task.service, task.slot)).copied().unwrap_or(0))
    }

    fn add(&mut self, task: &'a Task, bytes: u64) {
        let growth = self.growth(task, bytes);
        *self.slots.entry((&task.service, task.slot)).or_default() += growth;
        *self.projects.entry(&task.service.project).or_default() += growth;
        self.total += growth;
    }
}
