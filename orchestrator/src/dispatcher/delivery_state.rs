//! Tracks the assignment set and endpoint table last sent to an agent, and whether the agent has applied them.
//!
//! Pure: decides what to send but does no I/O. Called by the session and by the simulator.

use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use proto::revision::{Epoch, Revision};

/// Resend after this many consecutive heartbeats with an old revision: the update was lost or could not be stored.
const BEHIND_MAX: u32 = 3;

#[derive(Debug, Default)]
pub struct DeliveryState {
    set: Option<AssignmentSet>,
    table: Option<(Epoch, Revision)>,
    /// Consecutive heartbeats that reported an old assignment set, and an old endpoint table. Counted separately, or a
    /// table that changes every second would keep resetting the count for a lost set.
    behind: (u32, u32),
}

// === impl DeliveryState ===

impl DeliveryState {
    /// Returns true, and records the set as sent, if it differs from the last one in more than its revision.
    pub fn is_news(&mut self, set: &AssignmentSet) -> bool {
        let is_same = self.set.as_ref().is_some_and(|told| {
            let later = AssignmentSet { revision: set.revision, ..told.clone() };
            later == *set
        });
        if !is_same {
            self.set = Some(set.clone());
            self.behind.0 = 0;
        }
        !is_same
    }

    pub fn set_revision(&self) -> Option<Revision> {
        self.set.as_ref().map(|set| set.revision)
    }

    pub fn sent_table(&mut self, table: &EndpointTable) {
        self.table = Some((table.epoch, table.revision));
        self.behind.1 = 0;
    }

    pub fn table(&self) -> Option<(Epoch, Revision)> {
        self.table
    }

    /// Records the revisions from an agent's heartbeat. Returns true if the set and the table must be resent.
    pub fn beat(&mut self, assignments: Revision, endpoints: Revision) -> bool {
        let lacks_set = self.set.as_ref().is_some_and(|set| assignments < set.revision);
        let lacks_table = self.table.is_some_and(|(_, revision)| endpoints < revision);
        let count = |before: u32, lacks: bool| if lacks { before + 1 } else { 0 };
        self.behind = (count(self.behind.0, lacks_set), count(self.behind.1, lacks_table));
        let again = self.behind.0.max(self.behind.1) >= BEHIND_MAX;
        if again {
            *self = DeliveryState::default();
        }
        again
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::assignment::NodeNetwork;
    use proto::id::{ClusterId, NodeId, SessionId};
    use std::collections::BTreeMap;

    fn set() -> AssignmentSet {
        AssignmentSet {
            cluster: ClusterId(7),
            epoch: Epoch(1),
            node: NodeId(1),
            session: SessionId(1),
            revision: Revision(9),
            network: NodeNetwork { subnet: [10, 210, 0, 0].into(), prefix: 24, gateway: [10, 210, 0, 1].into() },
            tasks: BTreeMap::new(),
            forwards: Vec::new(),
            verdicts: BTreeMap::new(),
            remove_volumes: Vec::new(),
            keep_removed_as: Default::default(),
            asked_data: Default::default(),
            hold_volumes: Default::default(),
        }
    }

    #[test]
    fn a_later_revision_of_the_same_set_is_no_news() {
        let (mut told, set) = (DeliveryState::default(), set());
        assert!(told.is_news(&set));
        let later = AssignmentSet { revision: Revision(set.revision.0 + 9), ..set.clone() };
        assert!(!told.is_news(&later));
        let other = AssignmentSet { remove_volumes: vec!["shop_data".into()], ..later };
        assert!(told.is_news(&other));
    }

    #[test]
    fn what_an_agent_does_not_go_by_is_sent_again() {
        let (mut told, set) = (DeliveryState::default(), set());
        let old = Revision(set.revision.0 - 1);
        told.is_news(&set);
        assert_eq!([old, old, set.revision, old, old].map(|r| told.beat(r, Revision(0))), [false; 5]);
        assert!(told.beat(old, Revision(0)), "three in a row");
        assert!(told.is_news(&set));
        assert!(!told.beat(Revision(set.revision.0 + 4), Revision(0)), "a server that lags behind has no news");
    }

    #[test]
    fn a_table_that_changes_all_the_time_does_not_hold_a_lost_set_back() {
        let (mut told, set) = (DeliveryState::default(), set());
        told.is_news(&set);
        let beat = |told: &mut DeliveryState, second: u64| {
            told.sent_table(&EndpointTable { revision: Revision(second), ..EndpointTable::default() });
            told.beat(Revision(0), Revision(second))
        };
        assert_eq!([1, 2, 3].map(|second| beat(&mut told, second)), [false, false, true]);
    }

    #[test]
    fn the_table_is_sent_again_too() {
        let mut told = DeliveryState::default();
        let table = EndpointTable { revision: Revision(5), ..EndpointTable::default() };
        told.sent_table(&table);
        assert_eq!([4, 4, 4].map(|r| told.beat(Revision(0), Revision(r))), [false, false, true]);
        assert_eq!(told.table(), None);
    }
}
