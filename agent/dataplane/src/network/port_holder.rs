//! Finds out from /proc who listens on a TCP port of this host, without touching the port.

use std::fs;
use std::path::Path;

use proto::compat::causes::with_port_holder;

use super::connections::{LISTEN, socket_table};

/// In the agent: puts the holder's name into each line `port N ...`.
pub fn named(problems: &str) -> String {
    Vec::from_iter(problems.lines().map(|line| with_port_holder(line, process))).join("\n")
}

/// The listening socket, as the links in `/proc/PID/fd` name it.
pub fn socket(port: u16) -> Option<String> {
    let tables = ["tcp", "tcp6"].map(|protocol| socket_table(std::process::id().into(), protocol)).concat();
    let suffix = format!(":{port:04X}");
    tables.lines().find_map(|line| match Vec::from_iter(line.split_ascii_whitespace())[..] {
        [_, local, _, LISTEN, _, _, _, _, _, inode, ..] if local.ends_with(&suffix) => {
            Some(format!("socket:[{inode}]"))
        }
        _ => None,
    })
}

/// `nginx (pid 812)`; `None` also if this process may not look at the other.
fn process(port: u16) -> Option<String> {
    let socket = socket(port)?;
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let pid: u32 = process.file_name().to_str()?.parse().ok()?;
        let mut files = fs::read_dir(process.path().join("fd")).ok()?.flatten();
        files.find(|file| fs::read_link(file.path()).is_ok_and(|target| target == Path::new(&socket)))?;
        Some(format!("{} (pid {pid})", fs::read_to_string(process.path().join("comm")).ok()?.trim().escape_debug()))
    })
}
