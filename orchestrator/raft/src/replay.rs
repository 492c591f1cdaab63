//! Applies the log of a stopped server, and leaves out the commands that it crashes on if an admin has named their entry.
//!
//! A command that is left out is replaced by an audit record. That takes one revision, as the command would have, so
//! later plans find the revisions that they rely on. Called by `restore`, through `offline`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use openraft::EntryPayload;
use orchestrator_engine::model::{Asker, AuditNote};
use orchestrator_engine::{Command, Outcome, Stamped, State};
use proto::id::RequestId;

use super::codec::{self, CodecError};
use super::crashes::{Blamed, LoggedCommand, Place};
use super::error::RaftError;
use super::state_machine::StateMachine;
use super::type_config::{Batch, Entry, Outline};

/// A log that is ready to be applied.
#[derive(Debug)]
pub struct Replay {
    pub(super) dir: PathBuf,
    pub(super) machine: StateMachine,
    pub(super) entries: Vec<Entry>,
    pub blamed: Blamed,
}

/// What became of a log.
#[derive(Debug)]
pub struct Replayed {
    pub state: State,
    pub left_out: Vec<LoggedCommand>,
    /// State before the first command that was left out.
    pub before_gap: Option<State>,
    /// The later commands that were refused, wholly or in part, each with the reason.
    pub refused: Vec<(LoggedCommand, String)>,
}

impl Replayed {
    pub fn whole(state: State) -> Replayed {
        Replayed { state, left_out: Vec::new(), before_gap: None, refused: Vec::new() }
    }
}

struct Progress {
    machine: StateMachine,
    so_far: Replayed,
    /// The callers and ids of the requests that were left out.
    requests: BTreeSet<(String, RequestId)>,
}

impl Replay {
    /// Applies every entry, except for the blamed commands in the entries of `skip`. Blocks.
    pub fn run(self, skip: &[u64]) -> Result<Replayed, RaftError> {
        let so_far = Replayed::whole(State::empty());
        let mut progress = Progress { machine: self.machine, so_far, requests: BTreeSet::new() };
        let applied = self.entries.iter().try_for_each(|entry| match &entry.payload {
            EntryPayload::Normal(batch) => progress.apply(entry.log_id.index, batch, skip),
            EntryPayload::Blank | EntryPayload::Membership(_) => Ok(()),
        });
        progress.machine.crashes.rest();
        applied.map_err(|e| RaftError::undecodable(&self.dir, "a command".to_owned(), e))?;
        Ok(Replayed { state: progress.machine.state().clone(), ..progress.so_far })
    }
}

impl Progress {
    fn apply(&mut self, entry: u64, batch: &Batch, skip: &[u64]) -> Result<(), CodecError> {
        for (command, encoded) in (1..).zip(&batch.commands) {
            let place = Place { entry, command };
            let is_left_out = skip.contains(&entry) && self.machine.crashes.blames(place);
            if !is_left_out && self.so_far.before_gap.is_none() {
                self.machine.apply_command(place, batch, encoded)?;
                continue;
            }
            let outline: Outline = codec::decode_body(&encoded.0)?;
            let logged = LoggedCommand::new(place, batch.commands.len(), &outline);
            let request = outline.request.map(|id| (outline.by.map(|by| by.who).unwrap_or_default(), id));
            if request.as_ref().is_some_and(|request| self.requests.contains(request)) {
                // A retry gets the outcome of the first attempt, and takes no revision.
                self.so_far.refused.push((logged, "it is a retry of a change that was left out".to_owned()));
            } else if is_left_out {
                self.so_far.before_gap.get_or_insert_with(|| self.machine.state().clone());
                self.machine.apply_stamped(&in_place_of(&logged, batch));
                self.so_far.left_out.push(logged);
                self.requests.extend(request);
            } else {
                let outcome = self.machine.apply_command(place, batch, encoded)?.outcome;
                self.so_far.refused.extend(refusal(&outcome).map(|why| (logged, why)));
            }
        }
        Ok(())
    }
}

fn in_place_of(command: &LoggedCommand, batch: &Batch) -> Stamped {
    let note = AuditNote {
        call: "SkipEntry".to_owned(),
        project: String::new(),
        object: format!("entry/{}", command.place.entry),
        detail: format!("{} was left out by a recovery", command.kind),
        refused: true,
    };
    let by = Some(Asker { who: "local".to_owned(), from: String::new(), project: None });
    Stamped { at: batch.at, wall: batch.wall, request: None, by, command: Command::NoteAccess { note } }
}

fn refusal(outcome: &Outcome) -> Option<String> {
    match outcome {
        Outcome::Rejected(why) => Some(why.to_string()),
        Outcome::Plan { accepted, rejected, .. } => rejected.first().map(|(_, why)| {
            let all = rejected.len() as u64 + u64::from(*accepted);
            format!("{} of its {all} steps, the first because {why}", rejected.len())
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proto::revision::{Time, Wall};

    use super::*;
    use crate::crashes::CrashCounter;
    use crate::fault::Fault;
    use crate::record::Position;
    use crate::snapshot::Snapshots;
    use crate::type_config::{Encoded, Proposed};

    /// An entry of commands that each raise State to a version, with the sequence number of their request.
    fn entry(index: u64, commands: &[(u64, u32)]) -> Entry {
        let encoded = |&(sequence, to): &(u64, u32)| {
            let request = Some(RequestId { client: RequestId::client(1_800_000_000_000, 1), sequence });
            let proposed = Proposed { request, by: None, command: Command::RaiseVersion { to } };
            Encoded(codec::encode_body(&proposed).unwrap().into())
        };
        let batch = Batch { version: 0, at: Time(0), wall: Wall(0), commands: commands.iter().map(encoded).collect() };
        Entry { log_id: Position { term: 1, server: 1, index }.into(), payload: EntryPayload::Normal(batch) }
    }

    /// The second command of the first entry has crashed twice. The second entry retries it, and has a refused command.
    fn replayed(skip: &[u64]) -> Replayed {
        let dir = tempfile::tempdir().unwrap();
        (0..2).for_each(|_| CrashCounter::of(dir.path(), 0..3).enter(Place { entry: 1, command: 2 }));
        let (snapshots, _) = Snapshots::open(&dir.path().join("snapshots"), None).unwrap();
        let machine = StateMachine::new(snapshots, None, Fault::none()).counting(CrashCounter::of(dir.path(), 0..3));
        let entries = vec![entry(1, &[(1, 9), (2, 11), (3, 10)]), entry(2, &[(2, 11), (4, u32::MAX)])];
        Replay { dir: dir.path().to_owned(), machine, entries, blamed: Blamed::default() }.run(skip).unwrap()
    }

    #[test]
    fn only_the_crashing_command_and_its_retry_are_left_out_and_no_revision_shifts() {
        let (whole, without) = (replayed(&[]), replayed(&[1]));
        assert_eq!((whole.state.version(), without.state.version()), (11, 10));
        assert_eq!(whole.state.revision(), without.state.revision());
        let left_out = Vec::from_iter(without.left_out.iter().map(ToString::to_string));
        assert_eq!(left_out, ["entry 1 (command 2 of 3: raise_version)"]);
        let refused = Vec::from_iter(without.refused.iter().map(|(command, _)| command.place));
        assert_eq!(refused, [1, 2].map(|command| Place { entry: 2, command }));
    }

    #[test]
    fn a_command_that_has_not_crashed_is_never_left_out() {
        assert_eq!(replayed(&[2]).left_out, []);
    }
}
