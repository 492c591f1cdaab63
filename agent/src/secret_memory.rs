//! The tmpfs that holds the tasks' secrets: its size, and each project's share of it.
//!
//! Each task has its own copy of each secret that it mounts, in whole pages. The limits refuse only tasks that have
//! never had their files on this node. For the others the tmpfs grows, so that what ran before a reboot runs after it.

use proto::id::{ProjectName, TaskId};
use proto::sync::Mutex;
use rustix::mount::{MountFlags, UnmountFlags};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

const TMPFS_MAGIC: u64 = 0x0102_1994;
const FLAGS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV).union(MountFlags::NOEXEC);
/// The tmpfs gets one part in this many of the node's memory, and a project one part in this many of the tmpfs.
const MEMORY_PARTS: u64 = 4;
const SHARE_PARTS: u64 = 2;
/// If the node's memory is unknown.
const FALLBACK_BYTES: u64 = 256 << 20;
/// A file that is written again exists twice for a moment.
const SLACK_BYTES: u64 = 4 << 20;
/// In the data directory. It holds a number of bytes that replaces the default size.
pub const SIZE_FILE: &str = "secrets.size";
/// A symlink in a task's directory, to the name of its project. Unlike a file, it takes no page.
const PROJECT_LINK: &str = "project";

#[derive(Debug)]
pub struct SecretMemory {
    dir: PathBuf,
    size_file: PathBuf,
    bytes: AtomicU64,
    /// `None` if the size file has replaced the default.
    default_bytes: Option<u64>,
    page_bytes: u64,
    /// False if the whole data directory is on a tmpfs, whose size is not ours to set.
    is_own_mount: bool,
    tasks: Mutex<BTreeMap<TaskId, Held>>,
}

#[derive(Debug, Default)]
struct Held {
    /// `None` if an earlier version has written the files.
    project: Option<ProjectName>,
    /// The bytes of each, by its position in the task's spec.
    files: BTreeMap<usize, u64>,
}

/// Mounts a tmpfs at `dir`, unless that is on one already, such as /run or /dev/shm.
pub fn mount(dir: &Path) -> io::Result<()> {
    if is_tmpfs(dir) {
        return Ok(());
    }
    rustix::mount::mount("wherry-secrets", dir, "tmpfs", FLAGS, Some(c"mode=0700")).map_err(io::Error::from)
}

pub fn unmount(dir: &Path) -> io::Result<()> {
    let _ = fs::remove_file(dir.with_file_name(SIZE_FILE));
    if is_own_mount(dir) { Ok(rustix::mount::unmount(dir, UnmountFlags::DETACH)?) } else { Ok(()) }
}

fn is_tmpfs(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|found| found.f_type as u64 == TMPFS_MAGIC)
}

fn is_own_mount(dir: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|found| found.dev()).ok();
    is_tmpfs(dir) && device(dir) != dir.parent().and_then(device)
}

impl SecretMemory {
    /// Counts what is in `dir`, which is in the data directory, and gives the tmpfs there its size.
    pub fn open(dir: &Path) -> SecretMemory {
        SecretMemory::with_default(dir, memory_bytes().map_or(FALLBACK_BYTES, |bytes| bytes / MEMORY_PARTS))
    }

    fn with_default(dir: &Path, default_bytes: u64) -> SecretMemory {
        let page_bytes = rustix::fs::statfs(dir).map_or(0, |found| found.f_bsize as u64).max(4096);
        let (tasks, size_file) = (found_in(dir, page_bytes), dir.with_file_name(SIZE_FILE));
        let chosen = fs::read_to_string(&size_file).ok().and_then(|text| text.trim().parse().ok());
        let (used, unlimited) = (sum(tasks.values()), sum(tasks.values().filter(|held| held.project.is_none())));
        let memory = SecretMemory {
            dir: dir.to_owned(),
            size_file,
            bytes: AtomicU64::new(chosen.unwrap_or(default_bytes)),
            default_bytes: chosen.is_none().then_some(default_bytes),
            page_bytes,
            is_own_mount: is_own_mount(dir),
            tasks: Mutex::new(tasks),
        };
        // It may all be one project's.
        memory.inherit(unlimited);
        memory.resize(memory.bytes().max(used));
        memory
    }

