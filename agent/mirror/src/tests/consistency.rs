//! The copy is that of one instant, and the writers are always resumed.

use std::cell::{Cell, RefCell};
use std::io::{BufRead, BufReader, Error, Write};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{fs, thread};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use super::rig::{Disk, Hooks, NO_LIMIT, Rig, age, run};
use super::trees::{Random, Tree, write_at};
use crate::Writers;

struct Python(Child);

impl Python {
    fn start(rig: &Rig, script: &str) -> Self {
        let mut command = Command::new("python3");
        command.args(["-uc", script]).current_dir(rig.path("a")).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut python = Self(command.spawn().unwrap());
        python.step();
        python
    }

    /// Sends a line, and waits for one.
    fn step(&mut self) {
        writeln!(self.0.stdin.as_mut().unwrap()).unwrap();
        BufReader::new(self.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    }

    fn copy_while_stopped(&self, rig: &Rig) {
        let (pid, mut paused) = (Pid::from_child(&self.0), Tree::new());
        let stop = || {
            kill_process(pid, Signal::STOP).unwrap();
            assert!(waitpid(Some(pid), WaitOptions::UNTRACED).unwrap().unwrap().1.stopped());
            paused = rig.tree();
        };
        rig.with(Hooks(stop, || Ok(kill_process(pid, Signal::CONT).is_ok())), NO_LIMIT).unwrap();
        rig.assert_holds(&paused);
    }
}

impl Drop for Python {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}

const MAP: &str = "
import itertools, mmap
f = open('map', 'w+b'); f.truncate(1 << 18); m = mmap.mmap(f.fileno(), 0)
";

#[test]
fn writes_to_a_dirty_mapped_page_are_copied() {
    for (disk, other_files) in [(Disk::ext4("16m"), 1), (Disk::ext4("16m"), 300), (Disk::tmpfs("16m"), 1)] {
        let rig = Rig::on(disk, Disk::tmpfs("16m"));
        rig.sh(&format!("cd b; touch $(seq {other_files})"));
        let mut python = Python::start(&rig, &format!("{MAP}while True: input(); m[0] += 1; print()"));
        age();
        let write = || {
            python.step();
            age();
        };
        // This write changes the times only if the round has synced.
        rig.with(Hooks(write, || Ok(true)), NO_LIMIT).unwrap();
        rig.assert_holds(&rig.tree());
        // This one changes no time, because the pause has not synced.
        python.step();
        rig.pass();
    }
}

#[test]
fn a_busy_mapping_is_copied() {
    let rig = Rig::new();
    let python =
        Python::start(&rig, &format!("{MAP}print()\nfor i in itertools.count(): m[i * 4099 % len(m)] = i % 251"));
    for _ in 0..5 {
        age();
        python.copy_while_stopped(&rig);
    }
}

#[test]
fn sqlite_in_wal_mode_keeps_its_sum() {
    let write = "
import itertools, sqlite3
db = sqlite3.connect('db')
db.executescript('pragma journal_mode=wal; pragma synchronous=off; pragma wal_autocheckpoint=50; create table t(n, pad)')
db.executemany('insert into t values(0, randomblob(900))', [()] * 500)
for i in itertools.count(1):
    db.executemany('update t set n = n + ? where rowid = ?', [(i, i % 500 + 1), (-i, i * 7 % 499 + 1)])
    db.commit()
    if i == 1: print()
";
    let check = "
import sqlite3
for i in range(8):
    db = sqlite3.connect(f'copy{i}/db')
    assert db.execute('pragma integrity_check').fetchone() == ('ok',)
    assert db.execute('select sum(n), count(*), max(n) > 0 from t').fetchone() == (0, 500, 1)
";
    let rig = Rig::new();
    let python = Python::start(&rig, write);
    for i in 0..8 {
        python.copy_while_stopped(&rig);
        rig.sh(&format!("test -s $COPY/a/db-wal; cp -a $COPY/a copy{i}"));
    }
    run(Command::new("python3").args(["-c", check]).current_dir(rig.near.path()));
}

#[test]
fn two_sources_are_copied_at_one_instant_while_files_come_and_go() {
    let rig = &Rig::new();
    rig.sh("mkdir a/churn; touch a/count b/count");
    thread::scope(|scope| {
        // The writer stops when this is dropped, also by a failed assertion.
        let turn = Arc::new(Mutex::new(Random(2)));
        let weak = Arc::downgrade(&turn);
        scope.spawn(move || {
            for (turn, count) in std::iter::from_fn(|| weak.upgrade()).zip(0u64..) {
                thread::sleep(Duration::from_micros(20));
                let mut random = turn.lock().unwrap();
                write_at(&rig.path("a/count"), 0, &count.to_le_bytes());
                random.edit(&rig.path("a/churn"), 5);
                write_at(&rig.path("b/count"), 0, &count.to_le_bytes());
            }
        });
        for _ in 0..60 {
            let (guard, mut paused) = (RefCell::new(None), Tree::new());
            let pause = || {
                guard.replace(Some(turn.lock().unwrap()));
                paused = rig.tree();
            };
            rig.with(Hooks(pause, || Ok(guard.take().is_some())), NO_LIMIT).unwrap();
            rig.assert_holds(&paused);
            assert_eq!(fs::read(rig.copy("a/count")).unwrap(), fs::read(rig.copy("b/count")).unwrap());
        }
    });
}

#[test]
fn a_failed_pause_is_resumed_and_commits_nothing() {
    let rig = Rig::new();
    rig.pass();
    let before = rig.tree();
    rig.sh("echo new >a/x");
    let fails = |pause: &dyn Fn(), holds: Option<bool>, limit, tries, text| {
        let resumes = Cell::new(0);
        let resume = || {
            resumes.update(|count| count + 1);
            holds.ok_or(Error::other("no engine"))
        };
        let error = rig.with(Hooks(pause, resume), limit).unwrap_err().to_string();
        assert!(error.contains(text), "{error}");
        assert_eq!(resumes.get(), tries);
        rig.assert_holds(&before);
    };
    fails(&|| {}, Some(true), Duration::ZERO, 3, "`x-wherry: {max_pause: 5s}` on the volume");
    fails(&|| {}, Some(false), NO_LIMIT, 3, "did not stay paused");
    fails(&|| {}, None, NO_LIMIT, 1, "no engine");
    fails(&|| rig.sh("rm -r b; mkdir b"), Some(true), NO_LIMIT, 1, "was replaced");
    fails(&|| rig.cancel.store(true, Ordering::Relaxed), Some(true), NO_LIMIT, 1, "cancelled");
}

/// A walk always takes too long for a pause of no length, and these writers let it last nevertheless.
struct Untimed<P, R>(P, R);

impl<P: FnMut(), R: FnMut()> Writers for Untimed<P, R> {
    fn pause(&mut self) -> std::io::Result<Option<Instant>> {
        self.0();
        Ok(None)
    }

