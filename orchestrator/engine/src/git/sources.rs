//! The rules of Git sources: which nodes poll and build, when to poll, when an attempt may begin, and what to report.

use proto_model::command;
use proto_model::compat::versions::GIVING_WAY;
use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName};
use proto_model::needs::{NodePolicy, Permission};
use proto_model::node::{FEATURE_CALLS, FEATURE_SERVER_HOST, FEATURE_SOURCES};
use proto_model::revision::Wall;
use proto_model::states::AttemptState;
use std::collections::BTreeSet;

use crate::model::source::{Attempt, CALLER_PREFIX, Ending, Source, SourceChange};
use crate::model::{Node, Release};
use crate::state::State;

pub const POLL_EVERY_MS: u64 = 60_000;
/// While somebody is probably watching: for the checks of a new commit, and after polls have begun to fail.
const POLL_EAGERLY_EVERY_MS: u64 = 10_000;
const EAGER_FOR_MS: u64 = 1_800_000;
/// Attempts on one node that have not made their release. Each has a checkout there, and they take turns to build.
/// One of a preview may come on top, since it gives way.
pub const BUILDING_PER_NODE_MAX: usize = 3;
/// A commit whose attempts are interrupted this often in a row has failed: its build may be what kills the node.
pub const INTERRUPTIONS_MAX: u32 = 6;

pub const NO_BUILD_NODE: &str = "no node that may build is available; such a node is up, is not drained, and has an \
    agent newer than 0.3.0 with `--allow cluster` or `--allow build`";

fn may_build(node: &Node) -> bool {
    let features = &node.info.features;
    features.contains(FEATURE_SOURCES) && NodePolicy(features).allows(Permission::Build, &[Permission::Build].into())
}

/// The nodes that can poll and build, the best first.
///
/// A node that was set up for builds wins, then the one that has the source's cache, and then one without data or a
/// server. The node that has just interrupted an attempt comes last.
pub fn build_nodes(state: &State, source: Option<&Source>) -> Vec<NodeId> {
    ranked_nodes(state, source, |node| (building_on(state, node).count() >= BUILDING_PER_NODE_MAX, false))
}

/// The same for an attempt of `project`, which also avoids a node that builds for a project of a lower priority.
pub fn build_nodes_for(state: &State, project: &ProjectName, source: Option<&Source>) -> Vec<NodeId> {
    let holds_back = |other| !state.policy(other).always_gives_way && state.rank(other) < state.rank(project);
    let mut nodes = ranked_nodes(state, source, |node| {
        (!has_build_slot_for(state, project, node), building_on(state, node).any(holds_back))
    });
    if state.policy(project).always_gives_way {
        // It waits for a node that was set up for builds, instead of taking CPU time beside production.
        let is_builder = |node: &Node| node.info.features.contains(Permission::Build.feature());
        nodes.sort_by_key(|id| !state.node(*id).is_some_and(|node| is_builder(node) && !node.is_shutting_down()));
    }
    if state.restricts_egress(project) {
        // An older agent refuses the build.
        nodes.sort_by_key(|id| !state.node(*id).is_some_and(|node| node.info.features.contains(FEATURE_CALLS)));
    }
    nodes
}

fn ranked_nodes(state: &State, source: Option<&Source>, how_busy: impl Fn(NodeId) -> (bool, bool)) -> Vec<NodeId> {
    let last = source.and_then(|source| source.attempts.last());
    let with_data = BTreeSet::from_iter(state.volumes().map(|volume| volume.key.node));
    let mut nodes = Vec::from_iter(state.nodes().filter(|node| node.is_up() && !node.draining && may_build(node)));
    nodes.sort_by_cached_key(|node| {
        let (id, features) = (node.info.id, &node.info.features);
        let last_here = last.filter(|last| last.node == id);
        (
            node.is_shutting_down() || last_here.is_some_and(|last| last.state == AttemptState::Interrupted),
            how_busy(id),
            !features.contains(Permission::Build.feature()),
            last_here.is_none(),
            with_data.contains(&id),
            features.contains(FEATURE_SERVER_HOST),
        )
    });
    nodes.into_iter().map(|node| node.info.id).collect()
}