    /// Raises the default size for good, so that a project can update what it ran before there was a limit.
    fn inherit(&self, of_project: u64) {
        let needed = 2 * SHARE_PARTS * of_project;
        if self.default_bytes.is_none() || self.bytes.fetch_max(needed, Ordering::Relaxed) >= needed {
            return;
        }
        let path = self.size_file.display();
        tracing::warn!(bytes = needed, %path, "raised the memory for secrets, because running tasks need more");
        if let Err(error) = fs::write(&self.size_file, format!("{needed}\n")) {
            tracing::warn!(%error, %path, "cannot save the size of the memory for secrets");
        }
    }

    fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Makes room for one file of a task, whose directory exists. The error says which limit it would exceed.
    pub fn reserve(
        &self,
        project: &ProjectName,
        task: TaskId,
        file: usize,
        len: usize,
        is_new: bool,
    ) -> Result<(), String> {
        let (mut tasks, bytes) = (self.tasks.lock(), in_pages(len as u64, self.page_bytes));
        let held = tasks.entry(task).or_default();
        if held.project.replace(project.clone()).is_none() {
            // Without it, the next agent counts the task only towards the node's limit.
            let _ = std::os::unix::fs::symlink(project.as_str(), self.dir.join(task.to_string()).join(PROJECT_LINK));
        }
        held.files.insert(file, bytes);
        let (of_node, share) = (sum(tasks.values()), self.bytes() / SHARE_PARTS);
        let of_project = sum(tasks.values().filter(|held| held.project.as_ref() == Some(project)));
        let limit = if !is_new {
            // If an upgrade takes effect at a reboot, the tmpfs was empty when it was opened.
            if self.default_bytes.is_some_and(|default| of_project > default / SHARE_PARTS) {
                self.inherit(of_project);
            }
            self.resize(self.bytes().max(of_node));
            return Ok(());
        } else if of_project > share {
            format!("project {project} has used up its {} KiB of this node's memory for secrets", share >> 10)
        } else if of_node > self.bytes() {
            format!("this node's {} KiB of memory for secrets are full", self.bytes() >> 10)
        } else {
            return Ok(());
        };
        // The task's other secrets would only keep those of smaller tasks out.
        tasks.remove(&task);
        let _ = fs::remove_dir_all(self.dir.join(task.to_string()));
        Err(format!(
            "{limit}; mount fewer or smaller secrets, or ask an admin to write a larger number of bytes to {} and \
             restart the agent",
            self.size_file.display()
        ))
    }

    pub fn retain(&self, alive: &BTreeSet<TaskId>) {
        self.tasks.lock().retain(|task, _| alive.contains(task));
    }

    fn resize(&self, bytes: u64) {
        let option = format!("size={}", bytes.saturating_add(SLACK_BYTES));
        if self.is_own_mount
            && let Err(error) = rustix::mount::mount_remount(&self.dir, FLAGS, option.as_str())
        {
            tracing::warn!(%error, bytes, "cannot set the size of the tmpfs for secrets");
        }
    }
}

fn found_in(dir: &Path, page_bytes: u64) -> BTreeMap<TaskId, Held> {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    let of_file = |file: fs::DirEntry| {
        Some((file.file_name().to_str()?.parse::<usize>().ok()?, in_pages(file.metadata().ok()?.len(), page_bytes)))
    };
    let of_task = |task: fs::DirEntry| {
        let project = fs::read_link(task.path().join(PROJECT_LINK)).ok().and_then(|name| name.to_str()?.parse().ok());
        let files = entries(&task.path()).filter_map(of_file).collect();
        Some((task.file_name().to_str()?.parse::<TaskId>().ok()?, Held { project, files }))
    };
    entries(dir).filter_map(of_task).collect()
}

