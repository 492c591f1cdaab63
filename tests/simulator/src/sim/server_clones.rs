//! Servers that are cloned, restarted, given new addresses and cut off from each other.
//!
//! Whom a server greets and recognizes, and where its Raft messages go, is production's (`whereabouts`). Raft is reduced
//! to that: a server leads if it exchanges messages with a majority, and it then records new addresses. A clone may
//! replace its original only where the manual says so, and no id may ever count on two sides.

use std::collections::{BTreeMap, BTreeSet};

use orchestrator::raft::Routing;
use orchestrator::servers::whereabouts::known::{Known, first_routing};
use orchestrator::servers::whereabouts::rules::{Answer, Member, Process, Verdict};
use proto::id::ServerId;

use super::many::Simulated;
use super::rng::Rng;
use super::seen::{Kind, Seen};
use super::trace::Trace;

const TICK_MS: u64 = 1_000;
const TROUBLES_IN_A_RUN: usize = 12;
/// For a clone to be fenced, and for all servers to work together again.
const SETTLED_WITHIN_MS: u64 = 15_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    Cloned,
    /// It claims its original's address, at which nobody reaches it.
    ClonedBehindNat,
    AllMoved,
    MovedWhileOneIsDown,
    Restarted,
    CloneFenced,
    CloneTookOver,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        [Cloned, ClonedBehindNat, AllMoved, MovedWhileOneIsDown, Restarted, CloneFenced, CloneTookOver].into_iter()
    }
}

#[derive(Debug, Default)]
struct Server {
    id: u64,
    instance: u64,
    address: String,
    /// The addresses in its Raft membership, and the index of that entry.
    records: BTreeMap<u64, String>,
    index: u64,
    known: Known,
    routing: Routing,
    is_up: bool,
    is_behind_nat: bool,
    /// Servers reach each other only on the same side of a partition.
    side: bool,
}

impl Server {
    fn process(&self) -> Process {
        Process { id: ServerId(self.id), instance: self.instance, address: self.address.clone() }
    }

    fn members(&self) -> Vec<Member> {
        let others = self.records.iter().filter(|(id, _)| **id != self.id);
        others.map(|(id, recorded)| Member { id: ServerId(*id), recorded: recorded.clone(), votes: true }).collect()
    }

    fn is_recorded(&self) -> bool {
        self.records[&self.id] == self.address
    }

    fn expects(&self, id: u64) -> &str {
        self.routing.address(ServerId(id), &self.records[&id])
    }
}

/// A server's position is its id. A clone comes after the `voters`.
#[derive(Debug)]
pub struct ServerCloneWorld {
    rng: Rng,
    now: u64,
    servers: Vec<Server>,
    voters: usize,
    /// The clone is on a side that lacks its original, and has a majority without it.
    may_take_over: bool,
    made: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

impl Simulated for ServerCloneWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters with cloned servers";
    const OPTION: &'static str = "--server-clones ";
    const BIG: usize = 60;

    fn of(seed: u64, trace: Trace) -> ServerCloneWorld {
        let (now, servers, may_take_over, made, seen) = Default::default();
        let voters = if seed.is_multiple_of(3) { 5 } else { 3 };
        ServerCloneWorld { rng: Rng::new(seed), now, servers, voters, may_take_over, made, seen, trace }
    }

    fn live(&mut self) -> Result<u64, String> {
        let records = BTreeMap::from_iter((0..self.voters as u64).map(|id| (id, self.new_address())));
        for (id, address) in records.clone() {
            self.servers.push(Server { id, address, records: records.clone(), ..Default::default() });
            self.start(id as usize);
        }
        self.settle()?;
        for _ in 0..TROUBLES_IN_A_RUN {
            self.trouble()?;
            self.settle()?;
        }
        Ok(SETTLED_WITHIN_MS)
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.servers.iter().map(|server| server.index).max().unwrap_or(0), self.seen, self.trace)
    }
}

// === Troubles ===

impl ServerCloneWorld {
    fn new_address(&mut self) -> String {
        self.made += 1;
        format!("192.0.2.1:{}", self.made)
    }

    fn any_voter(&mut self) -> usize {
        self.rng.range(0, self.voters as u64 - 1) as usize
    }

