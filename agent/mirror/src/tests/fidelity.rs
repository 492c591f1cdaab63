//! The copy equals the sources, and costs no more than their changes.

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::{UnixListener, UnixStream};

use rustix::fs::{XattrFlags, inotify, setxattr};

use super::rig::{Disk, Hooks, NO_LIMIT, Rig, age};
use super::trees::{Random, write_at};
use crate::{Mode, Stamp, settle};

#[test]
fn random_edits_between_passes_and_between_rounds_are_copied() {
    let (rig, mut random) = (Rig::on(Disk::ext4("64m"), Disk::ext4("64m")), Random(1));
    for pass in 0..120 {
        random.edit(&rig.sources[pass % 2].dir, 15);
        match random.below(12) {
            0 => rig.sh("rm -rf state"),
            1..=3 => age(),
            _ => {}
        }
        let mut holds = [pass % 20 != 0, true].into_iter();
        let edit = || random.edit(&rig.sources[pass % 2].dir, 15);
        rig.with(Hooks(edit, || Ok(holds.next().unwrap())), NO_LIMIT).unwrap();
        rig.assert_holds(&rig.tree());
    }
    assert!(rig.tree().len() > 10);
}

#[test]
fn capabilities_acls_and_special_files_are_kept() {
    let rig = Rig::on(Disk::ext4("16m"), Disk::ext4("16m"));
    rig.sh("noise 50000 >a/tool; chown 7:8 a a/tool; chmod 6751 a a/tool; mknod a/null c 1 3; mkfifo a/fifo");
    rig.sh("touch -d 1960-01-01 b/old; touch -d 2200-01-01 b/new");
    let set = |path, name, words: &[u32]| {
        let value: Vec<_> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
        setxattr(rig.path(path), name, &value, XattrFlags::empty()).unwrap();
    };
    let acl = [2, 0x7_0001, !0, 0x5_0002, 1234, 0x5_0004, !0, 0x5_0010, !0, 0x20, !0];
    set("a", "system.posix_acl_default", &acl);
    set("a/tool", "system.posix_acl_access", &acl);
    for round in 0..2 {
        write_at(&rig.path("a/tool"), 0, &[round]);
        set("a/tool", "security.capability", &[0x200_0001, 1 << 10, 0, 0, 0]);
        // A directory that was moved in has not inherited the ACL, and neither may its copy.
        rig.sh(&format!("mkdir {round}; mv {round} a"));
        rig.pass();
    }
    let _socket = UnixListener::bind(rig.path("a/socket")).unwrap();
    rig.try_pass().unwrap();
    assert!(!rig.copy("a/socket").exists());
}

#[test]
fn only_changed_blocks_are_sent_whatever_happens_to_names_and_state() {
    let rig = Rig::new();
    rig.sh("mkdir a/dir; noise 9000000 >a/dir/table");
    assert!(rig.pass() > 9_000_000);
    let events = [
        "cp -a state stale",
        "cp a/dir/table a/new; mv a/new a/dir/table",
        "rm -r state",
        "cp stale/* state",
        "noise 99 >state/index",
        "noise 99 >state/seen",
        "mv a/dir a/moved",
    ];
    for (event, i) in events.into_iter().zip(0..) {
        write_at(&rig.path("a/dir/table"), i * 1_450_000, b"changed");
        rig.sh(event);
        assert!((16_384..18_000).contains(&rig.pass()), "{event}");
    }
}

#[test]
fn an_unchanged_pass_opens_no_file_and_writes_no_index() {
    let rig = Rig::new();
    rig.sh("for i in $(seq 300); do echo $i >a/$i; done");
    age();
    rig.pass();
    let watch = inotify::init(inotify::CreateFlags::NONBLOCK).unwrap();
    inotify::add_watch(&watch, rig.path("a/1"), inotify::WatchFlags::OPEN).unwrap();
    rig.sh("stat -c '%i %z' state/* $COPY/../index-* >before");
    assert!(rig.try_pass().unwrap().sent_bytes < 100);
    assert_eq!(rustix::io::ioctl_fionread(&watch), Ok(0));
    rig.sh("stat -c '%i %z' state/* $COPY/../index-* | cmp - before");
    rig.sh("touch -r a/1 time; echo 2 >a/1; touch -r time a/1");
    rig.pass();
}

#[test]
fn a_huge_sparse_file_stays_sparse() {
    let rig = Rig::new();
    rig.sh("truncate -s 4T a/sparse");
    write_at(&rig.path("a/sparse"), 1 << 41, b"middle");
    assert_eq!(rig.try_pass().unwrap().bytes, 1 << 42);
    let (copy, mut middle) = (File::open(rig.copy("a/sparse")).unwrap(), [0; 6]);
    copy.read_exact_at(&mut middle, 1 << 41).unwrap();
    let stat = copy.metadata().unwrap();
    assert_eq!((&middle, stat.len(), stat.blocks()), (b"middle", 1 << 42, 32));
}

#[test]
fn the_stamp_follows_the_sources_and_the_mode() {
    let mut rig = Rig::new();
    assert_eq!(settle(&rig.root()).unwrap(), None);
    rig.sh("echo 1 >a/x; echo 2 >b/x");
    let b = rig.sources.split_off(1);
    rig.over(Mode::Rough, UnixStream::pair().unwrap()).unwrap();
    assert_eq!(
        settle(&rig.root()).unwrap(),
        Some(Stamp { generation: 1, is_consistent: false, names: vec!["a".into()] })
    );
    (rig.sources, rig.generation) = (b, 2);
    rig.pass();
    assert_eq!(
        settle(&rig.root()).unwrap(),
        Some(Stamp { generation: 2, is_consistent: true, names: vec!["b".into()] })
    );
}

#[test]
fn symlinks_are_followed_on_neither_side() {
    let rig = Rig::new();
    rig.sh("mkdir outside a/dir; echo secret >outside/x; chmod 755 outside; echo 1 >a/dir/x");
    rig.pass();
    for swap in ["rm -r $COPY/a/dir; ln -s $PWD/outside $COPY/a/dir", "rm -r a/dir; ln -s $PWD/outside a/dir"] {
        rig.sh(swap);
        rig.pass();
        assert_eq!(fs::read(rig.path("outside/x")).unwrap(), b"secret\n");
        assert_eq!(rig.path("outside").metadata().unwrap().mode(), 0o40755);
    }
    // This is what a round meets if the swap comes after its walk.
    assert!(crate::inode::Inode::dir(&rig.path("a")).unwrap().below("dir/x").is_err());
}

#[test]
fn an_excluded_directory_stays_empty_and_an_excluded_file_is_left_out() {
    let mut rig = Rig::new();
    rig.sh("mkdir -p a/cache/x a/deep/cache b/cache; touch a/cache/x/1 a/deep/cache/2 a/log a/log2 b/cache/3; chown 7 a/cache");
    rig.pass();
    rig.sources[0].excluded = vec!["cache".to_owned(), "log".to_owned(), "absent".to_owned()];
    rig.try_pass().unwrap();
    rig.sh("rm -r a/log; touch -r $COPY/a a; touch -r a/cache time; rm -r a/cache/x; touch -r time a/cache");
    rig.assert_holds(&rig.tree());
}
