//! Adds up what each project uses on all nodes. What a node did not tell makes a lower bound, or no figure. Pure.

use proto::disk;
use proto::node::FEATURE_NO_MEMORY_CGROUP;
use proto::task_state::Phase;
use proto::v1;
use std::collections::{BTreeMap, BTreeSet};

use crate::access::ProjectSet;
use crate::engine::State;

/// What State says that the nodes should report of a project.
#[derive(Debug, Default)]
struct Expected {
    /// The running tasks, each with whether its node can measure memory.
    tasks: BTreeMap<u64, bool>,
    /// The ids of the nodes with its tasks or data.
    nodes: BTreeSet<String>,
}

pub(super) fn sums(state: &State, shown: &ProjectSet, usage: &v1::GetUsageResponse) -> Vec<v1::ProjectUsage> {
    let names = state.projects().map(|project| project.name.as_str()).filter(|name| shown.has(name));
    let mut projects = BTreeMap::from_iter(names.map(|name| (name, Expected::default())));
    for task in state.tasks() {
        let Some(expected) = projects.get_mut(task.service.project.as_str()) else { continue };
        expected.nodes.insert(task.node.to_string());
        if task.status.phase == Phase::Running {
            let lacks = state.node(task.node).is_some_and(|node| node.info.features.contains(FEATURE_NO_MEMORY_CGROUP));
            expected.tasks.insert(task.id.0, !lacks);
        }
    }
    for volume in state.volumes() {
        if let Some(expected) = projects.get_mut(volume.key.project.as_str()) {
            expected.nodes.insert(volume.key.node.to_string());
        }
    }
    let running = usage.series.iter().filter(|series| series.running && series.service.is_some());
    let samples = BTreeMap::from_iter(running.map(|series| (series.task, &series.samples[..])));
    projects.iter().map(|(name, expected)| sum(name, expected, &samples, &usage.disks)).collect()
}

fn sum(
    project: &str,
    expected: &Expected,
    samples: &BTreeMap<u64, &[v1::UsageSample]>,
    nodes: &[v1::NodeDisks],
) -> v1::ProjectUsage {
    let cpu = |task: &u64| {
        let [before, after] = samples.get(task)?.last_chunk::<2>()?;
        after.cpu_us.checked_sub(before.cpu_us)?.checked_div(after.at_unix_ms.checked_sub(before.at_unix_ms)?)
    };
    let memory =
        |(task, is_measured): (&u64, &bool)| Some(samples.get(task)?.last().filter(|_| *is_measured)?.memory_bytes);
    let cpu = Vec::from_iter(expected.tasks.keys().map(cpu));
    let memory = Vec::from_iter(expected.tasks.iter().map(memory));
    let total = |each: &[Option<u64>]| {
        each.iter().flatten().copied().reduce(u64::saturating_add).or(each.is_empty().then_some(0))
    };

    let (mut parts, surveyed) = (Vec::new(), || nodes.iter().filter(|node| node.parts_age_ms.is_some()));
    for own in surveyed().flat_map(|node| &node.projects).filter(|own| own.project == project) {
        own.parts.iter().for_each(|part| disk::add(&mut parts, &part.kind, part.size));
    }
    let answered = surveyed().filter(|node| expected.nodes.contains(&node.node)).count();
    let is_whole = answered == expected.nodes.len();
    parts.iter_mut().filter_map(|part| part.size.as_mut()).for_each(|size| size.partial |= !is_whole);
    let nothing = (is_whole && surveyed().next().is_some()).then(v1::DataSize::default);
    v1::ProjectUsage {
        project: project.to_owned(),
        tasks: expected.tasks.len() as u32,
        cpu_millis: total(&cpu),
        memory_bytes: total(&memory),
        partial: cpu.contains(&None) || memory.contains(&None),
        disk: parts.iter().map(|part| part.size).reduce(disk::sum).unwrap_or(nothing),
        parts,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_makes_a_lower_bound_or_no_figure_but_never_a_zero() {
        let sample = |at_unix_ms, cpu_us| v1::UsageSample { at_unix_ms, cpu_us, memory_bytes: 7, ..Default::default() };
        let two = [sample(0, 0), sample(1_000, 250_000)];
        let samples = BTreeMap::from([(1, &two[..]), (2, &two[..])]);
        let node = |id: &str, project: &str| {
            let mut own = v1::ProjectUsage { project: project.to_owned(), ..Default::default() };
            disk::add(&mut own.parts, disk::VOLUMES, Some(v1::DataSize { bytes: 40, partial: false }));
            v1::NodeDisks { node: id.to_owned(), parts_age_ms: Some(0), projects: vec![own], ..Default::default() }
        };
        let silent = v1::NodeDisks { node: "silent".to_owned(), ..Default::default() };
        let nodes = [node("a", "shop"), node("b", "shop"), node("c", "wiki"), silent];
        let told = |project, tasks: &[(u64, bool)], on: &[&str]| {
            let on = on.iter().map(|id| (*id).to_owned()).collect();
            let sum = sum(project, &Expected { tasks: tasks.iter().copied().collect(), nodes: on }, &samples, &nodes);
            (sum.cpu_millis, sum.memory_bytes, sum.partial, sum.disk.map(|size| (size.bytes, size.partial)))
        };
        let (one, other, lost) = ((1, true), (2, true), (3, true));
        assert_eq!(told("shop", &[one, other], &["a", "b"]), (Some(500), Some(14), false, Some((80, false))));
        assert_eq!(told("shop", &[one, lost], &["a", "silent"]), (Some(250), Some(7), true, Some((80, true))));
        assert_eq!(told("lost", &[lost], &["silent"]), (None, None, true, None));
        assert_eq!(told("stopped", &[], &[]), (Some(0), Some(0), false, Some((0, false))));
        assert_eq!(told("wiki", &[(1, false)], &["c"]), (Some(250), None, true, Some((40, false))));
    }
}