    fn resume(&mut self) -> std::io::Result<bool> {
        self.1();
        Ok(true)
    }
}

fn library() -> Rig {
    let rig = Rig::new();
    rig.sh("for d in 1 2 3 4; do mkdir -p a/photos/$d; for f in $(seq 30); do echo $f >a/photos/$d/$f; done; done
        mkdir a/db; echo 0 >a/db/file; ln a/db/file a/photos/1/link");
    age();
    rig.pass();
    rig
}

#[test]
fn idle_directories_are_checked_after_the_pause() {
    // Each of these is done once, before or after the first pause. `true` if that pause must count.
    let cases = [
        ("echo 2 >>a/db/file; mkdir a/db/new; touch a/db/new/x", "echo 3 >>a/db/file; rm -r a/db/new", true),
        (":", ":", true),
        ("echo x >>a/photos/3/7", ":", false),
        (":", "echo x >>a/photos/3/7", false),
        ("rm a/photos/3/7", ":", false),
        (":", "rm a/photos/3/7", false),
        (":", "rm -r a/photos", false),
        (":", "mv a/photos a/old; touch a/photos", false),
        ("mv a/photos/3/7 a/db/7", ":", false),
        (":", "touch b/first", false),
    ];
    for (before, after, counts) in cases {
        let (rig, pauses, mut paused) = (library(), Cell::new(0), Tree::new());
        rig.sh("echo 1 >>a/db/file");
        let pause = || {
            rig.sh(if pauses.replace(pauses.get() + 1) == 0 { before } else { ":" });
            paused = rig.tree();
        };
        let resume = || rig.sh(if pauses.get() == 1 { after } else { ":" });
        rig.with(Untimed(pause, resume), Duration::ZERO).unwrap();
        rig.assert_holds(&paused);
        assert_eq!(pauses.get() == 1, counts, "`{before}`, then `{after}`");
    }
}

#[test]
fn a_library_that_changes_everywhere_needs_a_longer_pause() {
    let (rig, pauses) = (library(), Cell::new(0));
    rig.sh("mkdir -p b/1 b/2 b/3; touch b/1/x b/2/x b/3/x");
    age();
    rig.pass();
    let whole = rig.tree();
    let resume = || rig.sh(&format!("echo x >>b/{}/x", pauses.replace(pauses.get() + 1) + 1));
    let error = rig.with(Untimed(|| {}, resume), Duration::ZERO).unwrap_err().to_string();
    assert!(error.contains("\"b/3/x\"") && error.contains("max_pause: 5s"), "{error}");
    rig.assert_holds(&whole);
}
