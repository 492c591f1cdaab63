//! The user's directories and variables, and the socket of a server on this machine.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use shipping::platform::LocalStream;

/// The directories for state and for configuration, unless XDG's variables name others.
pub fn base_directories() -> (PathBuf, PathBuf) {
    let home = std::env::var_os("HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let home = home.unwrap_or_else(|| PathBuf::from("/root"));
    (home.join(".local/state"), home.join(".config"))
}

/// Variables that Compose files rely on, and that this system does not set.
pub fn missing_variables(_working_dir: &Path) -> BTreeMap<String, String> {
    BTreeMap::new()
}

/// The program that opens a file as a double click does; `None` without a desktop.
pub fn file_opener() -> Option<&'static str> {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some());
    if cfg!(target_os = "macos") { Some("open") } else { has_desktop.then_some("xdg-open") }
}

pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

pub async fn connect_to_server(socket: &Path) -> io::Result<LocalStream> {
    LocalStream::connect(socket).await
}

/// Blocks.
pub fn probe_server(socket: &Path) -> io::Result<()> {
    std::os::unix::net::UnixStream::connect(socket).map(drop)
}
