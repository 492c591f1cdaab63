//! Decides when a directory that may be a copy of another host's may start its node. Pure.
//!
//! # Guarantees
//! A machine that has been refused starts only on a server's word.
//!
//! # Caveats
//! A machine that was never refused, and reaches no server for `SERVER_AWAITED_MS`, starts: its hardware may have changed.

use proto::machine::Machine;
use proto::machine_file::MachineFile;
use proto::revision::Time;

/// Long enough for the network to come up, and for an election.
pub const SERVER_AWAITED_MS: u64 = 30_000;

/// The outcome of asking a server to admit this machine.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    Admitted,
    Clone(String),
    /// The cluster does not let this machine in yet.
    Wait(String),
    /// A server of version 0.4.0.
    NotUnderstood,
    Unreachable(String),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Record that the directory is this machine's, and start.
    Start,
    /// Start without a server's word. The directory stays in doubt.
    StartInDoubt,
    /// Record the refusal, and ask again.
    Refused(String),
    Wait(String),
}

/// The wait of a machine that has to ask first.
#[derive(Debug, Clone, Copy)]
pub struct Admission {
    was_refused: bool,
    answered: Time,
}

impl Admission {
    /// `None` if the node may start at once. `was_refused`: a session has just been refused, whatever the disk says.
    pub fn begin(file: Option<&MachineFile>, machine: &Machine, was_refused: bool, now: Time) -> Option<Admission> {
        let must_ask = was_refused || file.is_some_and(|file| !file.admits(machine));
        let was_refused = was_refused || file.is_some_and(|file| file.refusal.is_some());
        must_ask.then_some(Admission { was_refused, answered: now })
    }

    /// If so, the node's containers are stopped, and each claim says so.
    pub fn was_refused(&self) -> bool {
        self.was_refused
    }

    pub fn next(&mut self, answer: Answer, now: Time) -> Next {
        match answer {
            Answer::Admitted => Next::Start,
            Answer::Clone(why) => {
                self.was_refused = true;
                Next::Refused(why)
            }
            Answer::Wait(why) => {
                self.answered = now;
                Next::Wait(why)
            }
            Answer::NotUnderstood if !self.was_refused => Next::StartInDoubt,
            Answer::NotUnderstood => {
                Next::Wait("this host was refused as a clone, and the server is too old to judge".to_owned())
            }
            Answer::Unreachable(_) if !self.was_refused && now.since_ms(self.answered) >= SERVER_AWAITED_MS => {
                Next::StartInDoubt
            }
            Answer::Unreachable(why) => {
                Next::Wait(format!("this host may be a clone, and no server can be asked: {why}"))
            }
        }
    }
}
