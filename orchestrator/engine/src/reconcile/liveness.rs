//! Marks nodes down when their lease expires, and up when heartbeats resume. Brakes when most fall silent at once.

use proto_model::limits::HEARTBEAT_MS;
use proto_model::revision::Time;

use super::draft::Draft;
use crate::liveness::failover::{self, BRAKE_MS, Hold, PROBATION_MS};
use crate::liveness::lease::Leases;
use crate::model::{Brake, Node};
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::{FAILOVER, State};

/// Nodes that are lost within this time of each other fell silent "at once".
const AT_ONCE_MS: u64 = 10_000;
/// The leases of nodes that were cut off together end up to a heartbeat apart, and a little jitter.
const LEASES_APART_MS: u64 = HEARTBEAT_MS + 200;

pub(super) fn pass(draft: &mut Draft<'_>, leases: &Leases, now: Time) {
    let brake = many_silent(draft.state, leases, now);
    let releases = is_false_alarm(draft.state, leases, now);
    for node in draft.state.nodes() {
        let id = node.info.id;
        let requires = vec![Requires::Node(id, node.modified)];
        match (node.is_up(), leases.is_valid(id, now)) {
            (true, false) => {
                // First, so that a plan that is cut short never has the loss without the brake.
                if let Some(reason) = &brake {
                    draft.change(Change::SetBrake { node: id, on: true }, requires.clone(), reason.clone());
                }
                draft.liveness_changed.insert(id);
                draft.placer.lose(id);
                draft.change(Change::MarkDown { node: id }, requires, Reason::LeaseExpired);
            }
            (false, true) => {
                draft.liveness_changed.insert(id);
                draft.change(Change::MarkUp { node: id }, requires, Reason::HeardAgain);
            }
            (false, false) if brake_end(node).is_some_and(|end| end <= now) => {
                draft.change(Change::SetBrake { node: id, on: false }, requires, Reason::StillSilent);
            }
            (false, false) if releases && node.brake == Brake::On => {
                draft.change(Change::SetBrake { node: id, on: false }, requires, Reason::OthersAnswer);
            }
            (true, true) | (false, false) => {}
        }
    }
}

/// The reason to brake, if most nodes have just fallen silent.
fn many_silent(state: &State, leases: &Leases, now: Time) -> Option<Reason> {
    let (silent, nodes) = majority(state, now, |node| is_silent(node, leases, now))?;
    (state.version() >= FAILOVER).then_some(Reason::ManySilent { silent, nodes })
}

/// The brake is set when the first lease ends, so it counts nodes whose leases have not. One of those may only have been
/// connected through the lost host's server. Nodes that were lost and have returned still count.
fn is_false_alarm(state: &State, leases: &Leases, now: Time) -> bool {
    let braked = state.nodes().filter(|node| node.brake == Brake::On).filter_map(|node| node.down_since());
    braked.min().filter(|set| now.since_ms(*set) <= AT_ONCE_MS).is_some_and(|set| {
        majority(state, set, |node| !node.is_up() || is_silent(node, leases, now) || node.returned >= Some(set))
            .is_none()
    })
}

/// Nodes that were cut off together count together, also if some have more time because the leader is new.
fn is_silent(node: &Node, leases: &Leases, now: Time) -> bool {
    let soon = now.after_ms(LEASES_APART_MS);
    !leases.is_valid(node.info.id, soon) || leases.is_overdue(node.info.id, soon)
}

/// How many of how many nodes it applies to, if that is more than half and at least two. Nodes that are drained, shut
/// down, or were lost long before `at`, count on neither side.
fn majority(state: &State, at: Time, applies: impl Fn(&Node) -> bool) -> Option<(u32, u32)> {
    let is_recent =
        |n: &Node| n.brake == Brake::On || n.down_since().is_none_or(|lost| at.since_ms(lost) <= AT_ONCE_MS);
    let (mut count, mut nodes) = (0, 0);
    for node in state.nodes().filter(|n| !n.draining && !n.is_shutting_down() && is_recent(n)) {
        nodes += 1;
        count += u32::from(applies(node));
    }
    (count >= 2 && count * 2 > nodes).then_some((count, nodes))
}

fn brake_end(node: &Node) -> Option<Time> {
    node.down_since().filter(|_| node.brake == Brake::On).map(|since| since.after_ms(BRAKE_MS))
}

/// The ends of leases, brakes, probations and `lost_after`. Includes the leases of nodes still marked down, since expiry
/// cancels their pending `MarkUp`.
pub(super) fn deadlines(state: &State, leases: &Leases, now: Time) -> impl Iterator<Item = Time> {
    let of_nodes = state
        .nodes()
        .flat_map(|n| [leases.expires_at(n.info.id), brake_end(n), n.returned.map(|at| at.after_ms(PROBATION_MS))]);
    let lost =
        state.nodes().filter(|n| !n.is_up() || n.engine_down_since.is_some()).flat_map(|n| state.tasks_on(n.info.id));
    let of_tasks = lost.map(move |task| match failover::hold(state, state.service(&task.service)?, task, now)? {
        Hold::Until(at) => Some(at),
        Hold::Return | Hold::Brake | Hold::Fence => None,
    });
    of_nodes.chain(of_tasks).flatten()
}
