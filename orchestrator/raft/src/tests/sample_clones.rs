//! A node with its machine, and a clone that was refused.

use orchestrator_engine::model::ClaimVerdict;
use orchestrator_engine::{Command, Outcome, Stamped, State, apply};
use proto::machine::Machine;
use proto::revision::{Time, Wall};

use super::sample::{every_command, node};

pub(super) fn history() -> (Vec<(&'static str, Command)>, State) {
    let claim = |host: u8, verdict| Command::NoteClaim {
        node: node().id,
        machine: Some(Machine { boot: host.into(), board: u64::MAX, interfaces: vec![host.into()] }),
        address: Some([192, 0, 2, host].into()),
        verdict,
    };
    let commands = vec![
        ("claim-admitted-13", claim(1, ClaimVerdict::Admit)),
        ("claim-waits-13", claim(2, ClaimVerdict::Wait)),
        ("claim-refused-13", claim(2, ClaimVerdict::Refuse)),
    ];
    let first = [every_command().remove(0).1, Command::RaiseVersion { to: 13 }, Command::RegisterNode { info: node() }];
    let mut state = State::empty();
    for command in first.into_iter().chain(commands.iter().map(|(_, command)| command.clone())) {
        let stamped = Stamped { at: Time(1_000), wall: Wall(2_000), request: None, by: None, command };
        let outcome = apply(&mut state, &stamped);
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }
    (commands, state)
}
