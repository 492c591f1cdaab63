//! The modification times of an upload's files: when each was deployed with its present content. All of this blocks.
//!
//! They travel beside the archive, as a list of stamps in base64. There is a stamp for each file, in the archive's order.
//! With more files than stamps, a hash of its path gives each file a stamp, and files that share one change their time
//! together. The reasons are in docs/decisions/0057-times-of-uploaded-files.md.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto_model::digest::hash_u64;
use ring::digest::{Context, SHA256};
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use crate::layer::Hashing;
use crate::platform::with_slashes;
use crate::tree::{Tree, at, unchanged};

/// A stamp is 4 bytes of seconds since 1970, big-endian, and then a hash of its files' paths and contents.
const STAMP_BYTES: usize = 4 + HASH_BYTES;
const HASH_BYTES: usize = 5;
const ENCODED_STAMP_BYTES: usize = STAMP_BYTES / 3 * 4;
/// A time that is further ahead came from a wrong clock, and later changes do not follow it into the future.
const CLOCK_SKEW_SECONDS: u32 = 24 * 3600;

/// The times of `tree`, in at most `max_bytes`, with hashes that are keyed by `key`.
///
/// What is unchanged since the newest of the `earlier` lists keeps its time. The rest gets `now`, or the second after
/// the last change if that is later.
pub fn next(tree: &Tree, earlier: &[String], key: &str, now: u32, max_bytes: usize) -> io::Result<String> {
    let lists = earlier.iter().map(|times| BTreeMap::from_iter(decode(times)));
    let known = lists.max_by_key(|list| list.values().max().copied()).unwrap_or_default();
    let plausible = known.values().filter(|time| **time < now.saturating_add(CLOCK_SKEW_SECONDS));
    let changed_at = plausible.map(|time| time + 1).fold(now, u32::max);

    let count = tree.files.min((max_bytes / ENCODED_STAMP_BYTES).max(1));
    let mut hashes = vec![Context::new(&SHA256); count];
    for (position, (path, listed)) in tree.regular_files().enumerate() {
        let (whole, mut content) = (tree.on_disk(path), Hashing::new(io::sink()));
        let read = File::open(&whole).and_then(|mut file| io::copy(&mut file, &mut content).and(file.metadata()));
        read.and_then(|after| unchanged(listed, &after)).map_err(at(&whole))?;
        let text = format!("{key}\0{}\0{}\0", with_slashes(path), content.finish().1);
        hashes[stamp_of(tree, position, path, count)].update(text.as_bytes());
    }
    let mut stamps = Vec::new();
    for digest in hashes.into_iter().map(Context::finish) {
        let hash = &digest.as_ref()[..HASH_BYTES];
        stamps.extend(known.get(hash).unwrap_or(&changed_at).to_be_bytes());
        stamps.extend(hash);
    }
    Ok(STANDARD.encode(stamps))
}

/// Gives the files of an unpacked upload their times. No link within it is followed.
pub fn set(content: &Path, times: &str) -> io::Result<()> {
    let stamps = decode(times);
    if stamps.is_empty() {
        return Ok(());
    }
    let tree = Tree::list(content, &[])?;
    tree.regular_files().enumerate().try_for_each(|(position, (path, _))| {
        let (_, seconds) = stamps[stamp_of(&tree, position, path, stamps.len())];
        File::open(tree.on_disk(path))?.set_modified(UNIX_EPOCH + Duration::from_secs(seconds.into()))
    })
}

/// Which of `count` stamps a file has.
fn stamp_of(tree: &Tree, position: usize, path: &Path, count: usize) -> usize {
    if tree.files <= count { position } else { (hash_u64(&with_slashes(path)) % count as u64) as usize }
}

