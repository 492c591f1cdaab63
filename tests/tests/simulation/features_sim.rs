//! Features work together: generated projects become ready, stay spread, and say what they wait for.

use proto::spec::ProjectSpec;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tests::sim::features::{Case, FeatureWorld};
use tests::sim::many::{Simulated, all_keep, same_twice};

#[test]
fn every_promise_is_kept_and_every_pair_of_features_occurs() {
    let summary = all_keep::<FeatureWorld>(&Vec::from_iter(1..=FeatureWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

#[test]
fn seeds_that_failed_once_do_not_fail_again() {
    all_keep::<FeatureWorld>(&[
        286,  // A rebalancing drove out a service that keeps away from one that can sleep.
        1479, // A writer did not make way, because no other replica served.
        1918, // The layout took a task with data for movable, in the plan that created it.
        2265, // An old completed task kept a service of its release off the only node.
        3338, // A rollback did not name the lost node of a completed task.
        6782, // Writers that overlap stayed on one node after an update.
        8615, // A failed update hid why its task cannot start now.
        9391, // A lost node held up the update of a global service.
    ]);
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<FeatureWorld>(3, 20);
}

#[test]
fn every_key_of_the_spec_is_generated_or_has_a_reason_not_to_be() {
    let lines = include_str!("features_left_out.txt").lines().filter(|line| !line.starts_with('#'));
    let listed = lines.filter_map(|line| line.split_once(": "));
    let left_out = listed.flat_map(|(path, keys)| keys.split(' ').map(move |key| format!("{path}.{key}"))).collect();
    let mut keys = Keys { left_out, ..Keys::default() };
    for seed in 1..=200 {
        keys.visit(&serde_json::to_value(Case::of(seed).project().unwrap()).unwrap(), "", "project");
    }
    let constant = keys.values.iter().filter(|(key, values)| values.len() < 2 && !keys.left_out.contains(*key));
    let constant = Vec::from_iter(constant.map(|(key, _)| key));
    let unknown = Vec::from_iter(keys.left_out.iter().filter(|key| !keys.values.contains_key(*key)));
    assert!(
        constant.is_empty() && unknown.is_empty(),
        "vary these keys in sim/features/project.rs, or give the reason in features_left_out.txt: {constant:#?}\n\
         remove these from that file: {unknown:#?}"
    );
}

#[derive(Default)]
struct Keys {
    left_out: BTreeSet<String>,
    /// The fields or variants of the type at each path. A map has none.
    names: BTreeMap<String, Vec<String>>,
    values: BTreeMap<String, BTreeSet<String>>,
}

impl Keys {
    fn visit(&mut self, project: &Value, pointer: &str, path: &str) {
        let Some(value) = project.pointer(pointer).filter(|_| !self.left_out.contains(path)) else { return };
        if let Value::Array(list) = value {
            return (0..list.len()).for_each(|at| self.visit(project, &format!("{pointer}/{at}"), path));
        } else if value.is_null() {
            return;
        }
        let names = self.names.entry(path.to_owned()).or_insert_with(|| names_at(project, pointer)).clone();
        for name in &names {
            let own = if value == name { value } else { &value[name] };
            self.values.entry(format!("{path}.{name}")).or_default().insert(own.to_string());
        }
        for (key, _) in value.as_object().into_iter().flatten() {
            let segment = if names.is_empty() { "*" } else { key };
            self.visit(project, &format!("{pointer}/{key}"), &format!("{path}.{segment}"));
        }
    }
}

/// serde lists the names that it knows when it meets another, including those that are not written by default.
fn names_at(project: &Value, pointer: &str) -> Vec<String> {
    let mut project = project.clone();
    *project.pointer_mut(pointer).expect("the project has that part") = json!({"?": null});
    let error = serde_json::from_value::<ProjectSpec>(project).err().map(|error| error.to_string()).unwrap_or_default();
    error.split('`').skip(3).step_by(2).filter(|_| error.starts_with("unknown ")).map(str::to_owned).collect()
}