/// The projects whose attempts on the node have not made their release.
pub fn building_on(state: &State, node: NodeId) -> impl Iterator<Item = &ProjectName> {
    let here = state.sources().filter(move |(_, source)| source.building().is_some_and(|one| one.node == node));
    here.map(|(project, _)| project)
}

/// A preview builds only on a node that builds nothing else, and takes no other project's slot.
pub fn has_build_slot_for(state: &State, project: &ProjectName, node: NodeId) -> bool {
    let shares_slot = |project: &&ProjectName| state.policy(project).always_gives_way;
    let others = || building_on(state, node).filter(|other| *other != project);
    let (all, sharing) = (others().count(), others().filter(shares_slot).count());
    match (shares_slot(&project), state.version() >= GIVING_WAY) {
        (true, true) => all == 0,
        (true, false) => all < BUILDING_PER_NODE_MAX && sharing == 0,
        (false, true) => all - sharing < BUILDING_PER_NODE_MAX,
        (false, false) => all < BUILDING_PER_NODE_MAX,
    }
}

/// Interrupts the attempts that give way when `project` is about to build on the node. They are tried again.
pub fn giving_way(state: &State, project: &ProjectName, node: NodeId) -> Vec<(ProjectName, SourceChange)> {
    let gives_way = |project: &&ProjectName| state.policy(project).always_gives_way;
    let interruption = |other: &ProjectName| {
        let cause = format!("another project needed {} for a build", state.node_name(node));
        let attempt = state.source(other)?.building()?.id;
        Some((other.clone(), SourceChange::End { attempt, ending: Ending::Interrupted, cause, subject: String::new() }))
    };
    building_on(state, node).filter(|other| !gives_way(&project) && gives_way(other)).filter_map(interruption).collect()
}

/// Whether only its checks and the delay after an interruption can keep the due commit from an attempt on this node.
pub fn can_begin(state: &State, project: &ProjectName, source: &Source, node: NodeId) -> bool {
    let is_idle = !state.is_on_hold() && source.running().is_none();
    is_idle
        && (source.redeploy.is_some() || !source.is_paused && source.due().is_some())
        && stopped_service(state, project).is_none()
        && state.is_node_up(node)
        && has_build_slot_for(state, project, node)
}

/// An apply would start it, while the person who has stopped it may be working on its data. A preview that waits for its
/// data stays stopped through an apply, and a new commit may be what its seed needs.
pub fn stopped_service<'a>(state: &'a State, project: &'a ProjectName) -> Option<&'a ServiceKey> {
    if state.preview(project).is_some_and(|preview| preview.waits_for_data()) {
        return None;
    }
    let mut services = state.services_of(project).filter(|service| !service.is_one_off() && !service.removing);
    services.find(|service| super::stopped::holds_source_back(state, service)).map(|service| &service.key)
}

/// How long the due commit must still wait, because its last attempt was interrupted.
pub fn retry_in_ms(source: &Source, wall: Wall) -> u64 {
    let interruptions = source.due().map_or(0, |head| head.interruptions);
    let Some(ended) = source.attempts.last().and_then(|last| last.ended_at).filter(|_| interruptions > 0) else {
        return 0;
    };
    (1_000 * 4_u64.pow(interruptions.min(INTERRUPTIONS_MAX) - 1)).saturating_sub(wall.0.abs_diff(ended.0))
}

/// The time until the next poll, if nothing asks for an earlier one.
pub fn poll_in_ms(source: &Source, wall: Wall) -> u64 {
    let waits_since = source.poll_problem.as_ref().map(|problem| problem.since).or(source.due().map(|head| head.since));
    match retry_in_ms(source, wall) {
        retry @ 1.. => retry.min(POLL_EVERY_MS),
        _ if waits_since.is_some_and(|since| wall.0.abs_diff(since.0) < EAGER_FOR_MS) => POLL_EAGERLY_EVERY_MS,
        _ => POLL_EVERY_MS,
    }
}

