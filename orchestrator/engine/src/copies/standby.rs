//! When a standby copy is renewed, on which node it is kept, and whether that node still has it.

use proto_model::command;
use proto_model::compat::causes::is_failed_promotion;
use proto_model::compat::versions::CONTENTS;
use proto_model::id::NodeId;
use proto_model::node::FEATURE_COPY_CHECKS;
use proto_model::revision::{Time, Wall};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::group::{Group, takes_copies};
use super::promotion::OUTDATED;
use crate::model::copies::{CopyChange, CopyKind, CopyLog};
use crate::model::{Node, Volume};
use crate::placement::holders::Reader;
use crate::state::State;

/// After the first failure. Later attempts keep to the interval, because each may pause the service.
const FIRST_RETRY_MS: u64 = 5_000;
/// While there is no copy, or it is outdated, the delay doubles instead, up to about ten minutes.
const DOUBLINGS: u32 = 7;

/// The node to copy to, if it is time.
pub(super) fn due(state: &State, group: &Group, now: Time, wall: Wall) -> Option<NodeId> {
    if group.volumes().iter().any(|volume| super::sync::replaces_passes(state, volume)) {
        return None;
    }
    let every_ms = group.volumes().iter().filter_map(|v| Some(state.copy_policy(v)?.standby?.every_ms)).min()?;
    let must_move =
        |log: &CopyLog| log.mirror().is_some_and(|mirror| state.node(mirror.node).is_none_or(|node| node.draining));
    let is_useless =
        group.is_outdated(CopyKind::Standby) || group.volumes().iter().any(|volume| volume.standby.is_missing);
    let is_due = |log: &CopyLog| match (&log.failure, &log.last_good) {
        (Some(failure), _) if failure.in_a_row == 1 || is_failed_promotion(&failure.cause) => {
            now.since_ms(failure.at) >= every_ms.min(FIRST_RETRY_MS)
        }
        (Some(failure), copy) if is_useless || copy.is_none() => {
            now.since_ms(failure.at)
                >= every_ms.min(FIRST_RETRY_MS << failure.in_a_row.saturating_sub(1).min(DOUBLINGS))
        }
        (Some(failure), _) => now.since_ms(failure.at) >= every_ms,
        (None, copy) => {
            is_useless
                || log.is_used_up
                || must_move(log)
                || copy.as_ref().is_none_or(|copy| copy.age_ms(now, wall) >= every_ms)
        }
    };
    // A node that only restarts is not worth a whole new copy.
    let away_since = group.first().standby.mirror().and_then(|mirror| state.node(mirror.node)?.down_since());
    if !group.volumes().iter().any(|volume| is_due(&volume.standby))
        || !is_useless && away_since.is_some_and(|at| now.since_ms(at) < every_ms)
    {
        return None;
    }
    group.check_readable(state).and_then(|()| choose_node(state, group)).ok()
}

/// Prefers a node that could run the services, then the one that has the copy, then the one with the least data.
pub fn choose_node(state: &State, group: &Group) -> Result<NodeId, String> {
    let has_copy = |volume: &Volume, node| volume.standby.mirror().is_some_and(|mirror| mirror.node == node);
    let others = state.nodes().filter(|node| node.info.id != group.node() && takes_copies(node));
    let mut others = Vec::from_iter(others.map(|node| node.info.id));
    others.sort_by_cached_key(|node| {
        let load = state.volumes().filter(|v| v.is_live() && (v.key.node == *node || has_copy(v, *node))).count();
        (!group.volumes().iter().any(|volume| has_copy(volume, *node)), load)
    });
    // The first choice may be too small for the volume.
    let log = &group.first().standby;
    let failures =
        log.failure.as_ref().filter(|_| log.present_mirror().is_none()).map_or(0, |failure| failure.in_a_row as usize);
    let turn = failures.checked_rem(others.len()).unwrap_or(0);
    others.rotate_left(turn);
    let best = others.iter().find(|node| group.can_follow(state, **node, Reader::OfProject).is_ok()).or(others.first());
    best.copied().ok_or_else(|| "no other node is ready to store a standby copy".to_owned())
}

