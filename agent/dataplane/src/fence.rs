//! Kills the containers of fenced tasks whose lease has expired.
//!
//! # Flow
//! The session writes the leases to a file. Before a fenced container starts, the worker names it in a file beside that
//! one. The agent and the data plane each watch both from a thread of their own, and kill without asking Docker.
//!
//! # Guarantees
//! A lease that cannot be read, or is from before the last boot, has expired. Time is the host's uptime, which counts
//! on while it is suspended.
//!
//! # Assumptions
//! The agent or the data plane is running, and gets CPU time to look every 100 ms. The host's uptime advances about as
//! fast as the servers' clocks. A container's processes stay in a cgroup
//! whose path has the container's id. The servers' side is `reconcile/fence.rs` of the orchestrator's engine.
//!
//! # Caveats
//! A virtual machine that was frozen runs the task again for up to the rest of its lease, because its uptime stood
//! still. A start that Docker carries out late runs until the next look. See `docs/guides/hosts.md`, "Never two at once".

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, io};

use proto::id::TaskId;
use proto::limits::FENCE_LEASE_MIN_MS;
use rustix::process::{Pid, Signal, kill_process};

const LEASES_FILE: &str = "leases.json";
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The same while there is no fenced container.
const IDLE_LOOK_EVERY: Duration = Duration::from_secs(1);
/// What must be left of a lease for a start: an idle watcher has to notice the container in time.
const START_NEEDS_MS: u64 = FENCE_LEASE_MIN_MS / 2;

/// The uptime at which each task's lease ends.
type LeaseEnds = BTreeMap<u64, u64>;

#[derive(Debug, Clone)]
pub struct Fence {
    dir: PathBuf,
}

/// Ends the watching thread when it is dropped.
#[derive(Debug)]
pub struct FenceWatcher {
    _stop: mpsc::Sender<()>,
}

pub fn uptime_ms() -> Option<u64> {
    let text = fs::read_to_string("/proc/uptime").ok()?;
    let hundredths: u64 = text.split(' ').next()?.replace('.', "").parse().ok()?;
    Some(hundredths * 10)
}

impl Fence {
    pub fn of(agent_dir: &Path) -> Fence {
        Fence { dir: agent_dir.join("fence") }
    }

    /// Stores new leases in the background. Should an older write overtake a newer one, leases only end sooner.
    pub fn renew(self, ends: LeaseEnds) {
        let write = move || self.write(LEASES_FILE, &serde_json::to_vec(&(fs::read_to_string(BOOT_ID)?, ends))?);
        tokio::task::spawn_blocking(move || {
            write().inspect_err(|error| {
                tracing::error!(%error, "cannot write to the agent's data \
                directory; containers with `on_lost: fence` will be killed if this continues")
            })
        });
    }

    /// Puts a container under watch, and waits until its task has a lease.
    pub async fn before_start(&self, task: TaskId, container: &str) -> io::Result<()> {
        self.write(&task.0.to_string(), container.as_bytes())?;
        while left_ms(&self.leases(), task) < START_NEEDS_MS {
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Ends the watch over tasks that have no container any more.
    pub fn retain(&self, alive: &BTreeSet<TaskId>) {
        for (_, file) in self.watched().iter().filter(|(task, _)| !alive.contains(task)) {
            // One that stays costs only a look.
            let _ = fs::remove_file(file);
        }
    }

    pub fn watch(self) -> FenceWatcher {
        let (stop, stopped) = mpsc::channel();
        std::thread::spawn(move || while stopped.recv_timeout(self.enforce()) == Err(RecvTimeoutError::Timeout) {});
        FenceWatcher { _stop: stop }
    }

    /// Kills what has no lease, again at each look: Docker may carry out a start late. Returns the time to the next look.
    fn enforce(&self) -> Duration {
        let watched = self.watched();
        if watched.is_empty() {
            return IDLE_LOOK_EVERY;
        }
        let leases = self.leases();
        let expired = watched.iter().filter(|(task, _)| left_ms(&leases, *task) == 0);
        // Anything but a whole id could match the processes of others.
        let containers: Vec<String> =
            expired.filter_map(|(_, file)| fs::read_to_string(file).ok()).filter(|id| id.len() == 64).collect();
        if !containers.is_empty() && kill_processes_of(&containers) > 0 {
            tracing::warn!(
                ?containers,
                "killed the containers with `on_lost: fence`, because no server confirmed in time that \
                    they may keep running on this node"
            );
        }
        LOOK_EVERY
    }

    fn watched(&self) -> Vec<(TaskId, PathBuf)> {
        numbered(&self.dir).map(|(task, file)| (TaskId(task), file)).collect()
    }

    fn leases(&self) -> LeaseEnds {
        let read = || {
            let (boot, ends): (String, _) = serde_json::from_slice(&fs::read(self.dir.join(LEASES_FILE)).ok()?).ok()?;
            (boot == fs::read_to_string(BOOT_ID).ok()?).then_some(ends)
        };
        read().unwrap_or_default()
    }

    /// Not synced: no container outlives a boot.
    fn write(&self, name: &str, content: &[u8]) -> io::Result<()> {
        static WRITING: proto::sync::Mutex<()> = proto::sync::Mutex::new(());
        let (_alone, beside) = (WRITING.lock(), self.dir.join("new"));
        fs::create_dir_all(&self.dir)?;
        fs::write(&beside, content)?;
        fs::rename(beside, self.dir.join(name))
    }
}

fn left_ms(leases: &LeaseEnds, task: TaskId) -> u64 {
    leases.get(&task.0).zip(uptime_ms()).map_or(0, |(end, now)| end.saturating_sub(now))
}

/// The entries of a directory whose names are numbers.
fn numbered(dir: &Path) -> impl Iterator<Item = (u64, PathBuf)> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path())))
}

/// Kills every process whose cgroup names one of the containers, and counts them.
fn kill_processes_of(containers: &[String]) -> usize {
    let inside = numbered(Path::new("/proc")).filter(|(_, dir)| {
        fs::read_to_string(dir.join("cgroup")).is_ok_and(|groups| containers.iter().any(|id| groups.contains(id)))
    });
    let pids = inside.filter_map(|(pid, _)| Pid::from_raw(pid.try_into().ok()?));
    pids.filter(|pid| kill_process(*pid, Signal::KILL).is_ok()).count()
}
