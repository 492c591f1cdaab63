//! The cgroup of limited builds, for Docker's drivers `cgroupfs` (version 1 and 2) and `systemd`.
//!
//! It is at the top of the hierarchy, so that its CPU weight counts against all containers and services together.

use proto::id::NodeId;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use crate::history::kernel;

const ROOT: &str = "/sys/fs/cgroup";
/// A dash in its name would put it below another slice.
const SLICE: &str = "wherrybuilds.slice";
/// A tenth of the default, in both versions.
const CPU_WEIGHT: u32 = 10;
const CPU_SHARES: u32 = 102;
/// Left to the host and to containers that grow during the build. No build gets less than this.
const RESERVE_BYTES: u64 = 256 << 20;
const SYSTEMD_WITHIN: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) enum BuildCgroup {
    Slice,
    /// Removed when it is dropped.
    Directory(String),
}

impl BuildCgroup {
    pub(super) async fn create(node: NodeId, driver: &str, memory_bytes: u64) -> Result<BuildCgroup, String> {
        let created = match driver {
            "systemd" => limit_slice(memory_bytes).await.map(|()| BuildCgroup::Slice),
            "cgroupfs" => {
                let name = format!("wherry-builds-{node}");
                let cgroup = BuildCgroup::Directory(name.clone());
                limit_directory(Path::new(ROOT), &name, memory_bytes).map(|()| cgroup)
            }
            _ => return Err("the node's Docker Engine uses no cgroups".to_owned()),
        };
        created.map_err(|error| format!("the node cannot set up a cgroup: {error}"))
    }

    /// Always a path: BuildKit makes its cgroups itself, whatever Docker's driver is.
    pub(super) fn parent(&self) -> String {
        match self {
            BuildCgroup::Slice => format!("/{SLICE}"),
            BuildCgroup::Directory(name) => format!("/{name}"),
        }
    }
}

impl Drop for BuildCgroup {
    /// A cgroup that still has a process stays, with its limits, and the next build uses it again.
    fn drop(&mut self) {
        if let BuildCgroup::Directory(name) = self {
            subdirectories(Path::new(ROOT)).chain([ROOT.into()]).for_each(|hierarchy| remove(&hierarchy.join(&name)));
        }
    }
}

fn subdirectories(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path())
}

fn remove(cgroup: &Path) {
    subdirectories(cgroup).for_each(|child| remove(&child));
    let _ = std::fs::remove_dir(cgroup);
}

/// systemd owns the hierarchy, and would undo limits that it does not know of.
async fn limit_slice(memory_bytes: u64) -> io::Result<()> {
    let (memory, cpu) = (format!("MemoryMax={memory_bytes}"), format!("CPUWeight={CPU_WEIGHT}"));
    systemctl(&["start", SLICE]).await?;
    systemctl(&["set-property", "--runtime", SLICE, &memory, "MemorySwapMax=0", &cpu]).await?;
    // systemd applies a property a moment later, and without a word if it cannot.
    let files = [format!("{ROOT}/{SLICE}/memory.max"), format!("{ROOT}/memory/{SLICE}/memory.limit_in_bytes")];
    let limit = |file: &String| std::fs::read_to_string(file).ok()?.trim().parse::<u64>().ok();
    for _ in 0..20 {
        if files.iter().filter_map(limit).any(|limit| limit.abs_diff(memory_bytes) < 1 << 20) {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Err(io::Error::other(format!("systemd has not limited the memory of {SLICE}")))
}

async fn systemctl(words: &[&str]) -> io::Result<()> {
    let mut systemctl = tokio::process::Command::new("systemctl");
    systemctl.args(words).env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(SYSTEMD_WITHIN, systemctl.output()).await??;
    let said = || io::Error::other(format!("systemctl: {}", String::from_utf8_lossy(&output.stderr).trim()));
    output.status.success().then_some(()).ok_or_else(said)
}

fn limit_directory(root: &Path, name: &str, memory_bytes: u64) -> io::Result<()> {
    let is_version_2 = root.join("cgroup.controllers").exists();
    let set = |controller: &str, file: &str, value: &dyn ToString| {
        let dir = if is_version_2 { root.join(name) } else { root.join(controller).join(name) };
        let written = std::fs::create_dir_all(&dir).and_then(|()| std::fs::write(dir.join(file), value.to_string()));
        written.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", dir.join(file).display())))
    };
    // A build that swaps would take the disk from production. Not every kernel can prevent that.
    if is_version_2 {
        let _ = std::fs::write(root.join("cgroup.subtree_control"), "+memory +cpu");
        let _ = set("memory", "memory.swap.max", &0);
        set("memory", "memory.max", &memory_bytes)?;
        set("cpu", "cpu.weight", &CPU_WEIGHT)
    } else {
        let _ = set("memory", "memory.swappiness", &0);
        set("memory", "memory.limit_in_bytes", &memory_bytes)?;
        set("cpu", "cpu.shares", &CPU_SHARES)
    }
}

/// What a build can take without pushing anything else out of memory.
pub(super) fn spare_memory() -> u64 {
    spare(&std::fs::read_to_string("/proc/meminfo").unwrap_or_default())
}

fn spare(meminfo: &str) -> u64 {
    let bytes = |key: &str| kernel::sum(meminfo, key) << 10;
    (bytes("MemTotal:") / 2).min(bytes("MemAvailable:").saturating_sub(RESERVE_BYTES)).max(RESERVE_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_gets_what_production_leaves_and_at_most_half() {
        let spare_mib = |available: u64| {
            spare(&format!("MemTotal:  4194304 kB\nMemFree: 1 kB\nMemAvailable: {} kB\n", available << 10)) >> 20
        };
        assert_eq!([4_000, 1_256, 100].map(spare_mib), [2_048, 1_000, 256]);
    }

    #[test]
    fn each_version_of_cgroups_gets_its_own_files() {
        let root = tempfile::tempdir().unwrap();
        let read = |file: &str| std::fs::read_to_string(root.path().join(file)).unwrap();
        limit_directory(root.path(), "b", 7).unwrap();
        assert_eq!(["memory/b/memory.limit_in_bytes", "cpu/b/cpu.shares"].map(read), ["7", "102"]);
        std::fs::write(root.path().join("cgroup.controllers"), "").unwrap();
        limit_directory(root.path(), "b", 7).unwrap();
        assert_eq!(["b/memory.max", "b/memory.swap.max", "b/cpu.weight"].map(read), ["7", "0", "10"]);
    }
}
