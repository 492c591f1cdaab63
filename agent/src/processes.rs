//! Finds a container's processes in /proc and waits for their exit, without Docker.
//!
//! # Assumptions
//! As for `dataplane/fence`: the processes are in a cgroup whose path has the container's id.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// For kernels before 5.3, which cannot signal an exit to a process that is not the parent.
const POLL_EVERY: Duration = Duration::from_millis(500);

pub fn is_in_container(pid: i64, container: &str) -> bool {
    look(pid, container).unwrap_or(false)
}

fn look(pid: i64, container: &str) -> io::Result<bool> {
    let read = |file: &str| {
        std::fs::read(format!("/proc/{pid}/{file}")).map(|text| String::from_utf8_lossy(&text).into_owned())
    };
    // A zombie stays in its cgroup until the shim, which may have stopped with Docker, collects it.
    Ok(!container.is_empty() && read("cgroup")?.contains(container) && !read("status")?.contains("\nState:\tZ"))
}

/// An error of our own, such as too many open files, says nothing about the process.
fn has_exited(pid: i64, container: &str) -> bool {
    match look(pid, container) {
        Ok(runs) => !runs,
        Err(error) => matches!(Errno::from_io_error(&error), Some(Errno::NOENT | Errno::SRCH)),
    }
}

/// Any process of the container. It reads all of /proc.
pub async fn find(container: &str) -> Option<i64> {
    let container = container.to_owned();
    let search = move || {
        let entries = std::fs::read_dir("/proc").ok()?.flatten();
        entries
            .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
            .find(|pid| is_in_container(*pid, &container))
    };
    tokio::task::spawn_blocking(search).await.ok().flatten()
}

pub async fn until_exit(pid: i64, container: &str) {
    // Opened before the check, so that it cannot be for a later process with the same number.
    let handle = open(pid);
    while !has_exited(pid, container) {
        match &handle {
            Some(handle) if handle.readable().await.is_ok() => return,
            _ => tokio::time::sleep(POLL_EVERY).await,
        }
    }
}

#[expect(deprecated, reason = "it is unsound only for a descriptor that it does not own, and its successor is unsafe")]
fn open(pid: i64) -> Option<AsyncFd<OwnedFd>> {
    let handle = pidfd_open(Pid::from_raw(pid.try_into().ok()?)?, PidfdFlags::empty()).ok()?;
    AsyncFd::with_interest(handle, Interest::READABLE).ok()
}
