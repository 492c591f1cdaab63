//! Limits, other versions and malformed messages are refused, and the copy stays as it was.

use std::borrow::Cow;
use std::io::{ErrorKind, Write};
use std::os::unix::net::UnixStream;
use std::{fs, thread};

use super::rig::Rig;
use crate::codec::checksum;
use crate::index::{Attributes, Entry, Index, MAX_DEPTH, MIN_BLOCK_BYTES};
use crate::link::{CHANGES, Change, DIGEST, DONE, Link};
use crate::{receive, settle};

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
        index.paths.insert(path.as_bytes().into(), id);
        index.entries.insert(id, entry(mode, 0).into());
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
