//! What a leader tells State of the clocks: that its own has jumped, that a node's differs, or that a doubt has lasted.

use proto_model::compat::versions::CLOCK_JUMPS;
use proto_model::id::NodeId;
use proto_model::revision::{Time, Wall};
use proto_model::wall_clock::{JUMP_MIN_MS, difference_ms, jump_ms};
use std::collections::BTreeMap;

use crate::command::Command;
use crate::state::State;

/// A heartbeat that was under way during a jump or a suspend shows a difference that does not exist.
const DIFFERS_FOR_MS: u64 = 5_000;

/// What one leader has seen in its term.
#[derive(Debug, Default)]
pub struct ClockWatch {
    last: Option<(Time, Wall)>,
    /// A jump forward that State has not been told of.
    jumped_ms: Option<i64>,
    nodes: BTreeMap<NodeId, Reading>,
}

#[derive(Debug)]
struct Reading {
    ahead_ms: Option<i64>,
    /// The first and the last heartbeat of the present series that all differ, or all agree.
    first: Time,
    last: Time,
}

impl ClockWatch {
    /// A heartbeat has arrived that was sent at `theirs`.
    pub fn hear(&mut self, node: NodeId, theirs: Wall, now: Time, wall: Wall) {
        let known = self.nodes.get(&node);
        // A clock that is just at the limit must not raise an event with each heartbeat.
        let is_still_far = |_: &i64| theirs.0.abs_diff(wall.0).abs_diff(JUMP_MIN_MS) < JUMP_MIN_MS / 5;
        let ahead_ms = difference_ms(theirs, wall).or(known.and_then(|known| known.ahead_ms).filter(is_still_far));
        let first = known.filter(|known| known.ahead_ms.is_some() == ahead_ms.is_some()).map_or(now, |it| it.first);
        self.nodes.insert(node, Reading { ahead_ms, first, last: now });
    }

    /// The command that is due. `uptime` is that of the host, and includes the time that it was suspended.
    pub fn look(&mut self, state: &State, now: Time, uptime: Time, wall: Wall) -> Option<Command> {
        // The virtual machine of a laptop does not notice a suspend. A server without a port is that of `ctl dev`.
        let is_local = state.servers().next().is_some() && state.servers().all(|it| it.info.peers.is_empty());
        let seen_ms = self.last.replace((uptime, wall)).and_then(|last| jump_ms(last, (uptime, wall)));
        // State sees by itself that a clock went back.
        self.jumped_ms = seen_ms.filter(|ms| *ms > 0 && !is_local).or(self.jumped_ms);
        self.nodes.retain(|node, _| state.node(*node).is_some());
        let (jumped_ms, differences) = (self.jumped_ms, self.differences(state));
        let is_due = jumped_ms.is_some()
            || differences != state.clocks().differences
            || state.unseen_jump_ms(now, wall).is_some()
            || state.present_jump(now) != state.clocks().proven
            || state.has_doubt_lasted(now);
        (is_due && state.version() >= CLOCK_JUMPS).then_some(Command::NoteClocks { jumped_ms, differences })
    }

    /// The command of the last look is in the log.
    pub fn confirm(&mut self) {
        self.jumped_ms = None;
    }

    /// A new leader keeps what its predecessor has found, until it has heard the node itself.
    fn differences(&self, state: &State) -> BTreeMap<NodeId, i64> {
        let difference = |node: NodeId| {
            let known = state.clocks().differences.get(&node).copied();
            let lasting = self.nodes.get(&node).filter(|it| it.last.since_ms(it.first) >= DIFFERS_FOR_MS);
            let Some(reading) = lasting else { return known };
            let ahead_ms = reading.ahead_ms?;
            known.filter(|known| known.abs_diff(ahead_ms) < JUMP_MIN_MS).or(Some(ahead_ms))
        };
        let up = state.nodes().filter(|node| node.is_up()).map(|node| node.info.id);
        up.filter_map(|node| Some((node, difference(node)?))).collect()
    }
}
