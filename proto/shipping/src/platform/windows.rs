//! Windows: local servers listen on named pipes, and files have neither owners nor modes that Linux could use.

use std::fs::{File, Metadata};
use std::io;
use std::os::windows::fs::FileExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::windows::named_pipe::{ClientOptions, NamedPipeClient};
use tokio::time::{Instant, sleep};

use super::Attributes;

/// How the endpoints that `connect` can reach begin.
pub const SCHEME: &str = "npipe://";
/// What such an endpoint is called in messages.
pub const ENDPOINT_KIND: &str = "a named pipe";
pub const DEFAULT_ENDPOINT: &str = "npipe:////./pipe/docker_engine";
/// Names the directory that has `.docker`.
pub const HOME_VARIABLE: &str = "USERPROFILE";

/// The server has not yet made a new instance of its pipe since the last client connected.
const ERROR_PIPE_BUSY: i32 = 231;
const BUSY_RETRY: Duration = Duration::from_millis(20);
const BUSY_WITHIN: Duration = Duration::from_secs(5);
const BUFFER_BYTES: usize = 256 << 10;

/// A connection to a server on this machine. It is in memory, because Windows has no socket pairs and tonic cannot
/// serve on a pipe.
pub type LocalStream = tokio::io::DuplexStream;

pub async fn connect(pipe: &Path) -> io::Result<LocalStream> {
    let (mut from_pipe, mut to_pipe) = tokio::io::split(open(pipe).await?);
    let (ours, theirs) = pair()?;
    let (mut from_caller, mut to_caller) = split(ours);
    tokio::spawn(async move {
        // After a failed write, the server's last answer is still to be read.
        tokio::select! {
            _ = tokio::io::copy(&mut from_pipe, &mut to_caller) => {}
            Ok(_) = tokio::io::copy(&mut from_caller, &mut to_pipe) => {}
        }
    });
    Ok(theirs)
}

async fn open(pipe: &Path) -> io::Result<NamedPipeClient> {
    let (name, deadline) = (pipe.to_string_lossy().replace('/', r"\"), Instant::now() + BUSY_WITHIN);
    // Any other path would be opened as a file, and the request written into it.
    if !name.starts_with(r"\\") || !name.split('\\').nth(3).is_some_and(|part| part.eq_ignore_ascii_case("pipe")) {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, r"it is not a named pipe such as \\.\pipe\NAME"));
    }
    loop {
        match ClientOptions::new().open(&name) {
            Err(e) if e.raw_os_error() == Some(ERROR_PIPE_BUSY) && Instant::now() < deadline => sleep(BUSY_RETRY).await,
            opened => return opened,
        }
    }
}

/// Two streams that are connected to each other.
pub fn pair() -> io::Result<(LocalStream, LocalStream)> {
    Ok(tokio::io::duplex(BUFFER_BYTES))
}

pub fn split(stream: LocalStream) -> (impl AsyncRead + Unpin, impl AsyncWrite + Unpin) {
    tokio::io::split(stream)
}

/// As Docker's client has them: everything belongs to root and is executable, because any file may be a script.
pub fn attributes(metadata: &Metadata) -> Attributes {
    let modified = metadata.modified().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    Attributes {
        // On a directory, the read-only attribute does not prevent writing.
        mode: if metadata.is_file() && metadata.permissions().readonly() { 0o555 } else { 0o755 },
        uid: 0,
        gid: 0,
        mtime: i64::try_from(modified.as_secs()).unwrap_or(i64::MAX),
        mtime_nanos: modified.subsec_nanos().into(),
        hard_link: None,
    }
}

/// Windows has none that mean something in an image.
pub fn extended_attributes(_: &Path) -> Vec<(String, Vec<u8>)> {
    Vec::new()
}

/// Also moves the file's cursor.
pub(crate) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.seek_read(buffer, offset)
}

/// Not known. No agent shares the disk here, and a write to a full one fails by itself.
pub(crate) fn free_bytes(_: &File) -> io::Result<Option<u64>> {
    Ok(None)
}
