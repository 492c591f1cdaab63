//! Two sources, a sender's state and a mirror, on file systems of their own.

use std::io::Result;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};
use std::{fs, thread};

use tempfile::TempDir;

use super::trees::{Tree, tree};
use crate::receiver::STEPS_UNTIL_CRASH;
use crate::{Mode, Report, Source, Writers, data_dir, receive, send, settle};

pub const NO_LIMIT: Duration = Duration::from_secs(3600);

pub fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Lets files become old enough for their times to be trusted.
pub fn age() {
    thread::sleep(Duration::from_millis(40));
}

/// A file system in memory, so that syncs do not wait for the machine's other work.
pub struct Disk(TempDir);

impl Disk {
    fn mount(options: &[&str], make_image: impl FnOnce(&Path)) -> Self {
        let disk = Self(TempDir::new_in("/dev/shm").unwrap());
        fs::create_dir(disk.path()).unwrap();
        make_image(&disk.image());
        run(Command::new("mount").args(options).arg(disk.image()).arg(disk.path()));
        disk
    }

    pub fn tmpfs(size: &str) -> Self {
        Self::mount(&["-t", "tmpfs", "-o", &format!("size={size}")], |_| {})
    }

    pub fn ext4(size: &str) -> Self {
        let options = ["-q", "-b4096", "-I256"];
        Self::mount(&["-oloop"], |image| run(Command::new("/sbin/mkfs.ext4").args(options).arg(image).arg(size)))
    }

    /// Has only what reached the device.
    pub fn after_power_cut(&self) -> Self {
        Self::mount(&["-oloop"], |image| run(Command::new("cp").arg(self.image()).arg(image)))
    }

    fn image(&self) -> PathBuf {
        self.0.path().join("image")
    }

    pub fn path(&self) -> PathBuf {
        self.0.path().join("mounted")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        _ = rustix::mount::unmount(self.path(), rustix::mount::UnmountFlags::DETACH);
    }
}

/// What to do on pause and on resume.
pub struct Hooks<P, R>(pub P, pub R);

impl<P: FnMut(), R: FnMut() -> Result<bool>> Writers for Hooks<P, R> {
    fn pause(&mut self) -> Result<Option<Instant>> {
        self.0();
        Ok(Some(Instant::now()))
    }

    fn resume(&mut self) -> Result<bool> {
        self.1()
    }
}

pub struct Rig {
    pub near: Disk,
    pub far: Disk,
    pub sources: Vec<Source>,
    pub generation: u64,
    pub crash_at: usize,
    pub cancel: AtomicBool,
}

impl Rig {
    pub fn new() -> Self {
        Self::on(Disk::ext4("64m"), Disk::tmpfs("64m"))
    }

    pub fn on(near: Disk, far: Disk) -> Self {
        let sources = ["a", "b"].map(|name| Source::whole(name, near.path().join(name))).to_vec();
        sources.iter().for_each(|source| fs::create_dir(&source.dir).unwrap());
        Self { near, far, sources, generation: 1, crash_at: usize::MAX, cancel: AtomicBool::new(false) }
    }

    pub fn path(&self, path: &str) -> PathBuf {
        self.near.path().join(path)
    }

    pub fn root(&self) -> PathBuf {
        self.far.path().join("mirror")
    }

    pub fn copy(&self, path: &str) -> PathBuf {
        data_dir(&self.root()).join(path)
    }

    /// Runs a shell script beside the sources. `$COPY` is the mirror's data directory.
    pub fn sh(&self, script: &str) {
        let script = format!("noise() {{ head -c $1 /dev/urandom; }}; {script}");
        run(Command::new("sh").args(["-ec", &script]).env("COPY", self.copy("")).current_dir(self.near.path()));
    }

    pub fn over(&self, mode: Mode<'_>, (near, far): (UnixStream, UnixStream)) -> Result<Report> {
        thread::scope(|scope| {
            let receiver = scope.spawn(|| {
                STEPS_UNTIL_CRASH.set(self.crash_at);
                receive(&self.root(), far)
            });
            let sent = send(&self.sources, &self.path("state"), mode, self.generation, near, &self.cancel);
            match receiver.join() {
                Ok(received) => assert!(sent.is_err() || received.unwrap().generation == self.generation),
                Err(cause) => assert!(sent.is_err() && cause.downcast_ref() == Some(&"crash")),
            }
            sent
        })
    }

    pub fn with(&self, mut writers: impl Writers, max_pause: Duration) -> Result<Report> {
        self.over(Mode::Paused { writers: &mut writers, max_pause }, UnixStream::pair()?)
    }

    pub fn try_pass(&self) -> Result<Report> {
        self.with(Hooks(|| {}, || Ok(true)), NO_LIMIT)
    }

    /// Makes a pass, checks the copy, and returns the bytes sent.
    #[track_caller]
    pub fn pass(&self) -> u64 {
        let report = self.try_pass().unwrap();
        self.assert_holds(&self.tree());
        report.sent_bytes
    }

    pub fn tree(&self) -> Tree {
        tree(self.sources.iter().map(|source| source.dir.clone()))
    }

    pub fn copied_tree(&self) -> Tree {
        tree(fs::read_dir(self.copy("")).unwrap().map(|entry| entry.unwrap().path()))
    }

    /// Compares before `settle`, whose repairs could hide a mistake.
    #[track_caller]
    pub fn assert_holds(&self, wanted: &Tree) {
        let copied = self.copied_tree();
        assert_eq!(copied.symmetric_difference(wanted).collect::<Vec<_>>(), Vec::<&String>::new());
        assert_eq!(fs::read_dir(self.root()).unwrap().count(), 3, "only the data, the head and one index remain");
        assert!(settle(&self.root()).unwrap().is_some());
    }
}
