//! Linux and macOS: local servers listen on unix sockets, and files have owners and modes.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Attributes;

/// How the endpoints that `connect` can reach begin.
pub const SCHEME: &str = "unix://";
/// What such an endpoint is called in messages.
pub const ENDPOINT_KIND: &str = "a unix socket";
pub const DEFAULT_ENDPOINT: &str = "unix:///var/run/docker.sock";
/// Names the directory that has `.docker`.
pub const HOME_VARIABLE: &str = "HOME";

/// A connection to a server on this machine.
pub type LocalStream = tokio::net::UnixStream;

pub async fn connect(socket: &Path) -> io::Result<LocalStream> {
    LocalStream::connect(socket).await
}

/// Two streams that are connected to each other.
pub fn pair() -> io::Result<(LocalStream, LocalStream)> {
    LocalStream::pair()
}

pub fn split(stream: LocalStream) -> (impl AsyncRead + Unpin, impl AsyncWrite + Unpin) {
    stream.into_split()
}

pub fn attributes(metadata: &Metadata) -> Attributes {
    Attributes {
        mode: metadata.mode(),
        uid: metadata.uid(),
        gid: metadata.gid(),
        mtime: metadata.mtime(),
        mtime_nanos: metadata.mtime_nsec(),
        hard_link: (metadata.nlink() > 1).then(|| (metadata.dev(), metadata.ino())),
    }
}

/// The extended attributes that mean something in an image: capabilities, and the user's own.
pub fn extended_attributes(path: &Path) -> Vec<(String, Vec<u8>)> {
    // With an empty buffer, both calls return the size.
    let read = |call: &dyn Fn(&mut [u8]) -> rustix::io::Result<usize>| {
        let mut bytes = vec![0; call(&mut []).ok()?];
        let length = call(&mut bytes).ok()?;
        bytes.truncate(length);
        Some(bytes)
    };
    let names = read(&|buffer| rustix::fs::llistxattr(path, buffer)).unwrap_or_default();
    let names = String::from_utf8_lossy(&names);
    let kept = names.split('\0').filter(|name| name.starts_with("user.") || *name == "security.capability");
    kept.filter_map(|name| Some((name.to_owned(), read(&|buffer| rustix::fs::lgetxattr(path, name, buffer))?)))
        .collect()
}

pub(crate) fn read_at(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
    file.read_at(buffer, offset)
}

/// The free space on the disk of this file, if it is known.
pub(crate) fn free_bytes(on: &File) -> io::Result<Option<u64>> {
    let disk = rustix::fs::fstatvfs(on)?;
    Ok(Some(disk.f_bavail.saturating_mul(disk.f_frsize)))
}
