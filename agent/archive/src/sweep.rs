//! Decides which chunks are deleted: expired ones, and then the oldest of the largest service of the largest project.
//!
//! So a project may use what the others leave, and loses nothing to them while it has less than an equal share. All
//! deleted projects together count as one, or short-lived ones would crowd out the rest.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::block::DAY_NS;
use crate::gap::Cause;
use crate::manifest::Manifest;
use crate::writer::OVERHEAD_BYTES;

/// The archive leaves this much of its disk free, or an eighth if that is less.
const FREE_MIN_BYTES: u64 = 5 << 30;

/// If either is 0, nothing is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub days: u32,
    pub budget_mib: u32,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { days: 14, budget_mib: 1024 }
    }
}

impl Limits {
    pub fn is_disabled(self) -> bool {
        self.days == 0 || self.budget_mib == 0
    }

    pub(crate) fn oldest_ns(self, now_ns: u64) -> u64 {
        now_ns.saturating_sub(DAY_NS.saturating_mul(self.days.into()))
    }

    /// A sweep leaves this much of the budget free, and the next one is due when as much has been written.
    pub(crate) fn headroom_bytes(self) -> u64 {
        self.budget_bytes() / 32
    }

    fn budget_bytes(self) -> u64 {
        u64::from(self.budget_mib) << 20
    }
}

/// How much must be deleted for the disk to have enough free space.
pub fn disk_shortage(dir: &Path) -> u64 {
    let Ok(disk) = rustix::fs::statvfs(dir) else { return 0 };
    FREE_MIN_BYTES.min(disk.f_blocks * disk.f_frsize / 8).saturating_sub(disk.f_bavail * disk.f_frsize)
}

struct Stored {
    latest_ns: u64,
    bytes: u64,
    log: Arc<Path>,
}

#[derive(Default)]
struct ServiceUsage {
    bytes: u64,
    chunks: Vec<Stored>,
}

/// For each log, why each of its first chunks is deleted. `None` means that it has expired.
pub type Deletions = BTreeMap<Arc<Path>, Vec<Option<Cause>>>;

#[derive(Default)]
pub struct Sweep {
    /// `None` stands for the deleted ones.
    projects: BTreeMap<Option<String>, BTreeMap<(String, String), ServiceUsage>>,
    pub deletions: Deletions,
    pub bytes: u64,
}

impl Sweep {
    pub fn count(&mut self, dir: &Path, manifest: &Manifest, (oldest_ns, now_ns): (u64, u64), is_deleted: bool) {
        let log = Arc::<Path>::from(dir);
        // A chunk from a clock that was ahead expires with the next one, which was written after it.
        let old = manifest.chunks.iter().take_while(|chunk| !(oldest_ns..=now_ns).contains(&chunk.period.to));
        let expired =
            old.zip(1..).filter(|(chunk, _)| chunk.period.to < oldest_ns).last().map_or(0, |(_, count)| count);
        if expired > 0 || manifest.chunks.is_empty() && manifest.files.is_none() {
            self.deletions.insert(log.clone(), vec![None; expired]);
        }
        let name = manifest.origin.service.project.to_string();
        let project = self.projects.entry((!is_deleted).then(|| name.clone())).or_default();
        let service = project.entry((name, manifest.service())).or_default();
        for chunk in &manifest.chunks[expired..] {
            let bytes = chunk.bytes + if chunk.end_line() == manifest.lines { OVERHEAD_BYTES } else { 0 };
            service.chunks.push(Stored { latest_ns: chunk.period.to, bytes, log: log.clone() });
            service.bytes += bytes;
            self.bytes += bytes;
        }
    }

    pub fn make_room(&mut self, limits: Limits, shortage_bytes: u64) {
        for service in self.projects.values_mut().flat_map(BTreeMap::values_mut) {
            service.chunks.sort_by_key(|chunk| std::cmp::Reverse(chunk.latest_ns));
        }
        let disk_allows = self.bytes.saturating_sub(shortage_bytes);
        for (max, cause) in
            [(limits.budget_bytes() - limits.headroom_bytes(), Cause::Budget), (disk_allows, Cause::Disk)]
        {
            while self.bytes > max
                && let Some(log) = self.drop_one()
            {
                self.deletions.entry(log).or_default().push(Some(cause));
            }
        }
    }

    fn drop_one(&mut self) -> Option<Arc<Path>> {
        let project = self.projects.values_mut().max_by_key(|all| all.values().map(|one| one.bytes).sum::<u64>())?;
        let service = project.values_mut().max_by_key(|service| service.bytes)?;
        let chunk = service.chunks.pop()?;
        service.bytes -= chunk.bytes;
        self.bytes -= chunk.bytes;
        Some(chunk.log)
    }
}
