//! Decides which process counts as a server, from who answers at which address. Pure.
//!
//! # Guarantees
//! A process that answers at a server's recorded address is that server, and any other with its id is a clone. A new
//! address counts in two ways only: a leader records it, which needs a majority without the server that moved, or every
//! voter has been found. So a clone never completes a majority on one side of a partition.
//!
//! # Caveats
//! A clone is taken for its server at a new address if none of the voters that it reaches can reach the original. A copy
//! of a running process, as from a snapshot with memory, has its original's instance and is not told apart.

use proto::id::ServerId;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// A Raft member other than this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: ServerId,
    pub recorded: String,
    pub votes: bool,
}

/// A server's process, as it describes itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    pub id: ServerId,
    pub instance: u64,
    pub address: String,
}

/// The outcome of the latest greeting to an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Silent,
    /// A server of a release that does not know the greeting.
    Older,
    Server {
        process: Process,
        /// The addresses at which it reaches other servers.
        found: Vec<String>,
        recognizes_us: bool,
    },
}

pub type Answers = BTreeMap<String, Answer>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    Recorded,
    Moved(String),
    Missing,
}

/// What a server says to a process that greets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Recognized,
    /// It has not answered at the expected address. It may be the server at a new one, which does not count yet.
    Unexpected,
    Clone,
}

/// A cluster's first server has a socket's path or nothing in its record, until it announces itself.
pub fn is_address(recorded: &str) -> bool {
    recorded.parse::<SocketAddr>().is_ok()
}

/// Whether another server reaches a server at an address that is silent for this one.
pub fn is_reached_by_others(address: &str, answers: &Answers) -> bool {
    let reaches =
        |answer: &Answer| matches!(answer, Answer::Server { found, .. } if found.iter().any(|at| at == address));
    answers.get(address) == Some(&Answer::Silent) && answers.values().any(reaches)
}

pub fn place(member: &Member, answers: &Answers) -> Place {
    match answers.get(&member.recorded) {
        Some(Answer::Older) => return Place::Recorded,
        Some(Answer::Server { process, .. }) if process.id == member.id => return Place::Recorded,
        None => return Place::Missing,
        Some(_) if is_reached_by_others(&member.recorded, answers) => return Place::Missing,
        Some(_) => {}
    }
    let is_there = |(address, answer): &(&String, &Answer)| matches!(answer, Answer::Server { process, .. } if process.id == member.id && process.address == **address);
    match Vec::from_iter(answers.iter().filter(is_there))[..] {
        [(address, _)] => Place::Moved(address.clone()),
        _ => Place::Missing,
    }
}

/// The recorded and the new address of each member that counts as moved. `earlier` is the previous result.
pub fn moved(
    members: &[Member],
    answers: &Answers,
    earlier: &BTreeMap<ServerId, (String, String)>,
) -> BTreeMap<ServerId, (String, String)> {
    let are_all_found = members.iter().all(|member| !member.votes || place(member, answers) != Place::Missing);
    let of_member = |member: &Member| match place(member, answers) {
        Place::Recorded => None,
        Place::Moved(address) if are_all_found => Some((member.id, (member.recorded.clone(), address))),
        _ => earlier.get(&member.id).filter(|(from, _)| *from == member.recorded).map(|kept| (member.id, kept.clone())),
    };
    members.iter().filter_map(of_member).collect()
}

