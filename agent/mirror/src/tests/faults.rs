//! The mirror stays one whole copy through cut links, crashes, power cuts and full disks.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::thread;

use super::rig::{Disk, Hooks, NO_LIMIT, Rig};
use super::trees::Tree;
use crate::receiver::STEPS_UNTIL_CRASH;
use crate::{Mode, settle, spare_bytes};

/// Copies generation 1, and makes a change of every kind. Returns the trees of generations 1 and 2.
fn two_generations(rig: &mut Rig) -> [Tree; 2] {
    rig.sh("cd a; mkdir dir; noise 70000 >table; noise 40000 >dir/log; echo 1 >x; echo 2 >y; echo 3 >file");
    rig.pass();
    let old = rig.tree();
    rig.sh("cp -a state saved-state; cp -a $COPY/.. saved-mirror; cd a
        noise 30000 >>table; fallocate -p -l 16384 table; ln table link; mv x z; mv y x; mv z y
        rm file; mkdir file; mv dir/log file; truncate -s 20000 file/log; rmdir dir; ln -s file dir; echo 4 >../b/new");
    rig.generation = 2;
    [old, rig.tree()]
}

fn rewind(rig: &Rig) {
    let root = rig.root().display().to_string();
    rig.sh(&format!("rm -r {root}; cp -a saved-mirror {root}; cp saved-state/* state; sync -f {root}"));
}

fn settled_generation(rig: &Rig, trees: &[Tree; 2]) -> u64 {
    let generation = settle(&rig.root()).unwrap().unwrap().generation;
    rig.assert_holds(&trees[generation as usize - 1]);
    generation
}

/// A link that breaks after so many bytes to the receiver, or from it.
fn cut_link(forward: u64, back: u64) -> (UnixStream, UnixStream) {
    let ((near, a), (b, far)) = (UnixStream::pair().unwrap(), UnixStream::pair().unwrap());
    for (from, mut to, limit) in [(a.try_clone().unwrap(), b.try_clone().unwrap(), forward), (b, a, back)] {
        thread::spawn(move || {
            let (mut from, mut buffer) = (from.take(limit), [0; 4096]);
            while from.read(&mut buffer).is_ok_and(|len| len > 0 && to.write_all(&buffer[..len]).is_ok()) {}
            _ = to.shutdown(Shutdown::Write);
        });
    }
    (near, far)
}

#[test]
fn a_cut_link_leaves_the_old_copy_and_a_lost_acknowledgement_costs_nothing() {
    let mut rig = Rig::new();
    let trees = two_generations(&mut rig);
    let fails = |forward, back| rig.over(Mode::Rough, cut_link(forward, back)).is_err();
    let offsets = (0..20).chain((20..38_000).step_by(997)).chain((38_000..40_000).step_by(7));
    let cuts = offsets.take_while(|&offset| fails(offset, u64::MAX)).inspect(|_| rig.assert_holds(&trees[0]));
    assert!(cuts.count() > 60);
    assert_eq!(settled_generation(&rig, &trees), 2);
    rewind(&rig);
    assert!((0..100).any(|offset| fails(u64::MAX, offset) && settled_generation(&rig, &trees) == 2));
    assert!(rig.pass() < 100);
}

/// Crashes the receiver at each step in turn, and calls `then` before the recovery.
fn crash_everywhere(far: Disk, then: impl Fn(&mut Rig)) {
    let mut rig = Rig::on(Disk::tmpfs("8m"), far);
    let (trees, mut generations) = (two_generations(&mut rig), Vec::new());
    for step in 0..200 {
        rig.crash_at = step;
        let is_acknowledged = rig.try_pass().is_ok();
        then(&mut rig);
        generations.push(settled_generation(&rig, &trees));
        if is_acknowledged {
            break;
        }
        rewind(&rig);
    }
    assert!(
        generations.is_sorted() && generations.starts_with(&[1; 5]) && generations.ends_with(&[2; 20]),
        "{generations:?}"
    );
}

#[test]
fn a_crash_at_any_step_and_again_in_recovery_leaves_a_whole_copy() {
    crash_everywhere(Disk::tmpfs("8m"), |rig| {
        let root = rig.root();
        STEPS_UNTIL_CRASH.set(rig.crash_at * 7 % 23);
        _ = std::panic::catch_unwind(|| settle(&root));
        STEPS_UNTIL_CRASH.set(usize::MAX);
    });
}

#[test]
fn a_power_cut_at_any_step_leaves_a_whole_copy() {
    crash_everywhere(Disk::ext4("12m"), |rig| {
        if rig.crash_at % 2 == 0 {
            // Another process's sync commits the journal of ext4, so that our metadata gets ahead of our data.
            File::create(rig.far.path().join(rig.crash_at.to_string())).unwrap().sync_all().unwrap();
        }
        rig.far = rig.far.after_power_cut();
    });
}

#[test]
fn a_crash_in_the_first_pass_leaves_no_copy_or_a_whole_one() {
    let mut rig = Rig::new();
    rig.sh("echo 1 >a/x");
    for step in 0..35 {
        rig.crash_at = step;
        _ = rig.try_pass();
        if settle(&rig.root()).unwrap().is_some() {
            rig.assert_holds(&rig.tree());
        }
        rig.crash_at = usize::MAX;
        rig.pass();
        fs::remove_dir_all(rig.root()).unwrap();
    }
}

#[test]
fn a_committed_pass_is_applied_on_a_disk_that_has_filled_up_since() {
    let mut rig = Rig::on(Disk::tmpfs("8m"), Disk::tmpfs("4m"));
    two_generations(&mut rig);
    rig.sh("noise 900000 >>a/table");
    while !rig.root().join("commit").exists() {
        rig.crash_at = rig.crash_at.wrapping_add(1);
        settle(&rig.root()).unwrap();
        rig.try_pass().unwrap_err();
    }
    fs::write(rig.far.path().join("filler"), vec![1; 4 << 20]).unwrap_err();
    settle(&rig.root()).unwrap();
    rig.assert_holds(&rig.tree());
}

#[test]
fn a_full_receiver_refuses_the_pass_and_frees_its_stage() {
    let rig = Rig::on(Disk::tmpfs("16m"), Disk::tmpfs("4m"));
    // This is more than half of the disk.
    rig.sh("noise 2500000 >a/table");
    rig.pass();
    let (before, spare) = (rig.tree(), spare_bytes(&rig.root()).unwrap());
    // The first change fits into the journal, but could not be applied.
    for change in ["noise 1000000 >>a/table", "noise 6000000 >a/other"] {
        rig.sh(change);
        let error = rig.try_pass().unwrap_err().to_string();
        assert!(error.contains("mirror is too full"), "{error}");
        assert_eq!(spare_bytes(&rig.root()).unwrap(), spare);
        rig.assert_holds(&before);
    }
}

#[test]
fn a_full_sender_refuses_a_large_spool_but_can_still_be_copied() {
    let rig = Rig::on(Disk::tmpfs("4m"), Disk::tmpfs("16m"));
    let error = rig.with(Hooks(|| rig.sh("noise 4100000 >a/table"), || Ok(true)), NO_LIMIT).unwrap_err();
    assert!(error.to_string().contains("state is too full"), "{error}");
    rig.pass();
    assert!(!rig.path("state").exists());
}

#[test]
fn changes_from_outside_are_repaired_or_refused() {
    let rig = Rig::new();
    rig.sh("noise 500000 >b/table; mkdir a/dir; echo 1 >a/dir/x; ln a/dir/x a/y; touch -d 2020-01-01 a/y");
    rig.pass();
    rig.sh("cd $COPY; mkdir -p c a/extra/deep; chmod 0 a/y; chown 5 b");
    settle(&rig.root()).unwrap();
    rig.assert_holds(&rig.tree());
    for damage in ["rm a/y", "echo 2 >a/y", "rm -r a", "cp -a a/y z; mv z a/y", "rm a/y; mkfifo a/y a/extra"] {
        rig.sh(&format!("cd $COPY; {damage}"));
        assert_eq!(settle(&rig.root()).unwrap(), None, "{damage}");
        assert!(rig.pass() < 1000, "{damage}");
    }
    for damage in ["echo >head", "rm head", "rm index-*", "truncate -s 99 index-*", "echo >commit", "rm -r data"] {
        rig.sh(&format!("cd $COPY/..; {damage}"));
        assert!(!matches!(settle(&rig.root()), Ok(Some(_))), "{damage}");
        rig.pass();
    }
}
