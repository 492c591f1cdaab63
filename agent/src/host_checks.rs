//! Looks every few seconds for what will stop this node from working: a Docker Engine that hangs, a full disk, a
//! certificate that is not renewed. The findings become conditions of the node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::publish::publish;
use proto::peer::{StoredIdentity, now_ms};
use tokio::sync::watch;

use crate::ledger::Ledger;
use crate::runtime::{ContainerRuntime, RuntimeError};

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A disk is full with less than this free, or less than a hundredth if it is small.
const FREE_MIN_BYTES: u64 = 128 << 20;
/// A disk with this much free is not filling up, however large it is.
const AMPLE_BYTES: u64 = 50 << 30;
const DOCKER_DISK_REMEDY: &str = "free some space (`docker system df` and `ctl volume list` show what takes it)";
/// The agent's directory may be on another disk than Docker's.
pub(crate) const AGENT_DISK_REMEDY: &str = "delete files that you no longer need from that disk, or enlarge it";
const DAY_MS: u64 = 86_400_000;

/// Each is empty while all is well.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostProblems {
    pub engine: String,
    pub disk: String,
    pub disk_warning: String,
    pub certificate: String,
}

pub async fn run(runtime: Arc<dyn ContainerRuntime>, ledger: Arc<Ledger>, problems: watch::Sender<HostProblems>) {
    let mut docker_dir = None;
    loop {
        // The worker notices an engine that is gone by itself, at once.
        let answer = runtime.ping().await;
        if answer.is_ok() && docker_dir.is_none() {
            docker_dir = runtime.data_dir().await;
        }
        let engine = answer.err().filter(|e| matches!(e, RuntimeError::Deadline { .. })).map(|e| e.to_string());
        let was_full = !problems.borrow().disk.is_empty();
        let was_filling = !problems.borrow().disk_warning.is_empty();
        let of_docker = docker_dir.as_deref().map(|dir| (dir, DOCKER_DISK_REMEDY));
        let dirs = || of_docker.into_iter().chain([(ledger.dir(), AGENT_DISK_REMEDY)]);
        let disk = dirs().find_map(|(dir, remedy)| disk_problem(dir, was_full, remedy));
        let disk_warning = dirs().find_map(|(dir, remedy)| disk_warning(dir, was_filling, remedy)).unwrap_or_default();
        let identity = ledger.identity().ok().flatten().and_then(|bytes| StoredIdentity::read(&bytes).ok());
        let certificate = identity.and_then(|i| certificate_problem(i.from_unix_ms, i.until_unix_ms, now_ms()));
        let [engine, disk, certificate] = [engine, disk, certificate].map(Option::unwrap_or_default);
        publish(&problems, HostProblems { engine, disk, disk_warning, certificate });
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// A disk that `was_full` needs twice the room to count as usable, so that the condition does not flap.
pub(crate) fn disk_problem(dir: &Path, was_full: bool, remedy: &str) -> Option<String> {
    let disk = rustix::fs::statvfs(dir).ok()?;
    let needed = FREE_MIN_BYTES.min(disk.f_blocks * disk.f_frsize / 100) << u8::from(was_full);
    let is_full = disk.f_bavail * disk.f_frsize < needed || disk.f_files > 0 && disk.f_favail == 0;
    is_full.then(|| format!("no space left on the disk of {}; {remedy}", dir.display()))
}

/// Set below a tenth of free space or inodes, and cleared above an eighth.
fn disk_warning(dir: &Path, was_filling: bool, remedy: &str) -> Option<String> {
    let disk = rustix::fs::statvfs(dir).ok()?;
    let part = if was_filling { 8 } else { 10 };
    let lacks_space = disk.f_bavail * disk.f_frsize < (disk.f_blocks * disk.f_frsize).min(AMPLE_BYTES * 10) / part;
    let what = if lacks_space { "space" } else { "inodes" };
    (lacks_space || disk.f_favail < disk.f_files / part)
        .then(|| format!("the disk of {} is running out of {what}; {remedy}", dir.display()))
}

/// Whether the seed of a preview would leave at least 15 % of the disk free, and so stay clear of `disk_warning`.
pub(crate) fn has_room_for_seed(dir: &Path, bytes: u64) -> std::io::Result<bool> {
    let disk = rustix::fs::statvfs(dir)?;
    let reserve = (disk.f_blocks * disk.f_frsize).min(AMPLE_BYTES * 10) / 100 * 15;
    Ok(disk.f_bavail * disk.f_frsize >= reserve.saturating_add(bytes))
}

/// Certificates are renewed at half of their life, so with a quarter left that has failed for a long time.
fn certificate_problem(from_ms: u64, until_ms: u64, now_ms: u64) -> Option<String> {
    let left_ms = until_ms.saturating_sub(now_ms);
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
    }
}
