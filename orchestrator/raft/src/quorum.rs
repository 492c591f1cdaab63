//! Says whether a leader is in contact with its quorum. `leadership` and `pause` act on that.

use openraft::{BasicNode, RaftMetrics, ServerState};

/// A leader without a quorum's response for this long is cut off: another may have been elected.
const CUT_OFF_MS: u64 = 1_000;

/// A server's contact with its quorum, according to openraft's metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QuorumContact {
    /// It is not the leader, or it is the only voter.
    NotNeeded,
    /// No quorum has responded in this term yet. The leader may go on to write its first entry, but this time counts
    /// towards a pause: the response may never come.
    Awaited,
    Recent,
    /// The leader is cut off.
    Lost,
}

// === impl QuorumContact ===

impl QuorumContact {
    pub(super) fn of(metrics: &RaftMetrics<u64, BasicNode>) -> QuorumContact {
        let has_other_voters = metrics.membership_config.membership().voter_ids().nth(1).is_some();
        if metrics.state != ServerState::Leader || !has_other_voters {
            return QuorumContact::NotNeeded;
        }
        match metrics.millis_since_quorum_ack {
            None => QuorumContact::Awaited,
            Some(..=CUT_OFF_MS) => QuorumContact::Recent,
            Some(_) => QuorumContact::Lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::{Membership, StoredMembership};

    use super::*;

    fn contact(state: ServerState, voters: u64, millis_since_quorum_ack: Option<u64>) -> QuorumContact {
        let membership = Membership::new(vec![(1..=voters).collect()], ());
        let membership_config = Arc::new(StoredMembership::new(None, membership));
        QuorumContact::of(&RaftMetrics {
            state,
            membership_config,
            millis_since_quorum_ack,
            ..RaftMetrics::new_initial(1)
        })
    }

    #[test]
    fn only_a_leader_of_several_voters_can_lose_its_quorum() {
        assert_eq!(contact(ServerState::Leader, 3, None), QuorumContact::Awaited);
        assert_eq!(contact(ServerState::Leader, 3, Some(CUT_OFF_MS)), QuorumContact::Recent);
        assert_eq!(contact(ServerState::Leader, 3, Some(CUT_OFF_MS + 1)), QuorumContact::Lost);
        assert_eq!(contact(ServerState::Leader, 1, Some(CUT_OFF_MS + 1)), QuorumContact::NotNeeded);
        assert_eq!(contact(ServerState::Follower, 3, None), QuorumContact::NotNeeded);
    }
}
