//! The format of a volume archive, and whether one is complete. tar itself does not miss the rest of a cut archive.
//!
//! Ours is a tar archive that any tar can read, with two additions. It begins with a pax global header, `start_mark`,
//! and after tar's own end it has `end_mark`: a block with the SHA-256 of all that precedes it, and two blocks of zeros.
//! An archive without the start mark is plain tar, and only its structure can be checked.

use sha2::{Digest, Sha256};
use std::io::{self, Read};

const BLOCK_BYTES: usize = 512;
const END_MARK_BYTES: usize = 3 * BLOCK_BYTES;
/// A pax record begins with its own length.
const COMMENT: &[u8] = b"35 comment=wherry-volume-archive-1\n";
/// tar pads its end to a record, which has 10 KiB by default. Many more zeros mean that the rest was never written.
const PADDING_MAX_BYTES: usize = 64 * 1024;
const CUT: &str = "the archive is incomplete";

pub(super) fn start_mark() -> Vec<u8> {
    let mut header = tar::Header::new_ustar();
    header.as_old_mut().name[..17].copy_from_slice(b"pax_global_header");
    header.set_entry_type(tar::EntryType::XGlobalHeader);
    header.set_size(COMMENT.len() as u64);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header.set_cksum();
    let mut mark = [header.as_bytes(), COMMENT].concat();
    mark.resize(2 * BLOCK_BYTES, 0);
    mark
}

pub(super) fn end_mark(hash: Sha256) -> Vec<u8> {
    let mut mark = format!("wherry-volume-end sha256={}\n", proto::digest::hex(&hash.finalize())).into_bytes();
    mark.resize(END_MARK_BYTES, 0);
    mark
}

/// Reads an archive until it is known to be complete or not. Blocks.
pub(super) fn verify(mut archive: impl Read) -> Result<(), String> {
    let (mark, mut start) = (start_mark(), Vec::new());
    archive.by_ref().take(mark.len() as u64).read_to_end(&mut start).map_err(|error| error.to_string())?;
    let whole = start.as_slice().chain(archive);
    let verified = if start == mark { verify_checksum(whole) } else { verify_structure(whole) };
    verified.map_err(|error| error.to_string())
}

fn verify_checksum(mut archive: impl Read) -> io::Result<()> {
    let (mut hash, mut tail) = (Sha256::new(), Vec::new());
    while archive.by_ref().take(PADDING_MAX_BYTES as u64).read_to_end(&mut tail)? > 0 {
        hash.update(tail.drain(..tail.len().saturating_sub(END_MARK_BYTES)));
    }
    match tail == end_mark(hash) {
        true => Ok(()),
        false if tail.starts_with(b"wherry-volume-end") => Err(io::Error::other("the archive's checksum is wrong")),
        false => Err(io::Error::other(format!("{CUT}: the end marker is missing"))),
    }
}

fn verify_structure(archive: impl Read) -> io::Result<()> {
    let unreadable = |_| io::Error::other(format!("{CUT}, or is not an uncompressed tar archive"));
    let mut archive = tar::Archive::new(archive);
    let entries = archive.entries()?.try_fold(0_u64, |count, entry| entry.map(|_| count + 1)).map_err(unreadable)?;
    // The reader has stopped after the first of the two blocks of zeros, or at the end of the input.
    let mut rest = Vec::new();
    archive.into_inner().take(PADDING_MAX_BYTES as u64 + 1).read_to_end(&mut rest)?;
    Err(io::Error::other(match rest.len() {
        _ if entries == 0 => "the archive has no files".to_owned(),
        ..BLOCK_BYTES => format!("{CUT}: the tar end-of-archive marker is missing"),
        _ if rest.iter().any(|byte| *byte != 0) => "the archive is damaged: there is data after its end".to_owned(),
        length if length > PADDING_MAX_BYTES => {
            format!(
                "{CUT}: the file ends with far more zero bytes than a normal tar archive, as after an \
             interrupted download; copy or create the archive again"
            )
        }
        _ => return Ok(()),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its files end in zeros, as those of a database do.
    fn plain() -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for name in 0..40 {
            let (mut header, mut content) = (tar::Header::new_gnu(), vec![7; 100]);
            content.resize(4_096, 0);
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, name.to_string(), content.as_slice()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    fn ours() -> Vec<u8> {
        let body = [start_mark(), plain()].concat();
        [body.clone(), end_mark(Sha256::new_with_prefix(body))].concat()
    }

    #[test]
    fn an_archive_that_is_cut_at_any_block_is_refused() {
        for whole in [ours(), plain()] {
            assert_eq!(verify(whole.as_slice()), Ok(()));
            for length in (0..whole.len()).step_by(BLOCK_BYTES) {
                assert!(verify(&whole[..length]).is_err(), "cut at {length} of {}", whole.len());
            }
        }
    }

    #[test]
    fn an_archive_whose_rest_was_never_written_is_refused() {
        for mut archive in [ours(), plain()] {
            archive[20 * 4_608..].fill(0);
            assert!(verify(archive.as_slice()).unwrap_err().starts_with(CUT));
        }
    }

    #[test]
    fn one_changed_byte_in_ours_is_noticed() {
        let mut archive = ours();
        archive[2_000] ^= 1;
        assert!(verify(archive.as_slice()).unwrap_err().contains("checksum"));
    }
}
