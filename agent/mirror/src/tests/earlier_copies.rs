//! A standby copy that version 0.3.0 wrote is whole, and the next pass builds on it.

use super::rig::Rig;
use crate::{Source, is_complete, settle};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/fixtures/standby-91f1dd58.tar.gz");

#[test]
fn a_copy_of_an_earlier_release_is_whole_and_can_be_renewed() {
    let mut rig = Rig::new();
    let root = rig.root();
    rig.sh(&format!("mkdir -m 700 {0}; tar -C {0} --numeric-owner -xzf '{FIXTURE}'", root.display()));
    let before = rig.copied_tree();
    let stamp = settle(&root).unwrap().expect("the copy is whole");
    assert!(is_complete(&root, stamp.generation).unwrap());
    assert_eq!(rig.copied_tree(), before);

    rig.sh("cp -a $COPY/p_a .; grep -x saved p_a/row; echo later >p_a/row");
    rig.sources = vec![Source::whole("p_a", rig.path("p_a"))];
    rig.generation = stamp.generation + 1;
    let unchanged_bytes = rig.path("p_a/noise").metadata().unwrap().len();
    assert!(rig.pass() < unchanged_bytes / 2);
}
