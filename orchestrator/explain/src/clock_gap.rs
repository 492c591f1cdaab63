//! What `ctl doctor` says of a leader whose clock is far past the cluster's last change.

use proto_model::event::EventKind;
use proto_model::finding::{Finding, Level};
use proto_model::revision::{Time, Wall};
use proto_model::wall_clock::JUMP_MIN_MS;

use orchestrator_engine::state::State;

/// Longer than the doubt, because a clock that is believed still locks nodes and operators out.
const SHOWN_FOR_MS: u64 = 86_400_000;

/// A warning if a long pause would look the same. A clock that is set back ends it.
pub fn finding(state: &State, now: Time, wall: Wall) -> Option<Finding> {
    let gap = state.events().rfind(|event| event.kind == EventKind::ClockGap)?;
    let is_wrong = state.present_jump(now).is_some_and(|jump| jump.by_ms > 0) || state.is_clock_contradicted();
    let level = if is_wrong { Level::Error } else { Level::Warning };
    let finding = Finding::new("clock", level, &gap.message).remedy(
        "run `date -u` on the leader's host. If the time is wrong, correct it, for example with `sudo timedatectl \
         set-ntp true`; nodes and operators whose certificates count as expired then connect again without a new \
         token. If the time is right, this finding ends within a day",
    );
    (gap.at.0.saturating_sub(JUMP_MIN_MS)..gap.at.0.saturating_add(SHOWN_FOR_MS)).contains(&wall.0).then_some(finding)
}

#[cfg(test)]
mod tests {
    use super::*;
    use orchestrator_engine::{Command, STATE_VERSION, Stamped, apply};
    use proto_model::id::ClusterId;

    #[test]
    fn a_gap_is_named_for_a_day_and_is_an_error_once_the_jump_is_proven() {
        let (mut state, begin, ahead) = (State::empty(), 1_800_000_000_000, 1_900_000_000_000);
        let mut after = |wall, command| {
            apply(&mut state, &Stamped { at: Time(0), wall: Wall(wall), request: None, by: None, command });
            [wall, wall + SHOWN_FOR_MS].map(|wall| finding(&state, Time(0), Wall(wall)).map(|found| found.level))
        };
        let note = |jumped_ms| Command::NoteClocks { jumped_ms, differences: Default::default() };
        after(begin, Command::Bootstrap { cluster: ClusterId(1), ranges: Default::default() });
        assert_eq!(after(begin, Command::RaiseVersion { to: STATE_VERSION }), [None, None]);
        assert_eq!(after(ahead, note(None)), [Some(Level::Warning), None]);
        assert_eq!(after(ahead, note(Some(100_000_000_000))), [Some(Level::Error), None]);
        assert_eq!(after(begin, note(None)), [None, None]);
    }
}