/// Each stamp's hash and time. A malformed list has none.
fn decode(times: &str) -> Vec<(Vec<u8>, u32)> {
    let bytes = STANDARD.decode(times).unwrap_or_default();
    let stamps = bytes.chunks(STAMP_BYTES).filter_map(<[u8]>::split_first_chunk);
    stamps.map(|(time, hash)| (hash.to_vec(), u32::from_be_bytes(*time))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layer::decompressed;
    use crate::tree::{Keep, unpack};
    use proto_model::limits::UPLOAD_TIMES_MAX_BYTES;
    use std::fs;
    use std::os::unix::fs::{MetadataExt, symlink};

    /// Deploys a fresh checkout of `files`, and returns their times in a task. `times` is what the release has.
    fn deploy(times: &mut String, now: u32, files: &[(&str, &str)]) -> Vec<i64> {
        let (checkout, task, mut archive) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap(), Vec::new());
        fs::create_dir(checkout.path().join("css")).unwrap();
        files.iter().for_each(|(name, text)| fs::write(checkout.path().join(name), text).unwrap());
        let tree = Tree::list(checkout.path(), &[]).unwrap().with_directories(&["cache".into()]);
        tree.pack(Keep::Little, &mut archive).unwrap();
        *times = next(&tree, std::slice::from_ref(times), "key", now, UPLOAD_TIMES_MAX_BYTES).unwrap();
        let content = unpack(&mut decompressed(&archive[..]).unwrap(), task.path()).unwrap();
        set(&content, times).unwrap();
        files.iter().map(|(name, _)| fs::metadata(content.join(name)).unwrap().mtime()).collect()
    }

    #[test]
    fn a_time_advances_exactly_when_the_content_changes() {
        let (times, style) = (&mut String::new(), ("css/main", "red"));
        assert_eq!(deploy(times, 100, &[style, ("page", "A")]), [100, 100]);
        assert_eq!(deploy(times, 200, &[style, ("page", "B")]), [100, 200]);
        assert_eq!(deploy(times, 300, &[style, ("page", "A")]), [100, 300]);
        assert_eq!(deploy(times, 400, &[style, ("page", "A"), ("about", "A")]), [100, 300, 400]);
        assert_eq!(deploy(times, 500, &[("page", "A")]), [300]);
    }

    #[test]
    fn no_clock_hides_a_change() {
        let times = &mut String::new();
        let steps = [(100, "a"), (100, "b"), (50, "c"), (9_000_000, "d"), (200, "e")];
        assert_eq!(steps.map(|(now, text)| deploy(times, now, &[("page", text)])[0]), [100, 101, 102, 9_000_000, 200]);
    }

    #[test]
    fn past_the_limit_a_change_takes_a_few_other_files_along() {
        let (times, names) = (&mut String::new(), Vec::from_iter((0..1100).map(|number| number.to_string())));
        let mut files = Vec::from_iter(names.iter().map(|name| (name.as_str(), "")));
        deploy(times, 100, &files);
        files[7].1 = "edited";
        files.push(("0-new", ""));
        let after = deploy(times, 200, &files);
        assert_eq!((after[7], after[1100], times.len()), (200, 200, UPLOAD_TIMES_MAX_BYTES));
        assert!(after.iter().filter(|time| **time != 100).count() < 10);
    }

    #[test]
    fn a_single_file_gets_its_time_and_the_target_of_a_link_does_not() {
        let (file, dir) = (tempfile::NamedTempFile::new().unwrap(), tempfile::tempdir().unwrap());
        let with = |key| next(&Tree::list(file.path(), &[]).unwrap(), &[], key, 100, 0).unwrap();
        assert_ne!(with("key"), with("another key"));
        symlink(file.path(), dir.path().join("link")).unwrap();
        set(dir.path(), &with("key")).unwrap();
        set(file.path(), "not base64").unwrap();
        assert!(fs::metadata(file.path()).unwrap().mtime() > 100);
        set(file.path(), &with("key")).unwrap();
        assert_eq!(fs::metadata(file.path()).unwrap().mtime(), 100);
    }
}