fn in_pages(bytes: u64, page_bytes: u64) -> u64 {
    bytes.max(1).next_multiple_of(page_bytes)
}

fn sum<'a>(tasks: impl Iterator<Item = &'a Held>) -> u64 {
    tasks.flat_map(|held| held.files.values()).sum()
}

fn memory_bytes() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let kibibytes: u64 = text.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes << 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// Needs root.
    struct Mounted(PathBuf, #[expect(dead_code, reason = "it removes the directory")] tempfile::TempDir);

    impl Mounted {
        fn new() -> Mounted {
            let data = tempfile::tempdir().unwrap();
            let dir = data.path().join("secrets");
            fs::create_dir(&dir).unwrap();
            rustix::mount::mount("test", &dir, "tmpfs", FLAGS, Some(c"mode=0700")).unwrap();
            Mounted(dir, data)
        }

        fn write(&self, task: u64, len: usize) {
            fs::create_dir_all(self.0.join(TaskId(task).to_string())).unwrap();
            fs::write(self.0.join(TaskId(task).to_string()).join("0"), vec![1; len]).unwrap();
        }

        fn size(&self) -> usize {
            let found = rustix::fs::statvfs(&self.0).unwrap();
            (found.f_blocks * found.f_frsize - SLACK_BYTES) as usize
        }
    }

    impl Drop for Mounted {
        fn drop(&mut self) {
            unmount(&self.0).unwrap();
        }
    }

    #[test]
    fn the_tmpfs_has_a_size_and_grows_only_for_what_ran_before() {
        let (tmpfs, project) = (Mounted::new(), "shop".parse().unwrap());
        SecretMemory::with_default(&tmpfs.0, MIB as u64);
        assert_eq!(tmpfs.size(), MIB);
        fs::write(tmpfs.0.with_file_name(SIZE_FILE), (2 * MIB).to_string()).unwrap();
        let memory = SecretMemory::with_default(&tmpfs.0, MIB as u64);
        assert_eq!(tmpfs.size(), 2 * MIB);
        assert!(memory.reserve(&project, TaskId(1), 0, 8 * MIB, true).is_err());
        memory.reserve(&project, TaskId(1), 0, 8 * MIB, false).unwrap();
        tmpfs.write(1, 8 * MIB);
        assert_eq!(tmpfs.size(), 8 * MIB);
    }

    #[test]
    fn what_an_earlier_version_has_mounted_can_be_replaced_even_after_a_reboot() {
        let (tmpfs, project) = (Mounted::new(), "shop".parse().unwrap());
        tmpfs.write(1, 2 * MIB);
        SecretMemory::with_default(&tmpfs.0, MIB as u64);
        fs::remove_dir_all(tmpfs.0.join(TaskId(1).to_string())).unwrap();
        let memory = SecretMemory::with_default(&tmpfs.0, MIB as u64);
        let fits = [2, 3, 4].map(|task| memory.reserve(&project, TaskId(task), 0, 2 * MIB, true).is_ok());
        assert_eq!((fits, tmpfs.size()), ([true, true, false], 8 * MIB));
    }

    #[test]
    fn it_can_also_be_replaced_if_the_upgrade_took_effect_at_a_reboot() {
        let (tmpfs, project) = (Mounted::new(), "shop".parse().unwrap());
        let memory = SecretMemory::with_default(&tmpfs.0, MIB as u64);
        memory.reserve(&project, TaskId(1), 0, MIB / 2, false).unwrap();
        assert_eq!(tmpfs.size(), MIB, "what is within its share raises nothing");
        memory.reserve(&project, TaskId(1), 1, 3 * MIB / 2, false).unwrap();
        let fits = [2, 3].map(|task| memory.reserve(&project, TaskId(task), 0, 2 * MIB, true).is_ok());
        assert_eq!((fits, tmpfs.size()), ([true, false], 8 * MIB));
    }
}
