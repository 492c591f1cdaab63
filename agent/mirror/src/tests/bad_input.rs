//! Limits, other versions and malformed messages are refused, and the copy stays as it was.

use std::borrow::Cow;
use std::io::{ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::{fs, thread};

use super::rig::{Disk, Rig};
use crate::codec::{Encode, Record, checksum};
use crate::index::{Attributes, Entry, Index, MAX_DEPTH, MAX_LIST_BYTES, MIN_BLOCK_BYTES};
use crate::link::{CHANGES, Change, DIGEST, DONE, Link};
use crate::{Size, receive, settle};

fn entry(mode: u32, size: u64) -> Entry {
    Entry {
        attributes: Attributes { mode, size, ..Attributes::default() },
        block_bytes: MIN_BLOCK_BYTES,
        ..Entry::default()
    }
}

#[test]
fn malformed_changes_are_refused() {
    let rig = Rig::new();
    rig.pass();
    let refuses = |changes: &[Change<'_>], text| {
        let ((near, far), mut batch) = (UnixStream::pair().unwrap(), Vec::new());
        changes.iter().for_each(|change| change.encode(&mut batch));
        let error = thread::scope(|scope| {
            scope.spawn(|| receive(&rig.root(), far).unwrap_err());
            let link = Link::open(near, &rig.cancel).unwrap();
            link.expect(DIGEST).unwrap();
            link.send(CHANGES, &batch).and_then(|()| link.expect(DONE)).unwrap_err()
        });
        assert!(error.to_string().contains(text), "{error}");
        rig.assert_holds(&rig.tree());
    };
    for path in ["", "..", "a/../../x", "a//x", "a/x\0", &"x".repeat(256), rig.path("x").to_str().unwrap()] {
        refuses(&[Change::Link(0, path.as_bytes())], "path is malformed");
    }
    let file = |id, size| Change::Entry(id, Cow::Owned(entry(0o100600, size)));
    refuses(&[Change::Block(9, u64::MAX, b"x")], "out of range");
    refuses(&[file(9, u64::MAX)], "out of range");
    refuses(&[Change::Block(9, 0, b"xx"), file(9, 1)], "does not match the size");
    refuses(&[file(0, 1)], "changed its file type");
}

#[test]
fn a_path_below_a_symlink_is_refused() {
    let mut index = Index::empty().unwrap();
    for (id, path, mode) in [(0, "a", 0o40700), (1, "a/link", 0o120777), (2, "a/link/x", 0o100600)] {
        index.validate().unwrap();
        index.paths.push(path.as_bytes(), id).unwrap();
        index.entries.insert(id, &entry(mode, 0)).unwrap();
    }
    index.validate().unwrap_err();
}

#[test]
fn other_versions_are_refused() {
    let rig = Rig::new();
    rig.pass();
    let (mut near, far) = UnixStream::pair().unwrap();
    near.write_all(b"WHMIRRL\x02").unwrap();
    assert_eq!(receive(&rig.root(), far).unwrap_err().kind(), ErrorKind::Unsupported);
    let head = b"WHMIRRD\x02";
    fs::write(rig.root().join("head"), [&head[..], &checksum(head)].concat()).unwrap();
    assert_eq!(settle(&rig.root()).unwrap_err().kind(), ErrorKind::Unsupported);
    assert!(rig.try_pass().unwrap_err().to_string().contains("ctl cluster upgrade"));
    assert_eq!(rig.copied_tree(), rig.tree());
}

#[test]
fn deep_trees_missing_sources_and_bad_names_are_refused() {
    let mut rig = Rig::new();
    let deepest = rig.path(&"a/".repeat(MAX_DEPTH));
    fs::create_dir_all(&deepest).unwrap();
    rig.pass();
    let before = rig.tree();
    fs::write(deepest.join("x"), "").unwrap();
    assert!(rig.try_pass().unwrap_err().to_string().contains("at most 128 levels"));
    rig.sh("rmdir b");
    assert_eq!(rig.try_pass().unwrap_err().kind(), ErrorKind::NotFound);
    for name in ["a", "..", "x/y"] {
        rig.sources[1].name = name.into();
        assert_eq!(rig.try_pass().unwrap_err().kind(), ErrorKind::InvalidInput);
    }
    rig.assert_holds(&before);
}

#[test]
fn paths_that_would_take_too_much_memory_are_refused() {
    let rig = Rig::on(Disk::tmpfs("64m"), Disk::tmpfs("64m"));
    let deep = rig.path("a").join(format!("{}/", "d".repeat(250)).repeat(15));
    fs::create_dir_all(&deep).unwrap();
    rig.pass();
    let before = rig.tree();
    (0..=MAX_LIST_BYTES / (15 * 251)).for_each(|i| fs::write(deep.join(i.to_string()), "").unwrap());
    assert_eq!(Size::of_sources(&rig.sources, &rig.path("state")), Size::Large);
    assert_eq!(Size::of_sources(&rig.sources[1..], &rig.path("state")), Size::Small);
    let error = rig.try_pass().unwrap_err();
    assert!(error.to_string().contains("may take at most 4 MiB"), "{error}");
    rig.assert_holds(&before);
}

#[test]
fn an_index_has_the_bytes_that_earlier_versions_wrote() {
    let record = Record::new(|out| {
        out.extend([7; 192]);
        out.number(2).string(b"a").number(0).string(b"a/f").number(300).number(2);
        entry(0o40700, 0).encode(out.number(0));
        entry(0o100600, 5).encode(out.number(0).number(300));
        out.number(1).number(0).extend([9; 16]);
    });
    let (mut index, _) = Index::decode(&record.bytes).unwrap();
    let file = index.entry(300).unwrap();
    assert_eq!(file.blocks, [(0, [9; 16])]);
    (0..10).for_each(|_| index.entries.insert(300, &file).unwrap());
    assert_eq!(index.encode().bytes, record.bytes);
}
