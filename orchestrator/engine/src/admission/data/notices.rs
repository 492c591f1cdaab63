//! Tells what a manifest does to its services' data: what they start on, what they leave, and what ties them to a node.

use proto_model::id::ServiceKey;
use proto_model::inventory::describe;
use proto_model::spec::ProjectSpec;
use std::collections::BTreeSet;

use super::compose;
use super::needs::{Wanted, wanted};
use crate::model::Tie;
use crate::model::data::name_of;
use crate::notice::{NoticeKind, Notices};
use crate::placement::location::{Location, Nodes, discovered, node_names};
use crate::state::State;

/// For a manifest that was admitted and is not in State yet.
pub(crate) fn notices(state: &State, spec: &ProjectSpec, notices: &mut Notices) {
    let all = wanted(state, spec);
    let mut named = BTreeSet::new();
    let new = all.iter().filter(|one| one.is_changed && one.need.tie == Tie::Node && named.insert(&one.need.name));
    notices.add(NoticeKind::Information, compose::notices(state, spec));
    notices.add(NoticeKind::OtherData, other_data(state, spec));
    notices.add(NoticeKind::AboutData, new.filter_map(|one| location(state, spec, one)));
}

fn location(state: &State, spec: &ProjectSpec, one: &Wanted<'_>) -> Option<String> {
    let Wanted { service, need, .. } = one;
    let others = |nodes: &Nodes| &discovered(state, &spec.name, &need.name).with_data - nodes;
    let unused = |nodes: Nodes| match nodes.is_empty() {
        true => String::new(),
        false => format!("; the copy on {} is not used", node_names(state, &nodes)),
    };
    match &one.location {
        Location::Found(nodes) => {
            let (what, there) = (describe(&need.name), node_names(state, nodes));
            Some(format!(
                "{what} exists on {there}, so `{service}` runs there and uses that data{}",
                unused(others(nodes))
            ))
        }
        Location::Recorded(nodes) if !need.is_path() && !others(nodes).is_empty() => {
            Some(format!("`{service}` keeps using {need} on {}{}", node_names(state, nodes), unused(others(nodes))))
        }
        Location::Anywhere if need.is_path() && one.spec.failover.on_lost.is_none() && state.nodes().count() > 1 => {
            Some(format!(
                "`{service}` keeps data in {need}, so it runs on the node with that data, and waits if that node is \
                 lost. Only if every node has the same files there (as with NFS), set `x-wherry: {{shared_storage: \
                 [{}]}}`",
                need.key
            ))
        }
        _ => None,
    }
}

/// For each path in a container at which a service had data, and gets other data or none.
pub(crate) fn other_data(state: &State, spec: &ProjectSpec) -> Vec<String> {
    let mut notices = Vec::new();
    for (name, service) in &spec.services {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let Some(present) = state.service(&key).filter(|present| !present.removing) else { continue };
        let mounts = || service.container.mounts.iter().map(|mount| (mount, name_of(&spec.name, mount, &spec.volumes)));
        for mount in &present.spec.container.mounts {
            let Some(old) = name_of(&spec.name, mount, &present.volumes) else { continue };
            if state.copies(&spec.name, &old).is_empty() {
                continue;
            }
            let target = mount.target.trim_end_matches('/');
            let new = mounts().find(|(other, _)| other.target.trim_end_matches('/') == target).and_then(|(_, new)| new);
            let now = match new {
                Some(new) if new == old => continue,
                Some(new) if is_known(state, spec, &new) => describe(&new),
                Some(new) => format!("{} (not found on any node)", describe(&new)),
                None if mounts().any(|(_, new)| new.as_ref() == Some(&old)) => continue,
                None => "no data".to_owned(),
            };
            notices.push(format!(
                "service `{name}` will use different data: at {target} it gets {now} instead of {}, which is kept. \
                 If you did not intend this, restore the previous mount",
                describe(&old)
            ));
        }
    }
    notices
}

fn is_known(state: &State, spec: &ProjectSpec, name: &str) -> bool {
    !state.copies(&spec.name, name).is_empty() || state.found_on(name).next().is_some()
}
