//! The user's directories and variables. No server runs on this machine.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use shipping::platform::LocalStream;

/// The directories for state and for configuration, unless XDG's variables name others. Keys must not roam with the
/// profile, so both are `%LOCALAPPDATA%`.
pub fn base_directories() -> (PathBuf, PathBuf) {
    let local = std::env::var_os("LOCALAPPDATA").map(PathBuf::from).filter(|path| path.is_absolute());
    let local = local.unwrap_or_else(|| std::env::home_dir().unwrap_or_default().join(r"AppData\Local"));
    (local.clone(), local)
}

/// Variables that Compose files rely on, and that this system does not set. Without them, `${PWD}/data` would mean
/// `/data` on a node.
pub fn missing_variables(working_dir: &Path) -> BTreeMap<String, String> {
    let paths = [("HOME", std::env::home_dir()), ("PWD", Some(working_dir.to_owned()))];
    paths.into_iter().filter_map(|(name, path)| Some((name.to_owned(), path?.to_str()?.to_owned()))).collect()
}

/// The program that opens a file as a double click does.
pub fn file_opener() -> Option<&'static str> {
    Some("explorer.exe")
}

pub fn is_root() -> bool {
    false
}

pub async fn connect_to_server(_: &Path) -> io::Result<LocalStream> {
    Err(no_sockets())
}

pub fn probe_server(_: &Path) -> io::Result<()> {
    Err(no_sockets())
}

fn no_sockets() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "ctl cannot use a unix socket on Windows")
}
