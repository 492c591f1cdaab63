//! Limits what tasks register through the Consul and Eureka APIs, before a node's report enters the log.
//!
//! `retain_admissible` applies the fixed limits of one node, and `withhold_excess` the cluster's pool and its shares.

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

/// A task that is already registered may exceed a limit by 1/8. A change of status can make a registration
/// longer, and must still reach the clients.
const HEADROOM_PARTS: u64 = 8;

/// Keeps out of the log what a node may not report: other nodes' tasks, and more than the limits allow.
pub fn retain_admissible(state: &State, node: NodeId, reported: &mut Registrations) {
    let mut node_bytes = 0;
    let mut bytes_by_project = BTreeMap::<&ProjectName, usize>::new();
    reported.retain(|task, registrations| {
        let service = state.task(*task).filter(|task| task.node == node).and_then(|task| state.service(&task.service));
        let Some(service) = service.filter(|service| !service.spec.discovery.is_empty() && !service.is_one_off())
        else {
            return false;
        };
        let bytes = bytes_of(registrations) as usize;
        let project_bytes = bytes_by_project.entry(&service.key.project).or_default();
        let fits = is_within_limits(registrations)
            && *project_bytes + bytes <= REGISTRATION_BYTES_PER_PROJECT_MAX
            && node_bytes + bytes <= REGISTRATION_BYTES_PER_NODE_MAX;
        if fits {
            *project_bytes += bytes;
            node_bytes += bytes;
        }
        fits
    });
}

/// Takes out of a node's report what would exceed a project's share or the cluster's limit, and adds those tasks to
/// `unlisted_tasks`. They keep what they had registered before.
pub fn withhold_excess(state: &State, node: NodeId, reported: &mut NodeConditions) {
    if state.version() < POOLS {
        return;
    }
    let Some(known) = state.node(node) else { return };
    let before = &known.conditions.registrations;
    let grows =
        |task: &TaskId, new: &mut Vec<Registration>| bytes_of(new) > before.get(task).map_or(0, |old| bytes_of(old));
    let growing = Vec::from_iter(reported.registrations.extract_if(.., grows));
    if growing.is_empty() {
        return;
    }
    // Start from what these tasks had before, and then admit their new registrations one by one.
    reported.registrations.extend(growing.iter().filter_map(|(task, _)| Some((*task, before.get(task)?.clone()))));
    let others = state.nodes().filter(|other| other.info.id != node).flat_map(|other| &other.conditions.registrations);
    let mut registered = RegisteredBytes::of(state, others.chain(&reported.registrations));
    for (id, new) in growing {
        let Some(task) = state.task(id) else { continue };
        let project = &task.service.project;
        let growth = registered.growth(task, bytes_of(&new));
        let headroom = |limit: u64| if before.contains_key(&id) { limit / HEADROOM_PARTS } else { 0 };
        let fits = |used: u64, limit: u64| used + growth <= limit.saturating_add(headroom(limit));
        let fits_share = fits(registered.used(project), state.share(project, Pool::Registrations));
        let fits_pool = fits(registered.total, state.pool_limit(Pool::Registrations));
        if growth == 0 || (fits_share && fits_pool) {
            registered.add(task, bytes_of(&new));
            reported.registrations.insert(id, new);
        } else if let Err(at) = reported.unlisted_tasks.binary_search(&id) {
            reported.unlisted_tasks.insert(at, id);
        }
    }
}

/// The bytes that the project's tasks have registered on all nodes.
pub fn used(state: &State, project: &ProjectName) -> u64 {
    RegisteredBytes::of_cluster(state).used(project)
}

/// For `ctl why`: that other nodes do not see what some of the service's tasks have registered.
pub fn unlisted(state: &State, service: &Service) -> Option<String> {
    let is_unlisted = |id, node| state.node(node).is_some_and(|node| node.conditions.unlisted_tasks.contains(&id));
    let count = state.tasks_of(&service.key).filter(|task| is_unlisted(task.id, task.node)).count();
    let registered = (count > 0).then(|| RegisteredBytes::of_cluster(state))?;
    let project = &service.key.project;
    let (what, raise) = tighter_limit(state, project, Pool::Registrations, registered.used(project), registered.total);
    Some(format!(
        "clients on other nodes do not see the latest registrations of {count} of its tasks, which would exceed \
         {what}; use fewer tags and less metadata, or {raise}"
    ))
}

/// For the upgrade that introduces the pool: the limits that existing registrations need, where the default is too low.
/// `None` stands for the whole cluster. Without them, a task that is replaced could not register again.
pub(crate) fn inherited_limits(state: &State) -> Vec<(Option<ProjectName>, u64)> {
    let (registered, pool) = (RegisteredBytes::of_cluster(state), Pool::Registrations);
    let shares =
        registered.projects.iter().map(|(project, used)| (Some((*project).clone()), *used, pool.default_share()));
    let all = shares.chain([(None, registered.total, pool.default_limit())]);
    // A quarter is added for tasks that are restarting, and so are not registered now.
    let needed = all.map(|(whose, used, default)| (whose, used + used / 4, default));
    needed.filter(|(_, bytes, default)| bytes > default).map(|(whose, bytes, _)| (whose, bytes)).collect()
}

fn bytes_of(registrations: &[Registration]) -> u64 {
    registrations.iter().map(|registration| registration.bytes() as u64).sum()
}

/// The registered bytes. Only the largest task of a slot counts, so an update needs no extra space.
#[derive(Default)]
struct RegisteredBytes<'a> {
    slots: BTreeMap<(&'a ServiceKey, Slot), u64>,
    projects: BTreeMap<&'a ProjectName, u64>,
    total: u64,
}

impl<'a> RegisteredBytes<'a> {
    fn of_cluster(state: &'a State) -> RegisteredBytes<'a> {
        RegisteredBytes::of(state, state.nodes().flat_map(|node| &node.conditions.registrations))
    }

    fn of<'b>(
        state: &'a State,
        listed: impl Iterator<Item = (&'b TaskId, &'b Vec<Registration>)>,
    ) -> RegisteredBytes<'a> {
        let mut registered = RegisteredBytes::default();
        for (id, registrations) in listed {
            if let Some(task) = state.task(*id) {
                registered.add(task, bytes_of(registrations));
            }
        }
        registered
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