    fn note(&mut self, trouble: Trouble, at: usize) {
        self.trace.say(self.now, format_args!("{trouble:?}: server {at}"));
        self.seen.count(trouble);
    }

    fn start(&mut self, at: usize) {
        self.made += 1;
        let server = &mut self.servers[at];
        (server.instance, server.is_up, server.known) = (self.made, true, Known::default());
        server.routing = first_routing(&server.members());
    }

    /// `through` is the server that is given to `join`.
    fn start_moved(&mut self, at: usize, through: usize) {
        self.servers[at].address = self.new_address();
        self.start(at);
        self.servers[at].known.given = vec![self.servers[through].address.clone()];
    }

    fn trouble(&mut self) -> Result<(), String> {
        let at = self.any_voter();
        let next = (at + 1) % self.voters;
        match self.rng.range(0, 5) {
            0 => {
                self.note(Trouble::AllMoved, at);
                self.servers.iter_mut().for_each(|server| server.is_up = false);
                for step in 0..self.voters {
                    self.start_moved((at + step) % self.voters, at);
                    self.pass(3)?;
                }
            }
            1 => {
                self.note(Trouble::MovedWhileOneIsDown, at);
                self.servers[next].is_up = false;
                self.start_moved(at, at);
                self.pass(10)?;
                self.start(next);
            }
            kind => self.clone_server(at, kind > 3)?,
        }
        Ok(())
    }

    fn clone_server(&mut self, at: usize, is_behind_nat: bool) -> Result<(), String> {
        self.note(if is_behind_nat { Trouble::ClonedBehindNat } else { Trouble::Cloned }, at);
        let address = if is_behind_nat { self.servers[at].address.clone() } else { self.new_address() };
        let (id, records, index) = (at as u64, self.servers[at].records.clone(), self.servers[at].index);
        self.servers.push(Server { id, address, records, index, is_behind_nat, ..Default::default() });
        if self.rng.chance(800) {
            self.servers.iter_mut().for_each(|server| server.side = self.rng.chance(500));
        }
        let side = self.servers[self.voters].side;
        let beside = self.servers[..self.voters].iter().filter(|server| server.side == side).count();
        self.may_take_over = !is_behind_nat && self.servers[at].side != side && beside > self.voters / 2;
        // Its own check at the start would catch most clones, so it is left out.
        self.start(self.voters);
        self.pass(2)?;
        let restarted = self.any_voter();
        if self.rng.chance(500) {
            self.note(Trouble::Restarted, restarted);
            self.start(restarted);
        }
        self.pass(10)
    }

    /// Ends the partition, after which one process must be left of each server, and all must work together.
    fn settle(&mut self) -> Result<(), String> {
        self.servers.iter_mut().for_each(|server| server.side = false);
        self.pass(SETTLED_WITHIN_MS / TICK_MS)?;
        if let Some(clone) = self.servers.split_off(self.voters).pop() {
            let at = clone.id as usize;
            if clone.is_up && self.servers[at].is_up {
                return Err(format!("unnamed: server {at} still runs twice"));
            }
            self.note(if clone.is_up { Trouble::CloneTookOver } else { Trouble::CloneFenced }, at);
            if clone.is_up {
                self.servers[at] = clone;
            }
        }
        self.may_take_over = false;
        let is_whole = |at: &usize| self.servers[*at].is_recorded() && self.followers(*at).len() == self.voters - 1;
        (0..self.voters).find(|at| !is_whole(at)).map_or(Ok(()), |at| Err(format!("locked_out: server {at}")))
    }
}

// === What the servers do ===

impl ServerCloneWorld {
    fn pass(&mut self, ticks: u64) -> Result<(), String> {
        for _ in 0..ticks {
            self.now += TICK_MS;
            let (first, count) = (self.rng.range(0, 59) as usize, self.servers.len());
            (0..count).try_for_each(|step| self.greet_all((first + step) % count))?;
            let clone = self.voters;
            let talks = |other| self.sends(clone, other) || self.sends(other, clone);
            if count > clone && !self.may_take_over && (0..clone).any(talks) {
                return Err("votes_twice: a clone takes part in Raft".to_owned());
            }
            self.lead()?;
        }
        Ok(())
    }

