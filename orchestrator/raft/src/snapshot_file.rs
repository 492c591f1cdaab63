//! The bytes of one snapshot: read in pieces when it is sent, put together when it is received.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::codec;

/// A snapshot's bytes, in a file that stays readable even when it is removed from the directory.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    file: Arc<File>,
}

impl SnapshotFile {
    pub(super) fn of(file: File) -> SnapshotFile {
        SnapshotFile { file: Arc::new(file) }
    }

    pub(super) fn open(path: &Path) -> io::Result<SnapshotFile> {
        File::open(path).map(SnapshotFile::of)
    }

    /// Verifies the snapshot's checksum. Blocks.
    pub(super) fn check(&self) -> io::Result<()> {
        codec::intact(&self.read_all()?).map(drop).map_err(io::Error::other)
    }

    /// The file size in bytes. Blocks.
    pub fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Whether nothing is in it yet. Blocks.
    pub fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Reads a piece to be sent; fewer bytes than asked for only at the end. Blocks.
    pub fn read_piece(&self, offset: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        let left = self.len()?.saturating_sub(offset);
        let mut piece = vec![0; max_bytes.min(usize::try_from(left).unwrap_or(usize::MAX))];
        self.file.read_exact_at(&mut piece, offset)?;
        Ok(piece)
    }

    /// Adds a piece that was received. Blocks.
    pub fn append(&self, piece: &[u8]) -> io::Result<()> {
        self.file.write_all_at(piece, self.len()?)
    }

    pub(super) fn read_all(&self) -> io::Result<Vec<u8>> {
        self.read_piece(0, usize::MAX)
    }
}
