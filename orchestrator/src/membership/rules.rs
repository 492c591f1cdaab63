//! Decides which servers should be voters, given which are reachable. Pure.

use proto::id::ServerId;
use std::collections::BTreeSet;
use std::time::Duration;

/// More voters would only make commits slower.
pub const VOTERS_MAX: usize = 5;
/// A voter that is unreachable for this long is replaced by a learner.
pub const REPLACED_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub id: ServerId,
    pub votes: bool,
    /// Whether the server is in State; false means it was removed.
    pub known: bool,
    /// How long the server has been unreachable; `None` if it responds.
    pub silent: Option<Duration>,
    /// The server's log has not caught up with the leader's.
    pub is_behind: bool,
}

/// The members, seen by their leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct View {
    pub own: ServerId,
    /// All members, including the leader.
    pub members: Vec<Member>,
    /// The target voters of a joint-consensus change that an earlier leader left unfinished. Until it is finished,
    /// commits also need a majority of the old voters.
    pub unfinished: Option<BTreeSet<ServerId>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipStep {
    /// Make exactly these servers the voters.
    Voters(BTreeSet<ServerId>),
    /// Remove this learner from the Raft group.
    Drop(ServerId),
}

// === impl View ===

impl View {
    pub fn voters(&self) -> BTreeSet<ServerId> {
        self.members.iter().filter(|m| m.votes).map(|m| m.id).collect()
    }

    /// How many of the given servers are reachable.
    pub fn answering(&self, of: &BTreeSet<ServerId>) -> usize {
        self.members.iter().filter(|m| m.silent.is_none() && of.contains(&m.id)).count()
    }

    /// Whether a majority of `voters` is reachable.
    pub fn could_decide(&self, voters: &BTreeSet<ServerId>) -> bool {
        self.answering(voters) > voters.len() / 2
    }

    pub fn member(&self, id: ServerId) -> Option<&Member> {
        self.members.iter().find(|m| m.id == id)
    }
}

// === impl Member ===

impl Member {
    /// Whether the server can be promoted now: not removed, reachable and caught up.
    pub fn is_fit(&self) -> bool {
        self.known && self.silent.is_none() && !self.is_behind
    }
}

/// The next change, if one is needed and can be made.
pub fn next(view: &View) -> Option<MembershipStep> {
    if let Some(goal) = &view.unfinished {
        return Some(MembershipStep::Voters(goal.clone()));
    }
    let voters = view.voters();
    let wishes = [removed(view, &voters), replaced(view, &voters), grown(view, &voters), made_odd(view, &voters)];
    // Skip a change that would lose quorum; it may become possible after another one.
    let possible = wishes.into_iter().flatten().find(|wanted| *wanted != voters && view.could_decide(wanted));
    let gone = || view.members.iter().find(|m| !m.known && !m.votes).map(|gone| MembershipStep::Drop(gone.id));
    possible.map(MembershipStep::Voters).or_else(gone)
}

/// How long a member has been unreachable; `None` if it responded `within` the timeout. Capped at the time this server
/// has `led`, because it did not contact the member before that.
pub fn silence(unheard: Duration, led: Duration, within: Duration) -> Option<Duration> {
    (unheard > within).then(|| unheard.min(led))
}

/// The voter set without one removed server. The leader is taken out last.
fn removed(view: &View, voters: &BTreeSet<ServerId>) -> Option<BTreeSet<ServerId>> {
    let gone = view.members.iter().filter(|m| m.votes && !m.known);
    let gone = gone.max_by_key(|m| m.id != view.own)?;
    let left = without(voters, gone.id);
    (!left.is_empty()).then_some(left)
}

/// The voter set with a learner replacing a voter that is long unreachable, or removed but needed for quorum.
fn replaced(view: &View, voters: &BTreeSet<ServerId>) -> Option<BTreeSet<ServerId>> {
    let is_lost = |m: &&Member| !m.known || m.silent.is_some_and(|s| s >= REPLACED_AFTER);
    let lost = view.members.iter().filter(|m| m.votes).filter(is_lost);
    let lost = lost.max_by_key(|m| (m.silent, m.id != view.own))?;
    let spare = spares(view).next()?;
    let mut wanted = without(voters, lost.id);
    wanted.insert(spare);
    Some(wanted)
}

/// The voter set grown with healthy learners to the largest possible odd size.
fn grown(view: &View, voters: &BTreeSet<ServerId>) -> Option<BTreeSet<ServerId>> {
    let could = (voters.len() + spares(view).count()).min(VOTERS_MAX);
    let target = if could.is_multiple_of(2) { could.saturating_sub(1) } else { could };
    let more = target.checked_sub(voters.len()).filter(|more| *more > 0)?;
    Some(voters.iter().copied().chain(spares(view).take(more)).collect())
}

/// The voter set minus one, if its size is even: that tolerates just as many failures.
fn made_odd(view: &View, voters: &BTreeSet<ServerId>) -> Option<BTreeSet<ServerId>> {
    if voters.is_empty() || voters.len() % 2 == 1 {
        return None;
    }
    let others = view.members.iter().filter(|m| m.votes && m.id != view.own);
    let leaves = others.max_by_key(|m| (m.silent, m.is_behind, m.id))?;
    Some(without(voters, leaves.id))
}

fn spares(view: &View) -> impl Iterator<Item = ServerId> + '_ {
    view.members.iter().filter(|m| !m.votes && m.is_fit()).map(|m| m.id)
}

