//! Finds where the chain of a write-ahead log ends, and numbers its passes.
//!
//! State and a volume can go back to a snapshot together, and then only the repository knows that the chain went on.
//! A host that resumes from a snapshot of its memory has not even restarted, so each pass looks at the repository.

use proto::copies::wal::{self as archive, Piece};
use proto::id::{NodeId, ProjectName};
use proto::revision::Wall;
use proto::sync::Mutex;
use proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::Status;

use super::{Clusters, Copier};
use crate::engine::lineage::COUNTER_MAX;
use crate::engine::model::Volume;
use crate::engine::model::wal::{Position, Shipment};

/// If the last pass is older, others may have followed at any time since.
const RECENT_MS: u64 = 45_000;
/// Less than the time between two passes. All databases of a node share a listing for so long.
const LISTING_KEPT_MS: u64 = 25_000;
/// How far back a shared listing reaches. restic dates a piece by its host's clock.
const LISTED_MS: u64 = 2 * RECENT_MS;

/// What only this server's memory has.
#[derive(Debug, Default)]
pub(super) struct Passes {
    /// The highest number that a pass is known to have had.
    numbers: Mutex<BTreeMap<ProjectName, u64>>,
    /// By the node and the name of the target.
    listings: Mutex<BTreeMap<(NodeId, String), Listing>>,
}

#[derive(Debug)]
struct Listing {
    at: Wall,
    pieces: Arc<Vec<Piece>>,
}

impl Passes {
    /// Passes are ordered by revisions, unless the servers have gone back and use those a second time.
    pub(super) fn next_number(&self, project: &ProjectName, revision: u64) -> u64 {
        let mut numbers = self.numbers.lock();
        let last = numbers.entry(project.clone()).or_default();
        *last = revision.max(*last) + 1;
        *last
    }

    fn raise(&self, project: &ProjectName, number: u64) {
        self.numbers.lock().entry(project.clone()).and_modify(|last| *last = number.max(*last)).or_insert(number);
    }

    /// The node's next pass reads the repository anew.
    pub(super) fn forget_listings(&self, node: NodeId) {
        self.listings.lock().retain(|(through, _), _| *through != node);
    }

    fn listed(&self, key: &(NodeId, String), now: Wall) -> Option<Arc<Vec<Piece>>> {
        let mut listings = self.listings.lock();
        listings.retain(|_, listing| listing.at.0.abs_diff(now.0) < LISTING_KEPT_MS);
        Some(listings.get(key)?.pieces.clone())
    }
}

impl Copier {
    /// What the volume's log must continue.
    pub(super) async fn end_of(&self, last: &Shipment, volume: &Volume) -> Result<v1::WalPosition, Status> {
        let (node, target, project) = (volume.key.node, &last.destination.target, &volume.key.project);
        let is_of_this_term = self.raft.leadership().borrow().leading().is_some_and(|term| term.since < last.began);
        let pieces = if is_of_this_term && self.clock.wall().0.abs_diff(last.until.0) <= RECENT_MS {
            self.recent_pieces(node, target).await?
        } else {
            Arc::new(self.pieces_through(node, target, project.as_str(), Clusters::Own, 0).await?)
        };
        let own = Vec::from_iter(pieces.iter().filter(|piece| piece.snapshot.project == project.as_str()));
        let highest = own.iter().map(|piece| piece.pass).filter(|pass| *pass <= COUNTER_MAX).max();
        self.passes.raise(project, highest.unwrap_or(0));
        let Position { system_id, timeline, lsn, digest } = last.end.clone();
        Ok(match archive::successor(&own, &last.chain, &digest, last.until.0) {
            Some(later) => {
                v1::WalPosition { system_id, timeline: later.timeline, lsn: later.to_lsn, digest: later.mark.clone() }
            }
            None => v1::WalPosition { system_id, timeline, lsn, digest },
        })
    }

    /// Of all projects, because restic reads every snapshot of the repository to list any.
    async fn recent_pieces(&self, node: NodeId, target: &str) -> Result<Arc<Vec<Piece>>, Status> {
        let key = (node, target.to_owned());
        let _turn = self.claims.claim(&format!("recent-{}", proto::digest::short_hash(&key))).await;
        let now = self.clock.wall();
        if let Some(pieces) = self.passes.listed(&key, now) {
            return Ok(pieces);
        }
        let since_unix_ms = now.0.saturating_sub(LISTED_MS);
        let pieces = Arc::new(self.pieces_through(node, target, "", Clusters::Own, since_unix_ms).await?);
        // It is dated by its end, or a slow listing would never be shared.
        self.passes.listings.lock().insert(key, Listing { at: self.clock.wall(), pieces: pieces.clone() });
        Ok(pieces)
    }
}
