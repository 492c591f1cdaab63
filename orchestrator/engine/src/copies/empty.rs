//! What is said of a snapshot without data. A volume may rightly be empty, or be mounted beside the path that is used.

use std::collections::BTreeSet;

use super::group::Group;
use crate::model::Volume;
use crate::state::State;
use crate::words::first_few;

pub fn warning(state: &State, group: &Group) -> String {
    let elsewhere = data_elsewhere(state, group).map(|text| format!("; {text}")).unwrap_or_default();
    format!("the snapshot of {} is empty: it has no files with data{elsewhere}", group.title())
}

/// Names the other volumes of the group's services that have data, or else those that may have some and no backup. A
/// node reports only every few minutes that a volume is no longer empty.
pub fn data_elsewhere(state: &State, group: &Group) -> Option<String> {
    let own = group.services(state).filter(|service| service.key.project == *group.project());
    let mounted = own.flat_map(|service| state.tasks_of(&service.key)).flat_map(|task| state.volumes_of(task));
    let others = mounted.filter(|volume| volume.is_live() && !volume.is_path() && !group.contains(&volume.docker_name));
    let has_data = |volume: &Volume| state.found(volume.key.node, &volume.docker_name).is_some_and(|it| !it.is_empty);
    let is_backed_up = |volume: &Volume| state.copy_policy(volume).is_some_and(|policy| policy.backup.is_some());
    let (mut named, mut unknown): (Vec<_>, Vec<_>) = others.partition(|volume| has_data(volume));
    let verb = if named.is_empty() { "also mounts" } else { "has data in" };
    if named.is_empty() {
        unknown.retain(|volume| !is_backed_up(volume));
        named = unknown;
    }
    let named = BTreeSet::from_iter(named.into_iter().map(|volume| (is_backed_up(volume), volume.key.title())));
    let (is_all_backed_up, _) = named.first()?;
    let advice = if *is_all_backed_up { "" } else { ". Check that the volume is mounted where the service writes" };
    let names = named.iter().map(|(is_backed_up, title)| match is_backed_up {
        true => title.clone(),
        false => format!("{title} (not backed up)"),
    });
    Some(format!("its service {verb} {}{advice}", first_few(names, 3)))
}
