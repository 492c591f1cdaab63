//! The last check before a container is created or started: its data is there, and nobody else writes to it.
//!
//! The servers decide on inventories that may be a moment old. This decides on what the node has now, also while no
//! server answers. Called by the worker's steps and by the simulator.

use proto_model::assignment::Assignment;
use proto_model::command;
use proto_model::compat::causes::DATA_BLOCKED;
use proto_model::inventory::{DataCheck, Inventory, describe};

use super::observed::VolumesByPath;

/// A task that waits for its data may start as soon as something is there, which is in the middle of a restore.
const STOP_FIRST: &str = "before you restore it by hand, stop every service and job that mounts it";

/// The checks that apply to a container with these anonymous volumes.
pub fn checks<'a>(assignment: &'a Assignment, volumes: &VolumesByPath) -> Vec<&'a DataCheck> {
    let applies = |check: &&DataCheck| !check.anonymous || volumes.values().any(|name| *name == check.name);
    assignment.data_checks.iter().filter(applies).collect()
}

/// Why the task may not run, if the servers have found that one of its volumes was reverted.
pub fn reverted(assignment: &Assignment) -> Option<String> {
    let check = assignment.data_checks.iter().find(|check| check.is_reverted)?;
    Some(format!("{DATA_BLOCKED}{} may have older data than it had before", describe(&check.name)))
}

/// `now` must have been taken for the names of the checks.
///
/// # Errors
/// What is wrong, and what an operator can do.
pub fn verify(task: &Assignment, checks: &[&DataCheck], now: &Inventory) -> Result<(), String> {
    let problem = checks.iter().find_map(|check| problem(check, now, Some(task)));
    problem.map_or(Ok(()), |problem| Err(format!("{DATA_BLOCKED}{problem}")))
}

/// The same for one check, without the phrase that marks a refused start. `task` is the one that waits for the data.
pub fn problem(check: &DataCheck, now: &Inventory, task: Option<&Assignment>) -> Option<String> {
    let (what, title) = (describe(&check.name), &check.title);
    let promote = check
        .has_standby
        .then(|| format!("switch to the standby copy: `{}`", command!("ctl volume promote {}", title)));
    let empty = format!("start the service without the data: `{}`", command!("ctl volume use {} --empty", title));
    let Some(found) = now.found.get(&check.name) else {
        let otherwise = promote.or_else(|| hint_for_external(task?, check)).unwrap_or(empty);
        let hint = format!("{STOP_FIRST}. If you cannot restore it, {otherwise}");
        return check.must_exist.then(|| format!("{what} no longer exists on its node; {hint}"));
    };
    if found.is_empty_in_place_of(check.directory_id) {
        let hint = format!(
            "check that its disk is mounted, and {STOP_FIRST}. If the data is lost and you have no backup, {empty}"
        );
        return Some(format!("{what} is empty, and is not the directory that previously held the data; {hint}"));
    }
    if check.must_exist && check.labelled && !found.labelled && found.is_empty {
        let hint = promote.unwrap_or_else(|| format!("restore the data if you can. Otherwise, {empty}"));
        return Some(format!("{what} was deleted and replaced by an empty volume; {hint}"));
    }
    if check.must_exist && check.labelled && !found.labelled {
        let hint = promote.unwrap_or_else(|| {
            format!("if it holds the right data, accept it with `{}`", command!("ctl volume use {}", title))
        });
        return Some(format!("{what} was deleted and then recreated outside Wherry; {hint}"));
    }
    let container = found.foreign_writer(&check.allowed_writers).filter(|_| check.exclusive)?;
    Some(format!(
        "the container `{container}` can write to {what}; stop that container, or allow it to write: `{}`",
        command!("ctl volume allow-writer {} {}", title, container)
    ))
}

/// Wherry never creates an external volume, so `--empty` is refused until it exists again.
fn hint_for_external(task: &Assignment, check: &DataCheck) -> Option<String> {
    let mut external = task.volumes.iter().filter(|(_, volume)| volume.external);
    external.find(|(key, volume)| volume.name_in_docker(&task.service.project, key) == check.name)?;
    let create = command!("docker volume create {}", check.name);
    let accept = check.labelled.then(|| format!(", and then `{}`", command!("ctl volume use {} --empty", check.title)));
    Some(format!("start the service without the data: `{create}` on that node{}", accept.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_model::inventory::Found;

    #[test]
    fn a_lost_volume_with_a_standby_copy_is_to_be_promoted() {
        let plain = DataCheck {
            name: "p_a".into(),
            title: "p/a".into(),
            must_exist: true,
            labelled: true,
            ..DataCheck::default()
        };
        let task = crate::world::assignment(1, "db", 1, "db:1");
        for found in [None, Some(Found::default()), Some(Found { is_empty: true, ..Found::default() })] {
            let found = found.map(|found| (plain.name.clone(), found)).into_iter().collect();
            let now = Inventory { found, ..Inventory::default() };
            for has_standby in [false, true] {
                let said = verify(&task, &[&DataCheck { has_standby, ..plain.clone() }], &now).unwrap_err();
                assert_eq!(said.contains("`ctl volume promote p/a`"), has_standby, "{said}");
                assert_eq!(said.contains("`ctl volume use p/a"), !has_standby, "{said}");
            }
        }
    }
}
