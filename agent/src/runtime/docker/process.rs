//! Uses the host's /proc for what Docker has no API for: killing an exec, and finding an application's user and mounts.
//!
//! Never signals a process whose cgroup does not name the container.

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Maximum number of processes examined per container.
const LOOKED_AT: usize = 64;

/// `UID:GID` of the first non-root process among `pid` and its descendants. `None` if there is none or it is unknown.
pub fn server_user(pid: i64) -> Option<String> {
    let maps = fs::read_to_string(format!("/proc/{pid}/uid_map")).ok()?;
    // With user namespace remapping, host ids would mean other users inside the container.
    let is_same = maps.split_whitespace().take(2).eq(["0", "0"]);
    let mut family = vec![pid];
    for index in 0..LOOKED_AT {
        let member = *family.get(index).filter(|_| is_same)?;
        let status = fs::read_to_string(format!("/proc/{member}/status")).unwrap_or_default();
        if let Some((uid, gid)) = id_in(&status, "Uid:").zip(id_in(&status, "Gid:")).filter(|(uid, _)| *uid != "0") {
            return Some(format!("{uid}:{gid}"));
        }
        let children = fs::read_to_string(format!("/proc/{member}/task/{member}/children")).unwrap_or_default();
        family.extend(children.split_whitespace().filter_map(|child| child.parse::<i64>().ok()));
    }
    None
}

/// The effective id from the `Uid:` or `Gid:` line of `/proc/PID/status`.
fn id_in<'s>(status: &'s str, field: &str) -> Option<&'s str> {
    status.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().nth(1)
}

/// Kills an exec's process and its whole session. Returns false if `pid` is invisible or not in that container.
pub fn kill_exec(pid: i64, container_id: &str) -> bool {
    let Some(leader) = i32::try_from(pid).ok().filter(|pid| *pid > 0).and_then(Pid::from_raw) else { return false };
    if !belongs_to(pid, container_id) {
        return false;
    }
    for member in session_members(pid, container_id) {
        let _ = kill_process(member, Signal::KILL);
    }
    let _ = kill_process_group(leader, Signal::KILL);
    kill_process(leader, Signal::KILL).is_ok()
}

/// Signals an exec's process group, as a terminal would. Does nothing if `pid` is not in that container.
pub fn signal_exec(pid: i64, container_id: &str, signal: Signal) {
    let leader = i32::try_from(pid).ok().filter(|pid| *pid > 1).and_then(Pid::from_raw);
    if let Some(leader) = leader.filter(|_| belongs_to(pid, container_id)) {
        let _ = kill_process_group(leader, signal).or_else(|_| kill_process(leader, signal));
    }
}

/// Whether the container's `inside` is no longer the host's `source`. False if that cannot be seen, as in a sandbox.
pub fn has_other_directory(pid: i64, container_id: &str, inside: &str, source: &Path) -> bool {
    let identify = |path: &Path| fs::metadata(path).map(|found| (found.dev(), found.ino()));
    let differs = |mounted| identify(source).map_or_else(|why| why.kind() == ErrorKind::NotFound, |it| it != mounted);
    identify(format!("/proc/{pid}/root{inside}").as_ref()).is_ok_and(differs) && belongs_to(pid, container_id)
}

pub fn belongs_to(pid: i64, container_id: &str) -> bool {
    let groups = fs::read_to_string(format!("/proc/{pid}/cgroup")).unwrap_or_default();
    container_id.len() == 64 && groups.contains(container_id)
}

/// The processes in `leader`'s session. Checks each one's cgroup, as a session id does not prove the container.
fn session_members(leader: i64, container_id: &str) -> Vec<Pid> {
    let Ok(entries) = fs::read_dir("/proc") else { return Vec::new() };
    entries
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok())
        .filter(|pid| {
            let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
            session_of(&stat) == Some(leader) && belongs_to((*pid).into(), container_id)
        })
        .filter_map(Pid::from_raw)
        .collect()
}

/// The session in a line of `/proc/PID/stat`: `pid (name) state ppid pgrp session`. The name may hold anything.
fn session_of(stat: &str) -> Option<i64> {
    stat.get(stat.rfind(')')? + 1..)?.split_whitespace().nth(3)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_are_read_past_any_name() {
        assert_eq!(session_of("12 (sh) S 1 10 9 0 -1"), Some(9));
        assert_eq!(session_of("12 (a) b (c) S 1 10 9 0 -1"), Some(9));
        assert_eq!(session_of(""), None);
        assert_eq!(session_of("12 (sh"), None);
    }

    #[test]
    fn the_effective_user_is_read() {
        let status = "Name:\tbeam\nUid:\t0\t999\t999\t999\nGid:\t0\t998\t998\t998\n";
        assert_eq!((id_in(status, "Uid:"), id_in(status, "Gid:")), (Some("999"), Some("998")));
        assert_eq!(server_user(0), None);
    }

    #[test]
    fn an_unrelated_process_is_not_killed() {
        let me = i64::from(std::process::id());
        assert!(!kill_exec(me, &"ab".repeat(32)));
        assert!(!kill_exec(me, ""));
        assert!(!kill_exec(0, &"ab".repeat(32)));
        assert!(!kill_exec(-5, &"ab".repeat(32)));
    }
}
