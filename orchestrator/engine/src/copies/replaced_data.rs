//! Notices that the data on which a service ran to completion, such as a migration, has been replaced since.
//!
//! A completed task records the data of its service and of all that the service depends on. Data counts as replaced if
//! some of that is no longer used and other data is, so a volume that was only added or only dropped does not count.
//! No plan depends on this, because a restore may be meant to undo the migration.

use proto_model::command;
use proto_model::digest::short_hash;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::inventory::is_generated_name;
use std::collections::BTreeSet;

use crate::model::{Service, Tie, Volume, VolumeKey};
use crate::state::State;

/// How many copies of volumes a completed task records, which keeps its record near 1 KiB.
pub const RECORDED_COPIES_MAX: usize = 64;

/// A completed service whose work may be missing from the data that is used now.
#[derive(Debug)]
pub struct Replaced<'a> {
    pub service: &'a Service,
    /// Such as "volume `data`".
    data: String,
}

impl Replaced<'_> {
    pub fn cause(&self) -> String {
        format!("{} completed before the data in {} was replaced", self.service.key.service, self.data)
    }

    pub fn next(&self) -> String {
        let key = &self.service.key;
        // `ctl run` shows the output and the exit code, but starts only one container.
        let again = match has_one_task(self.service) {
            true => command!("ctl run --rm {}", key),
            false => command!("ctl restart {}", key),
        };
        format!("it does not run again by itself; if the new data needs it, run `{again}`")
    }

    pub fn notice(&self) -> String {
        format!("{}, and {}", self.cause(), self.next())
    }
}

pub(crate) fn has_one_task(service: &Service) -> bool {
    !service.is_global() && service.replicas() == 1
}

pub fn of<'a>(state: &State, service: &'a Service) -> Option<Replaced<'a>> {
    let current = state.tasks_of(&service.key).filter(|t| t.is_wanted() && t.spec_hash == service.spec_hash);
    let mut records = current.filter(|task| task.is_complete()).filter_map(|task| task.ran_on.as_ref()).peekable();
    records.peek().filter(|_| service.is_active())?;
    let used = data_under(state, service);
    let outdated = records.find(|record| record.copies.iter().any(|copy| used.iter().all(|(own, _)| own != copy)))?;
    let (_, data) = used.into_iter().find(|(copy, _)| !outdated.copies.contains(copy))?;
    Some(Replaced { service, data })
}

pub fn in_project<'a>(state: &'a State, project: &'a ProjectName) -> impl Iterator<Item = Replaced<'a>> {
    state.services_of(project).filter_map(move |service| of(state, service))
}

/// Identifies a copy with its content. The node is part of it, because a copy that a move left behind grows stale.
pub(crate) fn identity(volume: &Volume) -> String {
    // An anonymous volume gets a second record when the manifest names it.
    let content = if is_generated_name(&volume.docker_name) { volume.content } else { volume.content_id() };
    short_hash(&(&volume.docker_name, volume.key.node, content))
}

/// The identity and description of each copy under a service. One that has yet to be created has an empty identity.
fn data_under(state: &State, service: &Service) -> Vec<(String, String)> {
    let copies = copies_under(state, service).into_iter();
    copies.map(|(copy, description)| (copy.map(identity).unwrap_or_default(), description)).collect()
}

/// The copies that a service and its dependencies write to, with their descriptions. `None` has yet to be created.
pub(crate) fn copies_under<'a>(state: &'a State, service: &'a Service) -> Vec<(Option<&'a Volume>, String)> {
    let mut all = Vec::new();
    for user in with_dependencies(state, service) {
        for need in state.needs(user).iter().filter(|need| need.writes) {
            let mut copies = state.copies(&user.key.project, &need.name);
            let has_primary = copies.iter().any(|copy| copy.is_live() && copy.is_primary);
            copies.retain(|copy| copy.is_live() && (copy.is_primary || !has_primary));
            if copies.is_empty() && need.tie == Tie::Node {
                all.push((None, need.to_string()));
            }
            all.extend(copies.into_iter().map(|copy| (Some(&**copy), need.to_string())));
        }
        // Nothing reads the anonymous volumes of a completed task.
        for task in state.tasks_of(&user.key).filter(|task| task.is_wanted() && !task.is_complete()) {
            for path in task.status.volumes.keys().filter(|path| !user.spec.container.covers(path)) {
                let copy = state.volume(&VolumeKey::of_slot(&user.key, task.slot, path, task.node));
                let description = format!("the volume of {} at `{path}`", user.key.service);
                all.push((copy.filter(|copy| copy.is_live()).map(|copy| &**copy), description));
            }
        }
    }
    all
}

/// The service and all that it depends on, the nearest first.
pub fn with_dependencies<'a>(state: &'a State, service: &'a Service) -> Vec<&'a Service> {
    let (mut all, mut seen, mut next) = (vec![service], BTreeSet::from([&service.key.service]), 0);
    while let Some(dependant) = all.get(next).copied() {
        for name in dependant.spec.depends_on.keys().filter(|name| seen.insert(*name)) {
            let key = ServiceKey { project: service.key.project.clone(), service: name.clone() };
            all.extend(state.service(&key).map(|dependency| &**dependency));
        }
        next += 1;
    }
    all
}
