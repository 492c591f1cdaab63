//! Finds the file systems that Docker and the agent use, and reads how full they are.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct FileSystem {
    /// The first of our directories that is on it.
    pub dir: PathBuf,
    pub device: u64,
    pub size_bytes: u64,
    /// Without what is reserved for root.
    pub free_bytes: u64,
    pub used_bytes: u64,
    pub inodes: u64,
    pub free_inodes: u64,
}

impl FileSystem {
    pub(crate) fn of(dir: &Path) -> Option<FileSystem> {
        FileSystem::on(device(dir)?, dir)
    }

    fn on(device: u64, dir: &Path) -> Option<FileSystem> {
        let disk = rustix::fs::statvfs(dir).ok()?;
        Some(FileSystem {
            dir: dir.to_owned(),
            device,
            size_bytes: disk.f_blocks * disk.f_frsize,
            free_bytes: disk.f_bavail * disk.f_frsize,
            used_bytes: disk.f_blocks.saturating_sub(disk.f_bfree) * disk.f_frsize,
            inodes: disk.f_files,
            free_inodes: disk.f_favail,
        })
    }
}

/// The directories that may each be on a file system of their own.
#[derive(Debug, Clone, Default)]
pub(crate) struct Directories {
    pub agent: PathBuf,
    /// `None` until Docker has answered.
    pub docker: Option<PathBuf>,
    /// The root of containerd, if Docker keeps its images there and has run a container.
    pub containerd: Option<PathBuf>,
}

impl Directories {
    /// Each file system once, Docker's first. `None` is one that cannot be read.
    pub(crate) fn file_systems(&self) -> Vec<Option<FileSystem>> {
        let volumes = self.docker.as_ref().map(|dir| dir.join("volumes"));
        let optional = [volumes.as_deref(), self.containerd.as_deref()].into_iter().flatten().map(Some);
        let mut found: Vec<Option<FileSystem>> = Vec::new();
        for (at, dir) in [self.docker.as_deref(), Some(self.agent.as_path())].into_iter().chain(optional).enumerate() {
            match dir.and_then(|dir| Some((device(dir)?, dir))) {
                Some((device, _)) if found.iter().flatten().any(|known| known.device == device) => {}
                Some((device, dir)) => found.push(FileSystem::on(device, dir)),
                None if at < 2 => found.push(None),
                None => {}
            }
        }
        found
    }

    /// Docker does not tell where containerd's root is, but the mounts of its containers do.
    pub(crate) fn look_for_containerd(&mut self) {
        if let (Some(docker), Ok(mounts)) = (&self.docker, std::fs::read("/proc/self/mountinfo")) {
            self.containerd = containerd_root(&String::from_utf8_lossy(&mounts), docker);
        }
    }
}

pub(super) fn device(path: &Path) -> Option<u64> {
    Some(path.metadata().ok()?.dev())
}

fn containerd_root(mounts: &str, docker_dir: &Path) -> Option<PathBuf> {
    let path = |escaped: &str| PathBuf::from(escaped.replace("\\040", " "));
    mounts.lines().find_map(|line| {
        line.split(' ').nth(4).filter(|mount_point| path(mount_point).starts_with(docker_dir))?;
        let upper = line.split([' ', ',']).find_map(|option| option.strip_prefix("upperdir="))?;
        Some(path(upper.split_once("/io.containerd.snapshotter.")?.0))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_container_of_this_engine_tells_where_containerd_is() {
        let mount = |at: &str, upper: &str| format!("79 75 0:45 / {at} rw - overlay overlay rw,upperdir={upper},a=b\n");
        let snapshot = "io.containerd.snapshotter.v1.overlayfs/snapshots/3/fs";
        let others = mount("/run/k3s/rootfs", &format!("/k3s/{snapshot}"))
            + &mount("/docker/overlay2/a/merged", "/docker/overlay2/a/diff");
        assert_eq!(containerd_root(&others, Path::new("/docker")), None);
        let all = others + &mount("/docker/rootfs/overlayfs/b", &format!("/big\\040disk/{snapshot}"));
        assert_eq!(containerd_root(&all, Path::new("/docker")), Some("/big disk".into()));
    }

    #[test]
    fn a_shared_disk_is_listed_once_and_that_of_a_silent_docker_is_unknown() {
        let dir = tempfile::tempdir().unwrap();
        let mut dirs = Directories { agent: dir.path().to_owned(), ..Default::default() };
        let known = |dirs: &Directories| Vec::from_iter(dirs.file_systems().iter().map(Option::is_some));
        assert_eq!(known(&dirs), [false, true]);
        dirs.docker = Some(dir.path().to_owned());
        assert_eq!(known(&dirs), [true]);
    }
}
