//! Marks nodes down when their lease expires, and up when heartbeats resume.

use proto::revision::Time;

use super::draft::Draft;
use crate::lease::Leases;
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

pub(super) fn pass(draft: &mut Draft<'_>, leases: &Leases, now: Time) {
    for node in draft.state.nodes() {
        let id = node.info.id;
        let requires = vec![Requires::Node(id, node.modified)];
        match (node.is_up(), leases.is_kept(id, now)) {
            (true, false) => {
                draft.marked.insert(id);
                draft.placer.lose(id);
                draft.change(Change::MarkDown { node: id }, requires, Reason::LeaseExpired);
            }
            (false, true) => {
                draft.marked.insert(id);
                draft.change(Change::MarkUp { node: id }, requires, Reason::HeardAgain);
            }
            (true, true) | (false, false) => {}
        }
    }
}

/// The earliest lease expiry. Includes nodes still marked down, since expiry cancels their pending `MarkUp`.
pub(super) fn next_deadline(state: &State, leases: &Leases, now: Time) -> Option<Time> {
    state.nodes().filter_map(|n| leases.ends(n.info.id)).filter(|end| *end > now).min()
}
