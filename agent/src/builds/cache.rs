//! Remembers which records of BuildKit's cache were made during limited builds, and prunes only those.
//!
//! BuildKit does not say which build has made a record. So those of another build that runs on the same engine at the
//! same time are counted too.

use shipping::engine::{Engine, EngineError};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(super) struct CacheLedger {
    /// Has the ids of the own records, one on each line. If it is lost, they are left to Docker's garbage collection.
    file: PathBuf,
    /// The records from before the present build that are not in the file.
    foreign: BTreeSet<String>,
}

impl CacheLedger {
    /// Before a build.
    pub(super) async fn open(file: &Path, engine: &Engine) -> Result<CacheLedger, EngineError> {
        let text = tokio::fs::read_to_string(file).await.unwrap_or_default();
        let (own, all) = (BTreeSet::from_iter(text.lines()), engine.build_cache().await?);
        let foreign = all.into_iter().map(|(id, _)| id).filter(|id| !own.contains(id.as_str())).collect();
        Ok(CacheLedger { file: file.to_owned(), foreign })
    }

    /// Prunes to the budget that follows from the cache's present size. A record stays while others are built on it, so
    /// this goes on to newer ones until the budget is met.
    pub(super) async fn trim(&self, engine: &Engine, budget: impl FnOnce(u64) -> u64) -> Result<(), EngineError> {
        let mut own = engine.build_cache().await?;
        own.retain(|(id, _)| !self.foreign.contains(id));
        let size = |records: &[(String, u64)]| records.iter().map(|(_, bytes)| bytes).sum::<u64>();
        let (mut left, mut chosen, budget_bytes) = (own.clone(), 0, budget(size(&own)));
        // This fails on a full disk, where pruning matters most.
        let _ = self.save(&left).await;
        while let excess @ 1.. = size(&left).saturating_sub(budget_bytes)
            && chosen < own.len()
        {
            chosen += count_for(&own[chosen..], excess).max(chosen / 4).min(own.len() - chosen);
            engine.prune_build_cache(&Vec::from_iter(own[..chosen].iter().map(|(id, _)| id.as_str()))).await?;
            let present = BTreeSet::from_iter(engine.build_cache().await?.into_iter().map(|(id, _)| id));
            left.retain(|(id, _)| present.contains(id));
        }
        Ok(self.save(&left).await?)
    }

    async fn save(&self, own: &[(String, u64)]) -> std::io::Result<()> {
        let new = self.file.with_extension("new");
        tokio::fs::write(&new, String::from_iter(own.iter().map(|(id, _)| format!("{id}\n")))).await?;
        tokio::fs::rename(&new, &self.file).await
    }
}

/// How many of the first records it takes to free so many bytes.
fn count_for(records: &[(String, u64)], bytes: u64) -> usize {
    let mut freed = 0;
    let is_enough = |(_, size): &(String, u64)| {
        freed += size;
        freed >= bytes
    };
    records.iter().position(is_enough).map_or(records.len(), |at| at + 1)
}
