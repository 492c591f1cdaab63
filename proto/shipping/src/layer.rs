//! How a layer travels and rests: compressed with zstd, and named by the SHA-256 of its uncompressed bytes.

use proto_model::limits::LAYER_MAX_BYTES;
use ring::digest::{Context, SHA256};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Write};

/// Level 3 saves 5 % more of a system's files, but takes up to three times as long.
const LEVEL: i32 = 2;
/// Bounds the memory that a stream can make its reader allocate: 8 MiB. `LEVEL` uses 1 MiB.
const WINDOW_LOG_MAX: u32 = 23;
const BUFFER_BYTES: usize = 128 * 1024;
/// What is left free on a disk, for the containers and the agent that share it.
pub const DISK_RESERVE_BYTES: u64 = 64 << 20;
/// Bytes written between two looks at the free space.
const LOOK_EVERY_BYTES: u64 = 8 << 20;

/// Passes bytes on, and counts and hashes them.
#[expect(missing_debug_implementations, reason = "ring's context has none")]
pub struct Hashing<W> {
    inner: W,
    /// Unlike the crate sha2, ring has vector code for processors without SHA instructions.
    hash: Context,
    bytes: u64,
}

impl<W: Write> Hashing<W> {
    pub fn new(inner: W) -> Hashing<W> {
        Hashing { inner, hash: Context::new(&SHA256), bytes: 0 }
    }

    /// The writer, `sha256:...` and the number of bytes.
    pub fn finish(self) -> (W, String, u64) {
        (self.inner, format!("sha256:{}", proto_model::digest::hex(self.hash.finish().as_ref())), self.bytes)
    }
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = self.inner.write(bytes)?;
        self.hash.update(&bytes[..length]);
        self.bytes += length as u64;
        Ok(length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

/// Writes to a file, and fails before its disk is full.
#[derive(Debug)]
pub struct SparingWriter<'a> {
    file: &'a File,
    since_look: u64,
}

impl SparingWriter<'_> {
    pub fn new(file: &File) -> SparingWriter<'_> {
        SparingWriter { file, since_look: 0 }
    }
}

impl Write for SparingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.since_look += bytes.len() as u64;
        if self.since_look >= LOOK_EVERY_BYTES {
            self.since_look = 0;
            require_room(self.file, 0)?;
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Fails unless the disk of this file or directory has room for so many more bytes.
pub fn require_room(on: &File, bytes: u64) -> io::Result<()> {
    let Some(free) = crate::platform::free_bytes(on)? else { return Ok(()) };
    let needed = bytes.saturating_add(DISK_RESERVE_BYTES);
    let why = || {
        format!("the destination disk is too full: {} MiB are free, and {} MiB are needed", free >> 20, needed >> 20)
    };
    if free < needed { Err(io::Error::new(io::ErrorKind::StorageFull, why())) } else { Ok(()) }
}

pub fn compressor<W: Write>(out: W) -> io::Result<zstd::Encoder<'static, W>> {
    let mut encoder = zstd::Encoder::new(out, LEVEL)?;
    encoder.include_checksum(true)?;
    Ok(encoder)
}

pub fn compress(plain: &mut dyn Read, out: &mut dyn Write) -> io::Result<()> {
    let mut encoder = compressor(out)?;
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, plain), &mut encoder)?;
    encoder.finish().map(drop)
}

pub fn decompressed<'a>(compressed: impl Read + 'a) -> io::Result<impl BufRead + 'a> {
    let mut decoder = zstd::Decoder::new(compressed)?;
    decoder.window_log_max(WINDOW_LOG_MAX)?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, decoder))
}

/// Reads a compressed layer to its end, copies it to `keep` as it is, and returns its uncompressed size.
///
/// # Errors
/// `InvalidData` if it is not the layer that `digest` names.
pub fn verify(compressed: &mut dyn Read, digest: &str, keep: &mut dyn Write) -> io::Result<u64> {
    verify_metered(compressed, digest, keep, &mut io::sink())
}

/// Like [`verify`], and writes the uncompressed bytes to `meter`, which may stop it with a `QuotaExceeded` error.
pub fn verify_metered(
    compressed: &mut dyn Read,
    digest: &str,
    keep: &mut dyn Write,
    meter: &mut dyn Write,
) -> io::Result<u64> {
    let (mut tee, mut hashing) = (Tee { from: compressed, to: keep, failure: None }, Hashing::new(meter));
    let copied = io::copy(&mut decompressed(&mut tee)?.take(LAYER_MAX_BYTES + 1), &mut hashing);
    let (_, found, size) = hashing.finish();
    let why = match (tee.failure, copied) {
        (Some(failure), _) => return Err(failure),
        (None, Err(error)) if error.kind() == io::ErrorKind::QuotaExceeded => return Err(error),
        (None, Err(error)) => format!("is damaged: {error}"),
        _ if size > LAYER_MAX_BYTES => format!("is larger than {} GiB", LAYER_MAX_BYTES >> 30),
        _ if found != digest => format!("does not match its digest: the actual digest is {}", short(&found)),
        _ => return Ok(size),
    };
    Err(io::Error::new(io::ErrorKind::InvalidData, format!("layer {} {why}", short(digest))))
}

/// The first 12 digits of a digest, as Docker shows them.
pub fn short(digest: &str) -> &str {
    let hex = digest.trim_start_matches("sha256:");
    hex.get(..12).unwrap_or(hex)
}

/// Keeps the errors of writing apart from those of the data.
struct Tee<'a> {
    from: &'a mut dyn Read,
    to: &'a mut dyn Write,
    failure: Option<io::Error>,
}

impl Read for Tee<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(buffer)?;
        self.failure = self.to.write_all(&buffer[..length]).err();
        if self.failure.is_some() { Err(io::ErrorKind::Other.into()) } else { Ok(length) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_layer_of_that_digest_is_accepted() {
        let (plain, mut compressed) = (b"layer".repeat(1000), Vec::new());
        compress(&mut &plain[..], &mut compressed).unwrap();
        let digest = format!("sha256:{}", proto_model::digest::sha256_hex(&plain));
        let mut kept = Vec::new();
        assert_eq!(verify(&mut &compressed[..], &digest, &mut kept).unwrap(), 5000);
        assert_eq!(kept, compressed);
        let longer = [&compressed[..], b"more"].concat();
        for (bytes, digest) in [
            (&compressed[..], "sha256:0"),
            (&compressed[..compressed.len() - 1], &digest),
            (&longer, &digest),
            (&plain, &digest),
        ] {
            let error = verify(&mut &bytes[..], digest, &mut io::sink()).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
        }
        let full = verify(&mut &compressed[..], &digest, &mut &mut [0_u8; 1][..]).unwrap_err();
        assert_eq!(full.kind(), io::ErrorKind::WriteZero, "a full disk is no damage");
    }
}
