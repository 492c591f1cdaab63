//! The scratch directories of a step, the limits of its processes, and the chroot in which a commit's files are read.
//!
//! # Guarantees
//! In the jail, every path and link leads into the checkout or to an empty `/tmp`. The node's files, `/proc` and Docker's
//! socket do not exist there, and the process has neither root nor any capability to get out.
//!
//! # Assumptions
//! Nothing opens `/dev/urandom`. In a static program the crate `getrandom` would, unless `packaging/dist` has built it.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{PermissionsExt, chown, lchown};
use std::path::{Path, PathBuf};

use proto::id::ProjectName;
use proto::source::Scheme;
use rustix::fs::Mode;
use rustix::process::{Gid, Resource, Rlimit, Signal, Uid};

use super::tree::CHECKOUT_MAX_BYTES;
use crate::exit::{Exit, Failure, FailureKind};

/// A user and group that distributions give to nobody, so no other process of the host can read the credentials.
const UNUSED_ID: u32 = 65_432;
/// `ssh` refuses to run as a user that the host does not know.
const NOBODY: u32 = 65_534;
const NICENESS: i32 = 10;

#[derive(Debug)]
pub(super) struct Scratch {
    disk: PathBuf,
    /// In the jail. BuildKit caches a build context by its path, so that has the project's name.
    checkout: PathBuf,
    /// For credentials and settings, in memory.
    pub home: PathBuf,
    /// The user and group of `git` and `ssh`.
    pub user: u32,
}

/// The node's fault, and not the commit's.
pub(super) fn of_node(what: &str) -> impl FnOnce(io::Error) -> Failure {
    move |error| {
        let failure = Failure::new(Exit::Unreachable, format!("the node cannot {what}: {error}"));
        match error.raw_os_error() == Some(rustix::io::Errno::PERM.raw_os_error()) {
            true => failure
                .of_kind(FailureKind::NodeUnfit)
                .hint("its agent needs the capabilities CAP_SYS_CHROOT, CAP_SETUID and CAP_SETGID"),
            false => failure,
        }
    }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, Permissions::from_mode(mode))
}

impl Scratch {
    pub(super) fn prepare(
        disk: &Path,
        memory: &Path,
        project: &ProjectName,
        scheme: Scheme,
    ) -> Result<Scratch, Failure> {
        let checkout = Path::new("/checkout").join(project.as_str());
        let user = if scheme == Scheme::Ssh { NOBODY } else { UNUSED_ID };
        let scratch = Scratch { disk: disk.to_owned(), checkout, home: memory.join("home"), user };
        let prepare = || {
            limit_process()?;
            let own = [scratch.home.clone(), scratch.repository(), scratch.work_tree()].map(|dir| (dir, user));
            for (own, user) in own.into_iter().chain([(scratch.root().join("tmp"), UNUSED_ID)]) {
                std::fs::create_dir_all(&own)?;
                set_mode(&own, 0o700)?;
                chown(&own, Some(user), Some(user))?;
            }
            set_mode(disk, 0o711).and_then(|()| set_mode(memory, 0o711))
        };
        prepare().map_err(of_node("prepare a directory for the repository"))?;
        Ok(scratch)
    }

    /// Outside the jail, so that `.git` can get into no image and no upload.
    pub(super) fn repository(&self) -> PathBuf {
        self.disk.join("git")
    }

    pub(super) fn work_tree(&self) -> PathBuf {
        self.root().join(self.checkout.strip_prefix("/").unwrap_or(&self.checkout))
    }

    fn root(&self) -> PathBuf {
        self.disk.join("jail")
    }

    /// Writes a file that only `git` and `ssh` can read.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<PathBuf, Failure> {
        let path = self.home.join(name);
        let write = || {
            let mut file = std::fs::File::options().write(true).create_new(true).open(&path)?;
            file.set_permissions(Permissions::from_mode(0o600))?;
            std::os::unix::fs::fchown(&file, Some(self.user), Some(self.user))?;
            io::Write::write_all(&mut file, text.as_bytes())
        };
        write().map_err(of_node("write the settings for git"))?;
        Ok(path)
    }

    /// Returns the checkout's path in the jail. The process must have no other thread: a user id belongs to a thread.
    pub(super) fn enter_jail(self) -> Result<PathBuf, Failure> {
        let enter = || {
            set_mode(&self.disk, 0o700)?;
            std::fs::remove_dir_all(&self.home).and_then(|()| std::fs::remove_dir_all(self.repository()))?;
            set_mode(&self.work_tree(), 0o755)?;
            chown_to_root(self.work_tree())?;
            std::os::unix::fs::chroot(self.root()).and_then(|()| std::env::set_current_dir("/"))?;
            let (user, group) = (Uid::from_raw(UNUSED_ID), Gid::from_raw(UNUSED_ID));
            rustix::thread::set_thread_groups(&[])?;
            rustix::thread::set_thread_res_gid(group, group, group)?;
            rustix::thread::set_thread_res_uid(user, user, user)?;
            // A change of the user clears it.
            rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
            Ok(())
        };
        enter().map_err(of_node("confine ctl to the checkout"))?;
        Ok(self.checkout)
    }
}

/// All of this is inherited by `git`.
fn limit_process() -> io::Result<()> {
    // Files keep their modes in images and uploads, and the agent's own mask would make them unreadable there.
    rustix::process::umask(Mode::from_raw_mode(0o022));
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_no_new_privs(true)?;
    for (resource, limit) in [(Resource::Fsize, CHECKOUT_MAX_BYTES), (Resource::Core, 0)] {
        rustix::process::setrlimit(resource, Rlimit { current: Some(limit), maximum: Some(limit) })?;
    }
    // These two only yield to production, so a host that refuses them can still deploy.
    let _ = rustix::process::nice(NICENESS);
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(())
}

/// Uploads keep their owner, who should be root as after a clone on the host. ctl then cannot change the checkout.
fn chown_to_root(top: PathBuf) -> io::Result<()> {
    let mut waiting = vec![top];
    while let Some(path) = waiting.pop() {
        lchown(&path, Some(0), Some(0))?;
        if path.symlink_metadata()?.is_dir() {
            for entry in std::fs::read_dir(path)? {
                waiting.push(entry?.path());
            }
        }
    }
    Ok(())
}
