//! Decides which entry nodes this node lists, from what it knows of itself and hears from its peers. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use proto::id::NodeId;

use crate::network::beacon::{Beacon, TableVersion};

/// How long a node must serve again before it is listed, so that one that keeps failing gets no visitors.
pub(super) const RETURN_AFTER: Duration = Duration::from_secs(10);
/// How long a node may lack a table that a peer has. A restart of its agent takes less.
pub(super) const OUTDATED_AFTER: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
pub(super) struct Candidate {
    pub node: NodeId,
    pub address: Ipv4Addr,
    /// `None` if nothing has been heard, as in a new process.
    pub beacon: Option<Beacon>,
    /// What the servers said last.
    pub is_up: bool,
    pub is_draining: bool,
}

/// The best comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Serves,
    Returning,
    Outdated,
    /// A drained node still serves whoever comes, so it is as good a guess as a silent one.
    Withdrawn,
}

#[derive(Debug, Default)]
pub(super) struct Listing {
    /// When each node was last unable to serve.
    failed_at: BTreeMap<NodeId, Instant>,
    /// The table that each node lacks, and since when.
    lacking: BTreeMap<NodeId, (TableVersion, Instant)>,
}

impl Listing {
    /// The addresses of the best nodes that there are. It is empty only if `candidates` is: this node's own view may be
    /// what has failed.
    pub(super) fn addresses(&mut self, candidates: &[Candidate], now: Instant) -> Vec<Ipv4Addr> {
        self.observe(candidates, now);
        let best = candidates.iter().map(|one| self.rank(one, now)).min();
        let listed = candidates.iter().filter(|one| Some(self.rank(one, now)) == best).map(|one| one.address);
        BTreeSet::from_iter(listed).into_iter().collect()
    }

    fn observe(&mut self, candidates: &[Candidate], now: Instant) {
        let heard = || candidates.iter().filter_map(|one| Some((one.node, one.beacon?)));
        self.failed_at.retain(|_, at| now.duration_since(*at) < RETURN_AFTER);
        self.failed_at.extend(heard().filter(|(_, beacon)| beacon.is_withdrawn).map(|(node, _)| (node, now)));
        let newest = heard().map(|(_, beacon)| beacon.table).max().unwrap_or_default();
        // In a busy cluster a node may always be a little behind, so what counts is the table that it lacked first.
        let lacking = heard().filter(|(_, beacon)| beacon.table < newest).map(|(node, beacon)| {
            let earlier = self.lacking.get(&node).filter(|(table, _)| beacon.table < *table);
            (node, earlier.copied().unwrap_or((newest, now)))
        });
        self.lacking = lacking.collect();
    }

    fn rank(&self, one: &Candidate, now: Instant) -> Rank {
        if one.is_draining || one.beacon.map_or(!one.is_up, |beacon| beacon.is_withdrawn) {
            Rank::Withdrawn
        } else if self.lacking.get(&one.node).is_some_and(|(_, since)| now.duration_since(*since) >= OUTDATED_AFTER) {
            Rank::Outdated
        } else if self.failed_at.contains_key(&one.node) {
            Rank::Returning
        } else {
            Rank::Serves
        }
    }
}