    /// Who answers when server `from` calls an address.
    fn reached(&self, from: usize, address: &str) -> Option<usize> {
        let side = self.servers[from].side;
        self.servers.iter().position(|to| to.is_up && !to.is_behind_nat && to.side == side && to.address == address)
    }

    fn process_at(&self, from: usize, address: &str) -> Option<Process> {
        let there = self.reached(from, address).filter(|_| self.servers[from].known.is_worth_asking(address));
        there.map(|there| self.servers[there].process())
    }

    fn greet_all(&mut self, at: usize) -> Result<(), String> {
        let server = &mut self.servers[at];
        if !server.is_up {
            return Ok(());
        }
        let (own, members, is_recorded) = (server.process(), server.members(), server.is_recorded());
        for address in server.known.wanted(&own, &members, &server.routing) {
            let to = self.reached(at, &address).filter(|to| self.servers[*to].id != own.id.0);
            let answer = match to.map(|to| (to, self.judge(to, at))) {
                None => Answer::Silent,
                Some((_, Verdict::Clone)) if at < self.voters && !self.may_take_over => {
                    return Err(format!("original_disturbed: server {at} is fenced"));
                }
                Some((_, Verdict::Clone)) => {
                    self.servers[at].is_up = false;
                    return Ok(());
                }
                Some((to, verdict)) => {
                    let (to, recognizes_us) = (&self.servers[to], verdict == Verdict::Recognized);
                    Answer::Server { process: to.process(), found: to.known.found(&to.members()), recognizes_us }
                }
            };
            let server = &mut self.servers[at];
            server.routing = server.known.learn((address, answer), &members, is_recorded, &server.routing);
        }
        Ok(())
    }

    fn judge(&mut self, at: usize, from: usize) -> Verdict {
        let (server, caller) = (&self.servers[at], &self.servers[from]);
        let (expected, is_newer) =
            (server.expects(caller.id).to_owned(), caller.is_recorded() && caller.index > server.index);
        let caller = caller.process();
        let there = server.known.last_at(&expected, &caller).or_else(|| self.process_at(at, &expected));
        self.servers[at].known.judge(&caller, is_newer, &expected, there.as_ref()).0
    }

    /// Whether a Raft message gets from one server to the other. Its response always gets back.
    fn sends(&self, from: usize, to: usize) -> bool {
        let (sender, id) = (&self.servers[from], self.servers[to].id);
        let is_held = !sender.is_up || id == sender.id || sender.routing.held.contains(&ServerId(id));
        !is_held && self.reached(from, sender.expects(id)) == Some(to)
    }

    /// Those that would vote for it.
    fn followers(&self, at: usize) -> Vec<usize> {
        let follows = |to: &usize| self.sends(at, *to) && self.servers[*to].index <= self.servers[at].index;
        (0..self.servers.len()).filter(follows).collect()
    }

    fn lead(&mut self) -> Result<(), String> {
        let electable =
            Vec::from_iter((0..self.servers.len()).filter(|at| self.followers(*at).len() >= self.voters / 2));
        if BTreeSet::from_iter(electable.iter().map(|at| self.servers[*at].side)).len() > 1 {
            return Err(format!("two_majorities: {electable:?} can lead"));
        }
        let Some(at) = electable.into_iter().max_by_key(|at| self.servers[*at].index) else { return Ok(()) };
        for other in 0..self.servers.len() {
            let (leader, Server { id, address, is_up, side, .. }) = (&self.servers[at], &self.servers[other]);
            let (id, address, recorded) = (*id, address.clone(), &leader.records[id]);
            let there = self.process_at(at, recorded);
            let is_there = leader.known.is_still_at(ServerId(id), recorded, &address, there.as_ref());
            if *is_up && *side == leader.side && *recorded != address && !is_there {
                self.trace.say(self.now, format_args!("server {at} records {address} for server {id}"));
                self.servers[at].records.insert(id, address);
                self.servers[at].index += 1;
            }
        }
        for to in self.followers(at) {
            (self.servers[to].records, self.servers[to].index) =
                (self.servers[at].records.clone(), self.servers[at].index);
        }
        Ok(())
    }
}
