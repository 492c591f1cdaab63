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

fn has_exited(pid: i64, container: &str) -> bool {
    look(pid, container).map_or_else(|error| is_absent(&error), |runs| !runs)
}

/// An error of our own, such as too many open files, says nothing about the process.
fn is_absent(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOENT | Errno::SRCH))
}

/// Any process of the container. It reads all of /proc.
pub async fn find(container: &str) -> Option<i64> {
    let container = container.to_owned();
    search(move |pid| is_in_container(pid, &container)).await
}

async fn search(matches: impl Fn(i64) -> bool + Send + 'static) -> Option<i64> {
    let search = move || {
        let entries = std::fs::read_dir("/proc").ok()?.flatten();
        entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).find(|pid| matches(*pid))
    };
    tokio::task::spawn_blocking(search).await.ok().flatten()
}

/// Whether a process that Docker shows as running has exited before it could be watched. Its absence proves that only
/// if Docker runs in our namespaces, which its bridge and its daemon show.
pub async fn has_exited_unseen(pid: i64, container: &str, bridge: &str) -> bool {
    let is_gone = match std::fs::read(format!("/proc/{pid}/status")) {
        Ok(status) => String::from_utf8_lossy(&status).contains("\nState:\tZ"),
        Err(error) => is_absent(&error),
    };
    let is_daemon = |pid| std::fs::read(format!("/proc/{pid}/comm")).is_ok_and(|name| name == b"dockerd\n");
    is_gone && is_interface(bridge) && search(is_daemon).await.is_some() && find(container).await.is_none()
}

/// Whether the interface exists in the agent's network namespace, as the bridge must for DNS to listen on it.
pub fn is_interface(name: &str) -> bool {
    // If the list is unreadable, assume that the interface exists.
    let Ok(table) = std::fs::read_to_string("/proc/thread-self/net/dev") else { return true };
    table.lines().any(|line| line.split(':').next().is_some_and(|found| found.trim() == name))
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
