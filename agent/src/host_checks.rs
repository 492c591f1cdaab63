//! Looks every few seconds for what will stop this node from working: a Docker Engine that hangs, a lack of memory,
//! a full disk, a certificate that is not renewed. The findings become conditions of the node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::publish::publish;
use proto::command;
use proto::peer::{StoredIdentity, now_ms};
use tokio::sync::watch;

use crate::disks::Disks;
use crate::disks::diagnosis::Diagnosis;
use crate::disks::file_systems::{Directories, FileSystem};
use crate::ledger::Ledger;
use crate::runtime::{ContainerRuntime, RuntimeError};
use crate::thrashing::Thrashing;
use crate::view::View;

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A disk is full with less than this free, or less than a hundredth if it is small.
const FREE_MIN_BYTES: u64 = 128 << 20;
/// A disk with this much free is not filling up, however large it is.
const AMPLE_BYTES: u64 = 50 << 30;
const DAY_MS: u64 = 86_400_000;

/// Each text is empty while all is well.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostProblems {
    pub engine: String,
    /// Whether that is why the engine hangs.
    pub out_of_memory: bool,
    pub disk: String,
    pub disk_warning: String,
    pub certificate: String,
}

/// `host` is the node's name.
pub async fn run(
    runtime: Arc<dyn ContainerRuntime>,
    ledger: Arc<Ledger>,
    disks: Arc<Disks>,
    host: String,
    mut views: watch::Receiver<View>,
    problems: watch::Sender<HostProblems>,
) {
    let mut dirs = Directories { agent: ledger.dir().to_owned(), ..Default::default() };
    let (mut of_full, mut of_filling) = (Diagnosis::default(), Diagnosis::default());
    let see = format!("`{}` shows what takes the space", command!("ctl describe node {}", host));
    let remedy = |clauses: Vec<String>| [clauses, vec![see.clone()]].concat().join("; ");
    let mut thrashing = Thrashing::default();
    views.mark_changed();
    loop {
        // The worker notices an engine that is gone by itself, at once.
        let answer = runtime.ping().await;
        if answer.is_ok() && dirs.docker.is_none() {
            dirs.docker = runtime.data_dir().await;
        }
        if dirs.docker.is_some() && dirs.containerd.is_none() && views.has_changed().unwrap_or(false) {
            views.mark_unchanged();
            dirs.look_for_containerd();
        }
        let engine = answer.err().filter(|e| matches!(e, RuntimeError::Deadline { .. })).map(|e| e.to_string());
        let out_of_memory = thrashing.check(engine.is_some());
        let was_full = !problems.borrow().disk.is_empty();
        let was_filling = !problems.borrow().disk_warning.is_empty();
        let file_systems = disks.read(&dirs);
        let full = file_systems.iter().find(|disk| is_full(disk, was_full));
        let filling =
            file_systems.iter().find(|disk| lacks_space(disk, was_filling) || lacks_inodes(disk, was_filling));
        // Sizes do not tell what takes the inodes.
        let clauses = of_full.of(&disks, full.filter(|disk| lacks_space(disk, true)));
        let disk = full.map(|disk| no_space_left(disk, &remedy(clauses)));
        let clauses = of_filling.of(&disks, filling.filter(|disk| lacks_space(disk, was_filling)));
        let disk_warning = filling.map(|disk| {
            let what = if lacks_space(disk, was_filling) { "space" } else { "inodes" };
            format!("the disk of {} is running out of {what}; {}", disk.dir.display(), remedy(clauses))
        });
        let identity = ledger.identity().ok().flatten().and_then(|bytes| StoredIdentity::read(&bytes).ok());
        let certificate = identity.and_then(|i| certificate_problem(i.from_unix_ms, i.until_unix_ms, now_ms()));
        let [engine, disk, disk_warning, certificate] =
            [engine, disk, disk_warning, certificate].map(Option::unwrap_or_default);
        publish(&problems, HostProblems { engine, out_of_memory, disk, disk_warning, certificate });
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// For a host that may not be a node yet.
pub(crate) fn disk_problem(dir: &Path) -> Option<String> {
    let disk = FileSystem::of(dir).filter(|disk| is_full(disk, false))?;
    Some(no_space_left(&disk, "delete files that you no longer need from that disk, or enlarge it"))
}

fn no_space_left(disk: &FileSystem, remedy: &str) -> String {
    format!("no space left on the disk of {}; {remedy}", disk.dir.display())
}

/// A disk that `was_full` needs twice the room to count as usable, so that the condition does not flap.
fn is_full(disk: &FileSystem, was_full: bool) -> bool {
    let needed = FREE_MIN_BYTES.min(disk.size_bytes / 100) << u8::from(was_full);
    disk.free_bytes < needed || disk.inodes > 0 && disk.free_inodes == 0
}

/// True below a tenth of free space, and false again above an eighth.
fn lacks_space(disk: &FileSystem, was_filling: bool) -> bool {
    disk.free_bytes < disk.size_bytes.min(AMPLE_BYTES * 10) / if was_filling { 8 } else { 10 }
}

fn lacks_inodes(disk: &FileSystem, was_filling: bool) -> bool {
    disk.free_inodes < disk.inodes / if was_filling { 8 } else { 10 }
}

/// Whether the seed of a preview would leave at least 15 % of the disk free, and so stay clear of the warning.
pub(crate) fn has_room_for_seed(dir: &Path, bytes: u64) -> std::io::Result<bool> {
    let disk = rustix::fs::statvfs(dir)?;
    let reserve = (disk.f_blocks * disk.f_frsize).min(AMPLE_BYTES * 10) / 100 * 15;
    Ok(disk.f_bavail * disk.f_frsize >= reserve.saturating_add(bytes))
}

/// Certificates are renewed at half of their life, so with a quarter left that has failed for a long time.
fn certificate_problem(from_ms: u64, until_ms: u64, now_ms: u64) -> Option<String> {
    let left_ms = until_ms.saturating_sub(now_ms);
    if left_ms == 0 {
        return Some("by its host's clock, the node's certificate has expired; check that clock first".to_owned());
    }
    let days = left_ms.div_ceil(DAY_MS);
    (left_ms < until_ms.saturating_sub(from_ms) / 4)
        .then(|| format!("the node's certificate expires within {days}d and has not been renewed; see the agent's log"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_named_once_its_renewal_is_long_overdue() {
        assert_eq!(certificate_problem(0, 30 * DAY_MS, 20 * DAY_MS), None);
        assert!(certificate_problem(0, 30 * DAY_MS, 23 * DAY_MS).is_some_and(|text| text.contains("within 7d")));
        assert!(certificate_problem(0, 30 * DAY_MS, 365 * DAY_MS).is_some_and(|text| text.contains("clock")));
    }
}