fn without(voters: &BTreeSet<ServerId>, id: ServerId) -> BTreeSet<ServerId> {
    voters.iter().copied().filter(|voter| *voter != id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter for each member, the leader first: `v` votes, `s` spare, `d` a voter that is silent for long, `q` one
    /// that has just gone quiet, `b` a spare that is behind, `r` a voter that was removed, `g` a removed one without vote.
    /// `o` a voter that was removed and is silent.
    fn view(members: &str) -> View {
        let member = |(id, kind): (u64, char)| Member {
            id: ServerId(id),
            votes: "vdqro".contains(kind),
            known: !"rgo".contains(kind),
            silent: match kind {
                'd' => Some(REPLACED_AFTER),
                'q' | 'o' => Some(Duration::from_secs(3)),
                _ => None,
            },
            is_behind: kind == 'b',
        };
        View { own: ServerId(1), members: (1..).zip(members.chars()).map(member).collect(), unfinished: None }
    }

    fn told(members: &str) -> String {
        match next(&view(members)) {
            None => "-".to_owned(),
            Some(MembershipStep::Drop(id)) => format!("drop {}", id.0),
            Some(MembershipStep::Voters(ids)) => ids.iter().map(|id| id.0.to_string()).collect::<Vec<_>>().join(" "),
        }
    }

    #[test]
    fn the_number_of_voters_is_odd() {
        for (members, wanted) in [
            ("v", "-"),
            ("vs", "-"),
            ("vss", "1 2 3"),
            ("vsb", "-"),
            ("vvv", "-"),
            ("vvvs", "-"),
            ("vvvss", "1 2 3 4 5"),
            ("vvvvv", "-"),
            ("vvvvvss", "-"),
            ("vv", "1"),
            ("vvs", "1 2 3"),
            ("vvvv", "1 2 3"),
            ("vqvv", "1 3 4"),
        ] {
            assert_eq!(told(members), wanted, "{members}");
        }
    }

    #[test]
    fn a_spare_takes_the_place_of_a_voter_that_is_lost() {
        assert_eq!(told("vvd"), "-", "there is none");
        assert_eq!(told("vvqs"), "-", "it may come back");
        assert_eq!(told("vvds"), "1 2 4");
        assert_eq!(told("vvdb"), "-", "it has not caught up");
    }

    /// Both sets together look as they should: 1 alone before, three after.
    #[test]
    fn a_change_that_its_leader_left_half_done_is_finished() {
        let goal = BTreeSet::from([ServerId(1), ServerId(2), ServerId(3)]);
        let half = View { unfinished: Some(goal.clone()), ..view("vvv") };
        assert_eq!(next(&half), Some(MembershipStep::Voters(goal)));
    }

    #[test]
    fn who_was_removed_goes_and_the_rest_can_still_decide() {
        assert_eq!(told("vvr"), "1 2");
        assert_eq!(told("vvg"), "1", "then the number is odd again");
        assert_eq!(told("vg"), "drop 2");
        assert_eq!(told("rvv"), "2 3", "the leader too");
        assert_eq!(told("vqr"), "-", "one of two would be left to decide");
        assert_eq!(told("vqqrr"), "-");
    }

    #[test]
    fn a_wish_that_cannot_be_carried_out_yet_does_not_hold_up_another() {
        assert_eq!(told("vqrs"), "1 2 4", "two of three answer, where one of two would");
        assert_eq!(told("vqrb"), "-", "once it has caught up");
        assert_eq!(told("vdrs"), "1 3 4", "who was removed can go after that");
        assert_eq!(told("rqvs"), "2 3 4", "the leader too");
        assert_eq!(told("vqqrs"), "1 2 3 4 5", "one more, and three of five answer");
        assert_eq!(told("vqrg"), "drop 4", "that takes no vote from anybody");
    }

    #[test]
    fn a_leader_does_not_count_silence_from_before_it_led() {
        let [within, minute] = [2, 60].map(Duration::from_secs);
        assert_eq!(silence(within, minute, within), None);
        assert_eq!(silence(minute, within, within), Some(within), "nobody asked it before");
        assert_eq!(silence(minute, 2 * minute, within), Some(minute));
    }

    /// Whatever the members are like, no change leaves fewer answering than decide, and changes come to an end.
    #[test]
    fn changes_keep_the_majority_and_end() {
        let kinds = ['v', 's', 'd', 'q', 'b', 'r', 'g', 'o'];
        for code in 0..kinds.len().pow(5) {
            let members: String = (0..5)
                .scan(code, |rest, _| {
                    let kind = kinds[*rest % kinds.len()];
                    *rest /= kinds.len();
                    Some(kind)
                })
                .collect();
            let mut now = view(&format!("v{members}"));
            let mut steps = 0;
            while let Some(change) = next(&now) {
                match change {
                    MembershipStep::Voters(wanted) => {
                        assert!(now.could_decide(&wanted), "{members}: {now:?}");
                        now.members.iter_mut().for_each(|m| m.votes = wanted.contains(&m.id));
                    }
                    MembershipStep::Drop(id) => now.members.retain(|m| m.id != id),
                }
                steps += 1;
                assert!(steps < 20, "{members} does not come to rest");
            }
            if now.members.iter().all(|m| m.silent.is_none()) {
                assert_eq!(now.voters().len() % 2, 1, "{members}");
            }
        }
    }
}
