//! Finds the services of a project that can only work on one node: shared data connects them, or one runs where
//! the other does.

use proto_model::id::ServiceKey;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::data::copies_wanted;
use crate::model::{Need, Service, Tie};
use crate::state::State;

/// A service with what it needs.
pub type Member = (Arc<Service>, Vec<Need>);

/// The other services of the group. Two services are connected if one keeps data in a volume or directory that the
/// other mounts, whole or in part. Services with a copy for each node belong to no group.
pub fn partners(state: &State, service: &Service) -> Vec<Member> {
    connected(state, service, &BTreeMap::new())
}

/// The same, and also connected are a service and the one whose network namespace it uses or that it runs `beside`,
/// unless that one can be on several nodes.
pub fn companions(state: &State, service: &Service) -> Vec<Member> {
    let is_on_one_node =
        |s: &&Arc<Service>| s.spec.replicas_max() == 1 || state.needs(s).iter().any(|need| need.tie == Tie::Node);
    let mut links = BTreeMap::<_, Vec<_>>::new();
    for follower in state.services_of(&service.key.project) {
        let names = follower.spec.container.isolation.network_of.iter().chain(&follower.spec.affinity.beside);
        let keys = names.map(|name| ServiceKey { project: service.key.project.clone(), service: name.clone() });
        for followed in keys.filter_map(|key| state.service(&key)).filter(is_on_one_node) {
            links.entry(&follower.key).or_default().push(&followed.key);
            links.entry(&followed.key).or_default().push(&follower.key);
        }
    }
    let is_alone = service.spec.container.mounts.is_empty() && !links.contains_key(&service.key);
    if is_alone || copies_wanted(&service.spec) > 1 { Vec::new() } else { connected(state, service, &links) }
}

fn connected(state: &State, service: &Service, links: &BTreeMap<&ServiceKey, Vec<&ServiceKey>>) -> Vec<Member> {
    let candidates = state.services_of(&service.key.project).filter(|s| !s.removing && copies_wanted(&s.spec) == 1);
    let candidates = candidates.filter(|s| !state.runs_on_every_node(&s.key.project, &s.spec));
    let all: BTreeMap<&ServiceKey, Member> = candidates.map(|s| (&s.key, (Arc::clone(s), state.needs(s)))).collect();
    let mut users: BTreeMap<&str, Vec<(&ServiceKey, Tie)>> = BTreeMap::new();
    for (key, (_, needs)) in &all {
        needs.iter().for_each(|need| users.entry(&need.name).or_default().push((key, need.tie)));
    }
    let mut reached = BTreeSet::from([&service.key]);
    let (mut left, mut followed) = (vec![&service.key], BTreeSet::new());
    while let Some(key) = left.pop() {
        let linked = links.get(key).into_iter().flatten().copied();
        left.extend(linked.filter(|other| all.contains_key(other) && reached.insert(other)));
        let needs = all.get(key).into_iter().flat_map(|(_, needs)| needs).filter(|need| need.tie != Tie::Shared);
        for need in needs.filter(|need| followed.insert((&need.name, need.tie == Tie::Node))) {
            let connects = |tie: Tie| tie != Tie::Shared && (tie == Tie::Node || need.tie == Tie::Node);
            let others = overlapping(&users, &need.name).filter(|(_, tie)| connects(*tie));
            left.extend(others.map(|(other, _)| *other).filter(|other| reached.insert(other)));
        }
    }
    reached.into_iter().filter(|key| **key != service.key).filter_map(|key| all.get(key).cloned()).collect()
}

/// The users of a name, and for a path also those of the directories above and below it.
fn overlapping<'a, T>(users: &'a BTreeMap<&str, Vec<T>>, name: &'a str) -> impl Iterator<Item = &'a T> {
    let above = name.match_indices('/').map(|(at, _)| &name[..at]).chain([name]).filter_map(|path| users.get(path));
    let from_here = users.range::<str, _>((std::ops::Bound::Excluded(name), std::ops::Bound::Unbounded));
    let below = from_here.take_while(move |(other, _)| other.starts_with(name));
    above.chain(below.filter(move |(other, _)| other[name.len()..].starts_with('/')).map(|(_, users)| users)).flatten()
}
