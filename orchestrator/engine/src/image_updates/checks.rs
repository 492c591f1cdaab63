//! Which questions registries are asked, and when.

use proto_model::id::{NodeId, ProjectName};
use proto_model::revision::Wall;
use std::collections::{BTreeMap, BTreeSet};

use super::used::used_by;
use crate::model::images::Lookup;
use crate::state::State;

/// Docker Hub counts each lookup as a pull.
pub const CHECK_EVERY_MS: u64 = 86_400_000;
/// The delay after a failure, which doubles, and after a check that did not know of a service's digest.
const AGAIN_AFTER_MS: u64 = 900_000;

pub type Questions = BTreeMap<Lookup, Question>;

/// What all the projects that share a lookup need of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Question {
    /// The credentials of any of them will do.
    pub projects: BTreeSet<ProjectName>,
    pub pins: BTreeSet<String>,
    /// They run the image, so they can probably reach its registry.
    pub nodes: BTreeSet<NodeId>,
    /// `None` if it is only asked on request.
    pub due: Option<Wall>,
}

pub fn questions(state: &State, wall: Wall) -> Questions {
    let mut all = Questions::new();
    for used in state.projects().flat_map(|project| used_by(state, project)) {
        let Some(lookup) = used.lookup.clone() else { continue };
        let question = all.entry(lookup).or_default();
        question.projects.insert(used.project.name.clone());
        question.pins.extend(used.pins.iter().cloned());
        question.nodes.extend(used.nodes(state));
        if !used.is_checked_daily(state) {
            continue;
        }
        // A check from the future shows that the clock was set back.
        let last = used.check(state).filter(|check| check.checked_at.0 <= wall.0.saturating_add(AGAIN_AFTER_MS));
        let due = last.map_or(wall, |check| {
            let knows_pins = used.pins.iter().all(|pin| *pin == check.digest || check.behind.contains_key(pin));
            let pause_ms = match check.failures_in_a_row {
                0 if knows_pins => CHECK_EVERY_MS,
                failures => pause_after_failures_ms(failures),
            };
            Wall(check.checked_at.0.saturating_add(pause_ms))
        });
        question.due = Some(question.due.map_or(due, |other| other.min(due)));
    }
    all
}

pub fn pause_after_failures_ms(in_a_row: u32) -> u64 {
    (AGAIN_AFTER_MS << in_a_row.saturating_sub(1).min(16)).min(CHECK_EVERY_MS)
}
