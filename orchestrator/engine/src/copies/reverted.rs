//! Notices that a volume was reverted: its disk has gone back to an earlier state, such as a provider's snapshot.
//!
//! # Flow
//! Before each copy, a node raises the volume's *mark*, a number beside its data; for a standby copy, to at least
//! its generation. A snapshot takes the mark back with the data. So a volume was reverted if its mark is below the one
//! in State, or below the generation of its standby copy. The latter holds even if the servers were reverted too.
//!
//! # Assumptions
//! The State of a question is older than its answers, and the mirrors are asked before the marks. Marks only rise, so
//! a copy that is made meanwhile raises no false alarm.
//!
//! # Caveats
//! Nothing is noticed if no copy was begun since the snapshot, nor for a volume without copies. Files that are put back
//! leave the mark as it is. They raise a *doubt* if the volume's directory was replaced, or if its node was reverted.

use proto_model::compat::versions::REVERTED_NODES;
use proto_model::id::NodeId;
use proto_model::node::FEATURE_MARKS;
use proto_model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};

use super::group::Group;
use crate::lineage;
use crate::model::Volume;
use crate::model::copies::{CopyChange, Mirror};
use crate::state::State;

/// The generation of the copy in each mirror, by node and name; 0 for none. Those of silent nodes are left out.
pub type Generations = BTreeMap<(NodeId, String), u64>;

/// Whether the node keeps marks, and can be asked now.
pub fn can_tell(state: &State, node: NodeId) -> bool {
    state.version() >= REVERTED_NODES
        && state.node(node).is_some_and(|node| node.is_up() && node.info.features.contains(FEATURE_MARKS))
}

/// For each node, the volumes whose marks are asked for regularly.
pub fn questions(state: &State) -> Vec<Vec<Volume>> {
    let mut by_node = BTreeMap::<NodeId, Vec<Volume>>::new();
    for volume in state.volumes().filter(|volume| state.copy_policy(volume).is_some() && is_watched(state, volume)) {
        by_node.entry(volume.key.node).or_default().push((**volume).clone());
    }
    by_node.into_values().collect()
}

fn is_watched(state: &State, volume: &Volume) -> bool {
    let is_there = volume.is_live() && volume.is_own() && !volume.is_new && !state.is_missing(volume);
    is_there && (!volume.is_reverted || volume.is_in_doubt) && can_tell(state, volume.key.node)
}

/// The mirrors to ask about, by node. `target` is the one that a pass is about to overwrite.
pub fn witnesses(state: &State, volumes: &[Volume], target: Option<&Mirror>) -> BTreeMap<NodeId, BTreeSet<String>> {
    let mut witnesses = BTreeMap::<_, BTreeSet<_>>::new();
    for mirror in volumes.iter().filter_map(|volume| volume.standby.mirror()).chain(target) {
        if can_tell(state, mirror.node) {
            witnesses.entry(mirror.node).or_default().insert(mirror.name.clone());
        }
    }
    witnesses
}

/// What the answers change. `asked` is the State of the question, and has the `volumes`, which are on one node.
pub fn after_answers(
    asked: &State,
    volumes: &[Volume],
    target: Option<&Mirror>,
    generations: &Generations,
    marks: &BTreeMap<String, u64>,
) -> Vec<CopyChange> {
    let judge = |volume: &Volume| {
        let (mark, set) = (*marks.get(&volume.docker_name)?, Group::of_one(volume).set());
        let recorded = volume.standby.mirror();
        let held = |mirror: &Mirror| {
            let generation = Revision(*generations.get(&(mirror.node, mirror.name.clone()))?);
            Some(Mirror { generation, ..mirror.clone() })
        };
        let unasked = volume.standby.present_mirror().filter(|mirror| held(mirror).is_none()).cloned();
        let copies = recorded.into_iter().chain(target).filter_map(held).chain(unasked);
        // A follower has kept writing to its copy.
        let is_newer = |copy: &Mirror| copy.generation.0 > mark || super::sync::is_followers_mirror(volume, copy);
        let newer = copies.filter(is_newer).max_by_key(|copy| copy.generation);
        // An agent without marks may have made the copies that State knows, and all copies of a volume without a mark.
        // A copy from before the content was replaced is of other data.
        let known = recorded.map_or(Revision(0), |known| known.generation).max(volume.content_id().created);
        // But the first mark may have been set in a history that the servers have lost too.
        let is_lost = |at| lineage::is_lost(asked, asked.revision(), at) || lineage::is_after_backup(asked, at);
        let is_proof =
            |copy: &Mirror| copy.generation > known.max(Revision(mark)) && (mark > 0 || is_lost(copy.generation));
        let is_witnessed = !volume.standby.is_newer && newer.as_ref().is_some_and(is_proof);
        if mark < volume.mark || is_witnessed {
            return Some(CopyChange::Reverted { set, newer });
        }
        (mark > volume.mark).then(|| CopyChange::Marked { set, marks: [(volume.docker_name.clone(), mark)].into() })
    };
    volumes.iter().filter(|volume| is_watched(asked, volume)).filter_map(judge).collect()
}

/// The doubts about volumes whose directories were `replaced`. The marks of those count for nothing until the next copy
/// has raised them, so State has none once an operator has chosen the data, and nobody is asked twice.
pub fn after_replacements(asked: &State, volumes: &[Volume], replaced: &[String]) -> Vec<CopyChange> {
    let is_news = |volume: &&Volume| volume.mark > 0 && !volume.is_reverted && is_watched(asked, volume);
    let doubted = volumes.iter().filter(|volume| replaced.contains(&volume.docker_name)).filter(is_news);
    doubted.map(|volume| CopyChange::Doubted { set: Group::of_one(volume).set() }).collect()
}

/// A standby copy that must be set aside before the group gets another, with all volumes that it holds.
pub fn newer_standby(state: &State, group: &Group) -> Option<(Group, Mirror)> {
    let mirror = group.volumes().iter().filter(|v| v.standby.is_newer).find_map(|volume| volume.standby.mirror())?;
    let here = state.volumes_in(group.project()).filter(|volume| volume.key.node == group.node());
    let members = here.filter(|volume| volume.standby.mirror() == Some(mirror));
    Some((Group::of(members.map(|volume| &**volume))?, mirror.clone()))
}
