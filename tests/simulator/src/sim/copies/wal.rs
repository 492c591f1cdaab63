//! The shipping of the write-ahead log, in every third cluster. A node continues any chain that it is given, as it does
//! when a restore has forked the log's history without a trace.

use orchestrator::engine::copies::Group;
use orchestrator::engine::copies::wal::{self, WalWork};
use orchestrator::engine::model::Volume;
use orchestrator::engine::model::copies::CopyChange;
use orchestrator::engine::model::wal::{Position, Shipment, WalChange};
use proto::revision::Time;
use std::collections::{BTreeMap, BTreeSet};

use super::troubles::Trouble;
use super::{Content, CopyWorld};

#[derive(Debug, Default)]
pub(super) struct Archive {
    pub(super) is_used: bool,
    /// Writes change a content, so one chain has several. A real node notices a reverted disk by the log's bytes.
    pub(super) counts_writes: bool,
    /// The contents that the pieces and the backups of each chain are of.
    chains: BTreeMap<String, BTreeSet<Content>>,
    based: BTreeSet<String>,
}

impl Archive {
    pub(super) fn of(seed: u64) -> Archive {
        Archive { is_used: seed % 3 == 2, ..Archive::default() }
    }
}

impl CopyWorld {
    pub(super) fn work_on_wal(&mut self, group: &Group, work: WalWork) {
        let volume = group.first();
        let content = self.content_of(volume).filter(|_| self.is_on(group.node()));
        let change = match (work, content.zip(wal::destination(&self.state, volume))) {
            (WalWork::Stop, _) => WalChange::Stopped,
            (WalWork::Trim, _) => WalChange::Trimmed { problem: None, baseless: None },
            (WalWork::Ship, None) => WalChange::Failed { cause: "the connection was lost".to_owned() },
            (WalWork::Ship, Some((content, destination))) => {
                let before = wal::chain(&self.state, volume).map(|chain| chain.last.chain.clone());
                let chain = before.unwrap_or_else(|| self.state.revision().0.to_string());
                self.archive.chains.entry(chain.clone()).or_default().insert(content);
                // The leader dies before it has recorded the pass.
                if self.has_troubles && self.rng.chance(100) {
                    return;
                }
                let (began, until, end) = (Time(self.now), self.wall(), Position::default());
                let shipment = Shipment { chain, destination, began, from_lsn: 0, end, until };
                WalChange::Shipped { shipment, broken: None }
            }
        };
        self.change(CopyChange::Wal { set: group.set(), change });
    }

    /// After a backup of the group has been saved.
    pub(super) fn note_bases(&mut self, group: &Group) {
        for volume in group.in_state(&self.state).iter().flat_map(Group::volumes) {
            let Some(chain) = wal::chain(&self.state, volume).map(|chain| chain.last.chain.clone()) else { continue };
            let content = self.content_of(volume);
            self.archive.chains.entry(chain.clone()).or_default().extend(content);
            self.archive.based.insert(chain.clone());
            self.seen.count(Trouble::ChainBased);
            self.change(CopyChange::Wal { set: Group::of_one(volume).set(), change: WalChange::Based { chain } });
        }
    }

    pub(super) fn check_chains(&self) -> Result<(), String> {
        let mixed = self.archive.chains.iter().find(|(_, contents)| contents.len() > 1 && !self.archive.counts_writes);
        mixed.map_or(Ok(()), |(chain, contents)| Err(format!("one_history: chain {chain} has contents {contents:?}")))
    }

    /// Whether the database runs, and its present data cannot be restored to a time although it should be.
    pub(super) fn lacks_span(&self, volume: &Volume) -> bool {
        wal::keep_ms(&self.state, volume).and(wal::task(&self.state, volume)).is_some()
            && wal::chain(&self.state, volume).is_none_or(|chain| !self.archive.based.contains(&chain.last.chain))
    }
}
