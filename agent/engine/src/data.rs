//! The last check before a container is created or started: its data is there, and nobody else writes to it.
//!
//! The servers decide on inventories that may be a moment old. This decides on what the node has now, also while no
//! server answers. Called by the worker's steps and by the simulator.

use proto_model::assignment::Assignment;
use proto_model::cause::DATA_BLOCKED;
use proto_model::inventory::{DataCheck, Inventory, describe};

use super::observed::VolumesByPath;

/// The checks that apply to a container with these anonymous volumes.
pub fn checks<'a>(assignment: &'a Assignment, volumes: &VolumesByPath) -> Vec<&'a DataCheck> {
    let applies = |check: &&DataCheck| !check.anonymous || volumes.values().any(|name| *name == check.name);
    assignment.data_checks.iter().filter(applies).collect()
}

/// `now` must have been taken for the names of the checks.
///
/// # Errors
/// What is wrong, and what an operator can do.
pub fn verify(checks: &[&DataCheck], now: &Inventory) -> Result<(), String> {
    let problem = checks.iter().find_map(|check| problem(check, now));
    problem.map_or(Ok(()), |problem| Err(format!("{DATA_BLOCKED}{problem}")))
}

fn problem(check: &DataCheck, now: &Inventory) -> Option<String> {
    let (what, title) = (describe(&check.name), &check.title);
    let Some(found) = now.found.get(&check.name) else {
        let hint = format!("bring it back, or start without its data: `ctl volume use {title} --empty`");
        return check.must_exist.then(|| format!("{what} is gone from its node; {hint}"));
    };
    if found.is_empty_in_place_of(check.directory_id) {
        let hint =
            format!("mount its disk or bring it back, or start without its data: `ctl volume use {title} --empty`");
        return Some(format!("{what} is empty, and is not the directory that had the data; {hint}"));
    }
    if check.must_exist && check.labelled && !found.labelled && found.is_empty {
        let hint = format!("restore it, or start without its data: `ctl volume use {title} --empty`");
        return Some(format!("{what} was deleted, and an empty one has taken its place; {hint}"));
    }
    if check.must_exist && check.labelled && !found.labelled {
        return Some(format!(
            "{what} was deleted, and created again by something else; restore it, or accept it: `ctl volume use {title}`"
        ));
    }
    let container = found.foreign_writer(&check.allowed_writers).filter(|_| check.exclusive)?;
    Some(format!(
        "the container `{container}` can write to {what}; stop it, or allow it: `ctl volume allow-writer {title} {container}`"
    ))
}
