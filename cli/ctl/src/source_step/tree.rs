//! Checks the listing of a commit's files before any is written. A few kilobytes of Git objects can stand for terabytes.

use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;

use crate::exit::Failure;
use crate::output::size;

/// For all files together, and for the download.
pub(super) const CHECKOUT_MAX_BYTES: u64 = 2 << 30;
/// Of files and directories.
const ENTRIES_MAX: usize = 200_000;
const ENTRY_MAX_BYTES: u64 = 4_000;
const SUBMODULES_MAX: usize = 1_000;

/// Reads the output of `git ls-tree -r -t -l -z`, and returns the paths of the submodules.
pub(super) fn check(listing: impl Read) -> Result<Vec<PathBuf>, Failure> {
    let (mut listing, mut entry, mut bytes, mut submodules) = (BufReader::new(listing), Vec::new(), 0_u64, Vec::new());
    let too_large = |what: String| {
        Failure::refused(format!("the commit has {what}")).hint("deploy it from a pipeline with `ctl apply` instead")
    };
    for _ in 0..=ENTRIES_MAX {
        entry.clear();
        if (&mut listing).take(ENTRY_MAX_BYTES).read_until(0, &mut entry)? == 0 {
            return Ok(submodules);
        }
        let text = entry.strip_suffix(&[0]).map(String::from_utf8_lossy);
        let text = text.ok_or_else(|| too_large(format!("a path of about {ENTRY_MAX_BYTES} bytes or more")))?;
        let (facts, path) = text.split_once('\t').unwrap_or_default();
        match Vec::from_iter(facts.split_whitespace())[..] {
            [_, "blob", _, size] => bytes = bytes.saturating_add(size.parse().unwrap_or(u64::MAX)),
            [_, "commit", ..] if submodules.len() == SUBMODULES_MAX => {
                return Err(too_large(format!("more than {SUBMODULES_MAX} submodules")));
            }
            [_, "commit", ..] => submodules.push(path.into()),
            _ => {}
        }
        if bytes > CHECKOUT_MAX_BYTES {
            return Err(too_large(format!("more than {} of files", size::bytes(CHECKOUT_MAX_BYTES))));
        }
    }
    Err(too_large(format!("more than {ENTRIES_MAX} files and directories")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_refused_beyond_each_limit() {
        let file = |size: u64, path: &str| format!("100644 blob 0a {size:7}\t{path}\0");
        let refusal =
            |listing: String| check(listing.as_bytes()).err().map(|failure| failure.message).unwrap_or_default();
        assert_eq!(refusal(file(1, "a").repeat(ENTRIES_MAX)), "");
        assert!(refusal("040000 tree 0a -\td\0".repeat(ENTRIES_MAX + 1)).contains("files and directories"));
        assert_eq!(refusal(file(CHECKOUT_MAX_BYTES, "a")), "");
        assert!(refusal(file(CHECKOUT_MAX_BYTES, "a") + &file(1, "b")).ends_with(" of files"));
        assert!(refusal(file(1, &"a/".repeat(ENTRY_MAX_BYTES as usize))).contains("a path"));
        let submodule = "160000 commit 0a -\tvendor/lib\0";
        assert_eq!(check(submodule.as_bytes()).unwrap(), [PathBuf::from("vendor/lib")]);
        assert!(refusal(submodule.repeat(SUBMODULES_MAX + 1)).contains("submodules"));
    }
}