/// Judges a `caller` that this server expects at `expected`, where `there` answers now. `has_newer_record` means that
/// the caller's membership is newer than this server's, and has the caller's address. `recognized` is the instance that
/// this server last took for that member.
pub fn verdict(
    caller: &Process,
    has_newer_record: bool,
    expected: &str,
    there: Option<&Process>,
    recognized: Option<u64>,
) -> Verdict {
    let is_elsewhere = is_address(expected) && caller.address != expected;
    match there.filter(|there| there.id == caller.id) {
        _ if is_elsewhere && has_newer_record => Verdict::Recognized,
        Some(there) if there.instance != caller.instance => Verdict::Clone,
        None if is_elsewhere => Verdict::Unexpected,
        // A clone behind NAT claims its original's address, and could lead without ever answering there.
        None if is_address(expected) && recognized != Some(caller.instance) => Verdict::Unexpected,
        _ => Verdict::Recognized,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn old(id: u64) -> String {
        format!("10.0.0.{id}:7421")
    }

    fn new(id: u64) -> String {
        format!("10.0.1.{id}:7421")
    }

    fn process(id: u64, instance: u64, address: String) -> Process {
        Process { id: ServerId(id), instance, address }
    }

    fn answer(id: u64, address: String, found: &[String]) -> (String, Answer) {
        let process = process(id, 1, address.clone());
        (address, Answer::Server { process, found: found.to_vec(), recognizes_us: true })
    }

    fn others(count: u64, own: u64) -> Vec<Member> {
        let member = |id| Member { id: ServerId(id), recorded: old(id), votes: true };
        (0..count).filter(|id| *id != own).map(member).collect()
    }

    /// The members that server 0 of three takes for moved. Recorded addresses are silent unless they are listed.
    fn moved_ids(listed: &[(String, Answer)]) -> Vec<u64> {
        let answers = (1..3).map(|id| (old(id), Answer::Silent)).chain(listed.iter().cloned()).collect();
        moved(&others(3, 0), &answers, &BTreeMap::new()).keys().map(|id| id.0).collect()
    }

    #[test]
    fn new_addresses_count_once_every_voter_is_found() {
        let (first, second) = (answer(1, new(1), &[]), answer(2, new(2), &[]));
        assert!(moved_ids(std::slice::from_ref(&first)).is_empty());
        assert_eq!(moved_ids(&[first.clone(), second.clone()]), [1, 2]);
        assert_eq!(moved_ids(&[first.clone(), (old(2), Answer::Older)]), [1]);
        assert_eq!(moved_ids(&[answer(1, old(2), &[]), answer(2, old(1), &[])]), [1, 2], "they have swapped");
        assert_eq!(moved_ids(&[first.clone(), second.clone(), answer(1, old(1), &[])]), [2], "the original answers");
        assert!(moved_ids(&[first.clone(), answer(2, old(2), &[old(1)])]).is_empty(), "another reaches the original");
        assert!(moved_ids(&[first.clone(), second.clone(), answer(1, new(9), &[])]).is_empty(), "two claim one id");
        assert!(moved(&others(3, 0), &[first, second].into(), &BTreeMap::new()).is_empty(), "no old one was asked");
    }

    #[test]
    fn a_move_outlasts_a_silence_but_not_a_new_record() {
        let earlier = BTreeMap::from([(ServerId(1), (old(1), new(1)))]);
        let (mut members, silent) = (others(3, 0), Answers::from([(old(1), Answer::Silent)]));
        assert_eq!(moved(&members, &silent, &earlier), earlier);
        members[0].recorded = new(1);
        assert!(moved(&members, &silent, &earlier).is_empty());
    }

    #[test]
    fn the_process_at_the_expected_address_is_the_server() {
        let (original, clone, behind_nat) = (process(1, 1, old(1)), process(1, 2, new(1)), process(1, 2, old(1)));
        let judged =
            |caller: &Process, is_newer, there: Option<&Process>| verdict(caller, is_newer, &old(1), there, Some(1));
        assert_eq!(judged(&original, false, Some(&original)), Verdict::Recognized);
        assert_eq!(judged(&original, false, None), Verdict::Recognized, "a firewall may pass one direction only");
        assert_eq!(judged(&behind_nat, false, None), Verdict::Unexpected, "it only claims the address");
        assert_eq!(judged(&behind_nat, true, None), Verdict::Unexpected);
        assert_eq!(verdict(&original, false, &old(1), None, None), Verdict::Unexpected, "it has never answered there");
        assert_eq!(judged(&clone, false, Some(&original)), Verdict::Clone);
        assert_eq!(judged(&behind_nat, true, Some(&original)), Verdict::Clone);
        assert_eq!(judged(&clone, false, None), Verdict::Unexpected);
        assert_eq!(judged(&clone, false, Some(&process(2, 3, old(1)))), Verdict::Unexpected);
        assert_eq!(judged(&clone, false, Some(&clone)), Verdict::Recognized, "it listens on both addresses");
        assert_eq!(judged(&clone, true, Some(&original)), Verdict::Recognized, "this server has missed the move");
        assert_eq!(verdict(&clone, false, "/run/wherry/api.sock", None, None), Verdict::Recognized);
    }

    /// Every way to split the servers and the clones of a minority of them into two sides.
    #[test]
    fn no_partition_gives_a_majority_to_both_sides() {
        for (count, clones) in [(3, 1), (5, 1), (5, 2)] {
            let all = Vec::from_iter((0..count).map(|id| (id, old(id))).chain((0..clones).map(|id| (id, new(id)))));
            for split in 0..1_u32 << all.len() {
                let has_majority = |side: u32| {
                    let here = Vec::from_iter((0..).zip(&all).filter(|(n, _)| split >> n & 1 == side).map(|(_, p)| p));
                    let silent = all.iter().map(|(_, address)| (address.clone(), Answer::Silent));
                    let answers = silent.chain(here.iter().map(|(id, at)| answer(*id, at.clone(), &[]))).collect();
                    here.iter().any(|(own, _)| {
                        let members = others(count, *own);
                        let moved = moved(&members, &answers, &BTreeMap::new());
                        let counts = |m: &&Member| moved.contains_key(&m.id) || place(m, &answers) == Place::Recorded;
                        // A clone is heard only by servers that count it as moved.
                        let is_heard = here.contains(&&(*own, old(*own))) || members.iter().all(|m| counts(&m));
                        is_heard && 1 + members.iter().filter(counts).count() as u64 > count / 2
                    })
                };
                assert!(!(has_majority(0) && has_majority(1)), "{count} servers, {clones} clones, split {split:b}");
            }
        }
    }
}
