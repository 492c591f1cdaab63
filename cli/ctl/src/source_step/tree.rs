//! Checks the listing of a commit's files before any is written. A few kilobytes of Git objects can stand for terabytes.

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use crate::exit::Failure;
use crate::output::size;

/// For all files together, and for the download.
pub(super) const CHECKOUT_MAX_BYTES: u64 = 2 << 30;
/// Of files and directories.
const ENTRIES_MAX: usize = 200_000;
const ENTRY_MAX_BYTES: u64 = 4_000;
const SUBMODULES_MAX: usize = 1_000;

/// What a commit, its submodules and their Git LFS files have taken so far.
#[derive(Debug, Default)]
pub(super) struct Usage {
    bytes: u64,
    entries: usize,
    submodules: usize,
}

pub(super) fn too_large(what: &str) -> Failure {
    Failure::refused(format!("the commit has {what}")).hint("deploy it from a pipeline with `ctl apply` instead")
}

impl Usage {
    /// Takes nothing if the bytes do not fit.
    pub(super) fn add_bytes(&mut self, bytes: u64) -> Result<(), Failure> {
        let sum = Some(self.bytes.saturating_add(bytes)).filter(|sum| *sum <= CHECKOUT_MAX_BYTES);
        self.bytes =
            sum.ok_or_else(|| too_large(&format!("more than {} of files", size::bytes(CHECKOUT_MAX_BYTES))))?;
        Ok(())
    }

    /// Reads the output of `git ls-tree -r -t -l -z`, and returns the path and the commit of each submodule.
    pub(super) fn add_tree(&mut self, listing: impl Read) -> Result<Vec<(PathBuf, String)>, Failure> {
        let (mut listing, mut entry, mut submodules) = (BufReader::new(listing), Vec::new(), Vec::new());
        while (&mut listing).take(ENTRY_MAX_BYTES).read_until(0, &mut entry)? > 0 {
            let text = entry.strip_suffix(&[0]).map(String::from_utf8_lossy);
            let text = text.ok_or_else(|| too_large(&format!("a path of about {ENTRY_MAX_BYTES} bytes or more")))?;
            let (facts, _) = text.split_once('\t').unwrap_or_default();
            match Vec::from_iter(facts.split_whitespace())[..] {
                _ if self.entries == ENTRIES_MAX => {
                    return Err(too_large(&format!("more than {ENTRIES_MAX} files and directories")));
                }
                [_, "blob", _, size] => self.add_bytes(size.parse().unwrap_or(u64::MAX))?,
                [_, "commit", ..] if self.submodules == SUBMODULES_MAX => {
                    return Err(too_large(&format!("more than {SUBMODULES_MAX} submodules")));
                }
                [_, "commit", commit, ..] => {
                    self.submodules += 1;
                    // The listing's own bytes, which need not be UTF-8, name the directory that git makes.
                    let path = entry.get(facts.len() + 1..entry.len() - 1).unwrap_or_default();
                    submodules.push((OsStr::from_bytes(path).into(), commit.to_owned()));
                }
                _ => {}
            }
            self.entries += 1;
            entry.clear();
        }
        Ok(submodules)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_refused_beyond_each_limit() {
        let file = |size: u64, path: &str| format!("100644 blob 0a {size:7}\t{path}\0");
        let refusal = |listing: String| {
            Usage::default().add_tree(listing.as_bytes()).err().map(|failure| failure.message).unwrap_or_default()
        };
        assert_eq!(refusal(file(1, "a").repeat(ENTRIES_MAX)), "");
        assert!(refusal("040000 tree 0a -\td\0".repeat(ENTRIES_MAX + 1)).contains("files and directories"));
        assert_eq!(refusal(file(CHECKOUT_MAX_BYTES, "a")), "");
        assert!(refusal(file(CHECKOUT_MAX_BYTES, "a") + &file(1, "b")).ends_with(" of files"));
        assert!(refusal(file(1, &"a/".repeat(ENTRY_MAX_BYTES as usize))).contains("a path"));
        let submodule = "160000 commit 0a -\tvendor/lib\0";
        let mut usage = Usage::default();
        assert_eq!(usage.add_tree(submodule.as_bytes()).unwrap(), [("vendor/lib".into(), "0a".to_owned())]);
        let odd = usage.add_tree(&b"160000 commit 0a -\t\xff\0"[..]).unwrap();
        assert_eq!(odd[0].0.as_os_str().as_bytes(), [0xff]);
        // A submodule's own files count with the commit's.
        usage.add_tree(file(CHECKOUT_MAX_BYTES, "a").as_bytes()).unwrap();
        usage.add_tree(file(1, "b").as_bytes()).unwrap_err();
        assert!(refusal(submodule.repeat(SUBMODULES_MAX + 1)).contains("submodules"));
    }
}
