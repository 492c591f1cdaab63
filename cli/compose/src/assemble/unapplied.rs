//! `ctl apply SERVICE...`: the services that are not applied do not need their env files, configs and secrets.
//!
//! They stay in the project, and only the errors about those inputs are suppressed. In doubt a service counts as
//! applied, because one that ran without its env file would fail silently. Called by `assemble`.

use std::collections::BTreeSet;

use super::profiles::PROFILES_OF_SERVICE;
use crate::context::Context;
use crate::tree::{Entry, Mark, Node, Value};

/// Among the profiles that are asked for, it says that the named services are applied without their dependencies.
pub const WITHOUT_DEPENDENCIES: &str = "service:--no-deps";

/// The keys by which a service comes to depend on another.
const DEPENDING: [&str; 4] = ["depends_on", "links", "network_mode", "volumes_from"];

pub fn excuse_inputs(cx: &mut Context<'_>, asked: &[String], root: &Node) {
    let all =
        Vec::from_iter(["services", "jobs"].into_iter().filter_map(|key| root.child(key)).flat_map(Node::entries));
    let applied = applied(&all, asked);
    if applied.is_empty() {
        return;
    }
    let mut needed = Vec::from_iter(applied.iter().flat_map(|service| words(&service.value)));
    // Only a Dockerfile tells which other images it uses.
    if applied.iter().any(|service| may_use_builds(&service.value)) {
        let services = all.iter().map(|service| &service.value).chain(cx.left_out_builds.values());
        needed.extend(services.flat_map(|service| words_in(service, "build")));
    }
    // An anchor gives several services the same position.
    let (names, marks): (BTreeSet<&str>, BTreeSet<Mark>) = needed.into_iter().unzip();
    let env_files = all.iter().flat_map(|service| words_in(&service.value, "env_file")).map(|(_, at)| at);
    let blobs = ["configs", "secrets"].into_iter().filter_map(|key| root.child(key)).flat_map(Node::entries);
    let (used, unused): (Vec<&Entry>, Vec<&Entry>) = blobs.partition(|blob| names.contains(blob.key.as_str()));
    let kept = BTreeSet::from_iter(used.into_iter().flat_map(origins).chain(marks));
    for at in env_files.chain(unused.into_iter().flat_map(origins)).filter(|at| !kept.contains(at)) {
        cx.silence(at);
    }
}

/// The named services, and those that they depend on.
fn applied<'a>(all: &[&'a Entry], asked: &[String]) -> Vec<&'a Entry> {
    let has_dependencies = asked.iter().all(|word| word != WITHOUT_DEPENDENCIES);
    let mut open = Vec::from_iter(asked.iter().filter_map(|word| word.strip_prefix(PROFILES_OF_SERVICE)));
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some(name) = open.pop() {
        if !seen.insert(name) {
            continue;
        }
        let is_meant = |service: &&Entry| {
            service.key == name || words_in(&service.value, "container_name").iter().any(|(own, _)| *own == name)
        };
        for service in all.iter().copied().filter(is_meant) {
            let written =
                DEPENDING.into_iter().filter(|_| has_dependencies).flat_map(|key| words_in(&service.value, key));
            open.extend(written.flat_map(|(text, _)| text.split(':')));
            found.push(service);
        }
    }
    found
}

/// By its own build, by a mounted image, or by a job that its labels define.
fn may_use_builds(service: &Node) -> bool {
    service.get("build").is_some()
        || service.get("label_file").is_some()
        || words_in(service, "volumes").iter().any(|(word, _)| *word == "image")
        || words_in(service, "labels").iter().any(|(label, _)| label.starts_with("ofelia.job-"))
}

/// Where a config or secret names its file or variable.
fn origins(blob: &Entry) -> Vec<Mark> {
    ["file", "environment"].into_iter().filter_map(|key| blob.value.child(key)).map(|node| node.at).collect()
}

fn words_in<'a>(service: &'a Node, key: &str) -> Vec<(&'a str, Mark)> {
    service.child(key).map(words).unwrap_or_default()
}

/// All keys and scalars, at any depth.
fn words(node: &Node) -> Vec<(&str, Mark)> {
    match &node.value {
        Value::Null => Vec::new(),
        Value::Scalar(scalar) => vec![(scalar.text.as_str(), node.at)],
        Value::List(items) => items.iter().flat_map(words).collect(),
        Value::Map(entries) => entries
            .iter()
            .flat_map(|entry| words(&entry.value).into_iter().chain([(entry.key.as_str(), entry.at)]))
            .collect(),
    }
}
