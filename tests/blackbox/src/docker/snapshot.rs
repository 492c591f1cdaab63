//! What a provider's panel does to a host: it powers the host off and on, takes a snapshot, puts one back, and makes a
//! clone from one.

use std::path::Path;
use std::process::Command;

use rustix::process::{Signal, kill_process};

use super::clock::{WallClock, remove_shared_memory};
use super::cluster::Cluster;
use super::dev::{Said, gone};
use super::host::Host;
use super::private_engine::PrivateEngine;
use super::until_true;
use crate::scratch::unmount_below;

/// What a snapshot holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Wherry's directory alone.
    Wherry,
    /// Also Docker's volumes.
    Volumes,
    /// Also Docker's whole directory, with its id, containers and volumes.
    Engine,
}

/// A copy of a host's directories, as a power loss would leave them.
#[derive(Debug)]
pub struct Snapshot {
    dir: tempfile::TempDir,
    scope: Scope,
    /// The directory of the host that it was taken from. Real hosts all use the same paths.
    origin: String,
}

impl Snapshot {
    /// Copies the directory of Wherry's programs, which lies in `engine.beside()`, and what else is in scope.
    #[track_caller]
    pub fn take(engine: &PrivateEngine, wherry: &Path, scope: Scope) -> Snapshot {
        let dir = tempfile::Builder::new().prefix("wherry-snapshot-").tempdir().expect("a temporary directory");
        let programs = engine.processes_naming(wherry);
        let signal = |signal| {
            for pid in &programs {
                let _ = kill_process(*pid, signal);
            }
        };
        signal(Signal::STOP);
        copy(wherry, &dir.path().join("wherry"));
        match scope {
            Scope::Wherry => {}
            Scope::Volumes => copy(&engine.data().join("volumes"), &dir.path().join("volumes")),
            Scope::Engine => copy(&engine.data(), &dir.path().join("engine")),
        }
        signal(Signal::CONT);
        Snapshot { dir, scope, origin: engine.beside().display().to_string() }
    }

    /// Replaces the directories of a host whose programs do not run.
    #[track_caller]
    pub fn write_to(&self, engine: &mut PrivateEngine, wherry: &Path) {
        let (saved, here) = (self.dir.path(), engine.beside().display().to_string());
        let is_clone = here != self.origin;
        replace(&saved.join("wherry"), wherry);
        if is_clone {
            rewrite_paths(wherry, &self.origin, &here);
        }
        match self.scope {
            Scope::Wherry => {}
            Scope::Volumes => engine.while_off(|data| replace(&saved.join("volumes"), &data.join("volumes"))),
            Scope::Engine => engine.while_off(|data| {
                for name in entries(&saved.join("engine")) {
                    // Each private engine has its own namespace in containerd, so a clone keeps its own images there.
                    if !(is_clone && name.starts_with("containerd")) {
                        replace(&saved.join("engine").join(&name), &data.join(&name));
                    }
                }
            }),
        }
    }
}

impl Host {
    /// Kills Wherry's programs. Docker and its containers keep running, so that a test sees who touches them.
    #[track_caller]
    pub fn power_off(&self) {
        kill_programs(&self.engine, Path::new(&self.path("")));
    }

    /// Runs `wherry cluster WORDS --keep-flags`, as after a reboot.
    #[track_caller]
    pub fn power_on(&self, words: &[&str]) -> Said {
        self.cluster(&[words, &["--keep-flags"]].concat())
    }

    /// The host may be running: its programs are paused meanwhile.
    #[track_caller]
    pub fn snapshot(&self, scope: Scope) -> Snapshot {
        Snapshot::take(&self.engine, Path::new(&self.path("")), scope)
    }

    /// Powers the host off, and gives it the directories of a snapshot, which may be another host's. If the snapshot
    /// holds more than Wherry's directory, the containers are killed, and Docker restarts.
    #[track_caller]
    pub fn put_back(&mut self, snapshot: &Snapshot) {
        self.power_off();
        let wherry = self.path("");
        snapshot.write_to(&mut self.engine, Path::new(&wherry));
    }

    /// Gives a wall clock of their own to the commands and programs that start on this host from now on.
    #[track_caller]
    pub fn own_clock(&mut self) -> WallClock {
        let clock = WallClock::in_file(self.engine.beside().join("clock"));
        self.variables.extend(clock.variables());
        clock
    }
}

impl Cluster {
    /// Starts a host's programs as after a reboot: `init` on the first host, and `join` without a token on the others.
    #[track_caller]
    pub fn power_on(&self, at: usize) -> Said {
        let server = Cluster::address(0).to_string();
        self.hosts[at].power_on(&if at == 0 { vec!["init"] } else { vec!["join", &server] })
    }

    /// Adds a host with its own address and MAC address, and the directories of a snapshot. It is powered off.
    /// Returns its index.
    #[track_caller]
    pub fn add_clone(&mut self, snapshot: &Snapshot) -> usize {
        let first = &self.hosts[0];
        let mut clone = Host::bare(first.engine.options());
        clone.variables.retain(|variable| first.variables.contains(variable));
        clone.put_back(snapshot);
        self.plug(clone);
        self.hosts.len() - 1
    }
}

/// Kills the programs that work in the directory `wherry`, and waits until they are gone.
#[track_caller]
pub fn kill_programs(engine: &PrivateEngine, wherry: &Path) {
    // The agent may start a data plane between the listing and its own end.
    until_true("the host's programs have ended", || {
        let programs = engine.processes_naming(wherry);
        for pid in &programs {
            let _ = kill_process(*pid, Signal::KILL);
            remove_shared_memory(*pid);
        }
        until_true("they are gone", || programs.iter().all(|pid| gone(*pid)));
        programs.is_empty()
    });
}

/// Leaves out what is mounted below, such as the containers' file systems and secrets.
#[track_caller]
fn copy(from: &Path, to: &Path) {
    let output = Command::new("cp").env("LC_ALL", "C").arg("-axT").args([from, to]).output().expect("cp starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    // Docker and the containers may remove files meanwhile.
    assert!(to.exists() && errors.lines().all(|line| line.ends_with("No such file or directory")), "cp: {errors}");
}

#[track_caller]
fn replace(from: &Path, to: &Path) {
    unmount_below(to);
    if to.is_dir() {
        std::fs::remove_dir_all(to).expect("nothing writes there");
    }
    copy(from, to);
}

fn entries(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

/// Makes saved flags name the clone's directory and engine. Process ids are removed: on this machine, they would name
/// the original's programs.
fn rewrite_paths(dir: &Path, old: &str, new: &str) {
    for name in entries(dir) {
        let path = dir.join(&name);
        let Ok(kind) = path.symlink_metadata() else { continue };
        if kind.is_dir() {
            rewrite_paths(&path, old, new);
        } else if name == "pid" || name.ends_with(".pid") {
            std::fs::remove_file(path).expect("a writable directory");
        } else if kind.is_file()
            && let Ok(text) = std::fs::read_to_string(&path)
            && text.contains(old)
        {
            std::fs::write(path, text.replace(old, new)).expect("a writable file");
        }
    }
}