/// For each node that can tell, the standby copies to ask it about, with their generations.
pub fn questions(state: &State) -> BTreeMap<NodeId, BTreeMap<String, u64>> {
    let can_tell = |node: &Arc<Node>| node.is_up() && node.info.features.contains(FEATURE_COPY_CHECKS);
    let mirrors = state.volumes().filter_map(|volume| volume.standby.mirror());
    let mut questions = BTreeMap::<_, BTreeMap<_, _>>::new();
    for mirror in mirrors.filter(|mirror| state.version() >= CONTENTS && state.node(mirror.node).is_some_and(can_tell))
    {
        questions.entry(mirror.node).or_default().insert(mirror.name.clone(), mirror.generation.0);
    }
    questions
}

/// What a node's answer changes. `asked` is the State of the question.
pub fn after_answer(asked: &State, node: NodeId, complete: &BTreeMap<String, bool>) -> Vec<CopyChange> {
    let change = |volume: &Arc<Volume>| {
        let mirror = volume.standby.mirror().filter(|mirror| mirror.node == node && !volume.standby.is_used_up)?;
        let is_missing = !*complete.get(&mirror.name)?;
        let (set, mirror) = (Group::of_one(volume).set(), mirror.clone());
        (is_missing != volume.standby.is_missing).then_some(CopyChange::StandbyReported { set, mirror, is_missing })
    };
    asked.volumes().filter_map(change).collect()
}

pub fn is_wanted(state: &State, volume: &Volume) -> bool {
    state.copy_policy(volume).is_some_and(|policy| policy.standby.is_some())
}

/// While the volume is lost, its standby copy may be all that is left of it.
pub(crate) fn is_unwanted(state: &State, volume: &Volume) -> bool {
    *volume.standby != CopyLog::default()
        && !is_wanted(state, volume)
        && !state.is_volume_lost(volume)
        && !volume.removing
}

/// The refusal for giving a volume up while its standby copy could take over.
pub(crate) fn would_be_wasted(state: &State, volume: &Volume) -> Option<String> {
    let mirror = volume
        .standby
        .present_mirror()
        .filter(|_| !volume.is_reverted || volume.standby.is_newer)
        .filter(|mirror| is_wanted(state, volume) && state.node(mirror.node).is_some())?;
    let (title, host) = (volume.key.title(), state.node_name(mirror.node));
    let when = if state.is_node_up(mirror.node) { "" } else { " once that node is back" };
    let rescue = match state.is_volume_lost(volume) {
        true => command!("ctl volume promote {}", title),
        false => command!("ctl volume move {} --to {}", title, host),
    };
    let are_both_lost = !state.is_node_up(mirror.node) && !state.is_node_up(volume.key.node);
    let restore = if are_both_lost && volume.backups.last_good.is_some() {
        format!(", or `{}` now", command!("ctl backup restore {}", super::backup::restore_subject(state, volume)))
    } else {
        String::new()
    };
    let outdated = if volume.is_outdated(CopyKind::Standby) { format!(" ({OUTDATED})") } else { String::new() };
    Some(format!(
        "has a standby copy on {host}{outdated}; run `{rescue}`{when}{restore}, or apply the file without `standby` to discard \
         that copy too"
    ))
}

/// Why removing a node would give up data that a standby copy could save.
pub(crate) fn needs_node(state: &State, node: NodeId) -> Option<String> {
    let has_only_copy = |volume: &Volume| {
        state.is_node_up(node)
            && state.is_volume_lost(volume)
            && volume.standby.mirror().is_some_and(|mirror| mirror.node == node)
    };
    let mut concerned = state.volumes().filter(|volume| volume.key.node == node || has_only_copy(volume));
    concerned.find_map(|volume| Some(format!("volume {} {}", volume.key.title(), would_be_wasted(state, volume)?)))
}