/// Whether a poll's result differs from what State has.
pub fn is_news(source: &Source, polled: &Result<String, String>) -> bool {
    source.sync.is_some()
        || match (polled, &source.poll_problem) {
            (Ok(commit), None) => source.head.as_ref().is_none_or(|head| head.commit != *commit),
            (Err(text), Some(known)) => differs_beyond_numbers(text, &known.text),
            _ => true,
        }
}

/// Whether an error differs from the stored one in more than its words with digits, such as durations and request ids.
pub fn differs_beyond_numbers(text: &str, stored: &str) -> bool {
    let is_plain = |word: &&str| !word.contains(|c: char| c.is_ascii_digit());
    bounded(text).split_whitespace().filter(is_plain).ne(stored.split_whitespace().filter(is_plain))
}

/// Of a text from a node or a forge that State keeps.
pub const PROBLEM_MAX_BYTES: usize = 1_000;

/// One short line.
pub fn bounded(text: &str) -> String {
    proto_model::chain::shorten(text.trim(), PROBLEM_MAX_BYTES).replace(char::is_control, " ")
}

/// The oldest attempt whose outcome the forge has yet to learn. Only a commit's last attempt speaks for it.
pub fn unreported(source: &Source) -> Option<&Attempt> {
    source.settings.forge.as_ref()?;
    source.attempts.iter().find(|attempt| {
        let has_successor = source
            .attempts
            .iter()
            .any(|other| !other.is_redeploy && other.commit == attempt.commit && other.id > attempt.id)
            || !source.is_paused && source.due().is_some_and(|head| head.commit == attempt.commit);
        attempt.ended_at.is_some() && !attempt.is_reported && !has_successor
    })
}

/// The commit that the project runs, if deploying it again changes nothing but the variables; or else why not.
///
/// A deployer can claim any commit for a release, so only one that the source has seen on its branch counts.
pub fn running_commit<'a>(state: &'a State, project: &ProjectName, source: &Source) -> Result<&'a str, String> {
    let releases = state.project(project).filter(|own| own.deletion.is_none()).map_or(&[][..], |own| &own.releases);
    let (present, from) =
        releases.last().and_then(|last| Some((last, last.main_source()?))).ok_or("the project runs no commit")?;
    let of_commit =
        releases.iter().flat_map(|release| &release.service_sources).filter(|(one, _)| one.commit == from.commit);
    let is_other = |name: &&ServiceName| present.source_of(name).is_some_and(|own| own.commit != from.commit);
    if let Some(name) = of_commit.flat_map(|(_, names)| names).find(is_other) {
        return Err(format!("`{name}` runs another commit than {:.7}", from.commit));
    }
    let is_own = |release: &Release| {
        release.author.starts_with(CALLER_PREFIX)
            && release.source.as_ref().is_some_and(|one| one.commit == from.commit)
    };
    let is_seen = source.head.as_ref().is_some_and(|head| head.commit == from.commit)
        || source.attempts.iter().any(|attempt| attempt.commit == from.commit)
        || releases.iter().any(is_own);
    match is_seen && from.dirty == Some(false) {
        true => Ok(&from.commit),
        false => Err("the present release was not made from a commit that the source has seen".to_owned()),
    }
}

/// The advice for a service that the source's commit lacks.
pub fn how_to_remove(source: &Source, leftover: &ServiceKey) -> String {
    let (delete, project) = (command!("ctl delete service {}", leftover), &leftover.project);
    match !source.settings.prune && source.own_services.contains(&leftover.service) {
        true => format!(
            "an admin can let the source remove the services that its commits drop, with `{}`; their volumes are kept",
            command!("ctl source set {} --prune", project)
        ),
        false => format!("remove it with `{delete}`, and then run `{}`", command!("ctl source sync {}", project)),
    }
}

/// The last attempt that has released the commit which the project runs.
pub fn running_attempt<'a>(state: &State, project: &ProjectName, source: &'a Source) -> Option<&'a Attempt> {
    let running = state.project(project)?.releases.last()?.main_source()?;
    source.attempts.iter().rfind(|one| one.release.is_some() && one.commit == running.commit)
}
