//! What one server has learned from greetings, and what follows from it: whom it greets, whom it recognizes, and where
//! its Raft messages go. Pure.

use proto::id::ServerId;
use std::collections::{BTreeMap, BTreeSet};

use super::rules::{self, Answer, Answers, Member, Place, Process, Verdict, is_address};
use crate::raft::Routing;

#[derive(Debug, Default)]
pub struct Known {
    /// From `--join`.
    pub given: Vec<String>,
    pub answers: Answers,
    /// The process that last greeted as each member.
    callers: BTreeMap<ServerId, Process>,
    /// The instance that was last recognized as each member.
    recognized: BTreeMap<ServerId, u64>,
}

/// A process that has just started sends no Raft message to any member, until that member has recognized it.
pub fn first_routing(members: &[Member]) -> Routing {
    let held = members.iter().filter(|member| is_address(&member.recorded)).map(|member| member.id);
    Routing { held: held.collect(), ..Routing::default() }
}

impl Known {
    /// The addresses to greet. Forgets what is known about all others.
    pub fn wanted(&mut self, own: &Process, members: &[Member], routing: &Routing) -> BTreeSet<String> {
        self.callers.retain(|id, _| members.iter().any(|member| member.id == *id));
        self.recognized.retain(|id, _| members.iter().any(|member| member.id == *id));
        let mut wanted = BTreeSet::from_iter(members.iter().map(|member| member.recorded.clone()));
        wanted.retain(|address| is_address(address));
        if members.iter().any(|member| rules::place(member, &self.answers) != Place::Recorded) {
            wanted.extend(self.given.iter().cloned());
            wanted.extend(self.callers.values().map(|caller| caller.address.clone()));
            wanted.extend(routing.moved.values().map(|(_, to)| to.clone()));
            for answer in self.answers.values() {
                if let Answer::Server { process, found, .. } = answer {
                    wanted.extend(found.iter().chain([&process.address]).filter(|at| is_address(at)).cloned());
                }
            }
        }
        self.answers.retain(|address, _| wanted.contains(address));
        // After a swap, this server itself has another one's recorded address.
        if wanted.remove(&own.address) {
            let answer = Answer::Server { process: own.clone(), found: Vec::new(), recognizes_us: true };
            self.answers.insert(own.address.clone(), answer);
        }
        wanted
    }

    /// Takes the answer to a greeting, and returns the routing that follows `earlier`. `is_recorded`: this server's own
    /// membership has its present address.
    pub fn learn(
        &mut self,
        (address, answer): (String, Answer),
        members: &[Member],
        is_recorded: bool,
        earlier: &Routing,
    ) -> Routing {
        let mut held = earlier.held.clone();
        match &answer {
            Answer::Server { process, recognizes_us: true, .. } => _ = held.remove(&process.id),
            Answer::Server { process, .. } => _ = held.insert(process.id),
            // It checks nobody, so a server that has moved waits until the leader has recorded that.
            Answer::Older if is_recorded => {
                held.retain(|id| !members.iter().any(|member| member.id == *id && member.recorded == address));
            }
            Answer::Older | Answer::Silent => {}
        }
        held.retain(|id| members.iter().any(|member| member.id == *id));
        self.answers.insert(address, answer);
        Routing { held, moved: rules::moved(members, &self.answers, &earlier.moved) }
    }

    /// The addresses at which other members answer.
    pub fn found(&self, members: &[Member]) -> Vec<String> {
        let is_member = |id| members.iter().any(|member| member.id == id);
        let found = self.answers.iter().filter(|(address, answer)| {
            matches!(answer, Answer::Server { process, .. } if is_member(process.id) && process.address == **address)
        });
        found.map(|(address, _)| address.clone()).collect()
    }

    /// Who is at `address`, if that need not be asked again to judge `caller`. The last answer may be from before a
    /// restart, so only a new one makes the caller a clone.
    pub fn last_at(&self, address: &str, caller: &Process) -> Option<Process> {
        let Some(Answer::Server { process, .. }) = self.answers.get(address) else { return None };
        (process == caller).then(|| process.clone())
    }

    /// An address that was silent a moment ago is not waited for again.
    pub fn is_worth_asking(&self, address: &str) -> bool {
        is_address(address) && self.answers.get(address) != Some(&Answer::Silent)
    }

    /// The arguments are those of `rules::verdict`. Also returns whether the caller is new, and so worth a greeting.
    pub fn judge(
        &mut self,
        caller: &Process,
        has_newer_record: bool,
        expected: &str,
        there: Option<&Process>,
    ) -> (Verdict, bool) {
        let earlier = self.recognized.get(&caller.id).copied();
        let verdict = rules::verdict(caller, has_newer_record, expected, there, earlier);
        if verdict == Verdict::Recognized {
            self.recognized.insert(caller.id, caller.instance);
        }
        (verdict, verdict != Verdict::Clone && self.callers.insert(caller.id, caller.clone()).as_ref() != Some(caller))
    }

    /// Whether server `id` still runs at its `recorded` address, where `there` answers now, so that its announcement of
    /// another address is a clone's.
    pub fn is_still_at(&self, id: ServerId, recorded: &str, announced: &str, there: Option<&Process>) -> bool {
        there.is_some_and(|there| there.id == id && there.address != announced)
            || rules::is_reached_by_others(recorded, &self.answers)
    }
}
