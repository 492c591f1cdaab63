//! Freezes containers through their cgroups, which is much faster than `docker pause`. All calls block.
//!
//! # Guarantees
//! A pause ends without the agent. A guard process thaws when the agent exits or the time is up. If the guard is killed
//! together with the agent, the next agent finds a marker file and thaws.
//!
//! # Assumptions
//! A container is in one `Frozen` at a time, and the agent sees the host's /proc and /sys/fs/cgroup.

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::storage::cannot;
use crate::history::kernel::group;

/// How long after the longest pause the guard thaws.
pub const GUARD_SLACK: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// With cgroups v1, a process that waits for a frozen one may never freeze. Like runc, we then thaw for a moment.
const LOOKS_UNTIL_RETRY: u32 = 100;
/// A directory with a file for each pause.
const MARKER: &str = "paused-cgroups";
const V1_FILE: &str = "freezer.state";
const V2_FILE: &str = "cgroup.freeze";
/// The arguments are the seconds, and then pairs of a word and the file to write it to.
const GUARD: &str = r#"trap '' TERM HUP INT PIPE; timeout -s KILL "$1" cat; shift
while [ $# -gt 0 ]; do echo "$1" > "$2"; shift 2; done"#;

/// The file that freezes a container's top cgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Freezer(PathBuf);

/// Thaws when it is dropped.
#[derive(Debug)]
pub struct Frozen {
    pub since: Instant,
    ours: Vec<Freezer>,
    /// Those that a user has paused.
    theirs: Vec<Freezer>,
    guard: Child,
    marker: PathBuf,
}

impl Freezer {
    /// `None` unless `pid` is in a cgroup that is named after the container.
    pub fn of(root: &Path, pid: i64, container: &str) -> Option<Freezer> {
        let groups =
            fs::read_to_string(root.join(format!("proc/{pid}/cgroup"))).ok().filter(|_| !container.is_empty())?;
        let file = |(controller, name)| {
            Some(root.join("sys/fs/cgroup").join(group(&groups, controller, container)?).join(name))
        };
        [("freezer", V1_FILE), ("", V2_FILE)].into_iter().filter_map(file).find(|file| file.exists()).map(Freezer)
    }

    fn is_v1(&self) -> bool {
        self.0.ends_with(V1_FILE)
    }

    fn word(&self, frozen: bool) -> &'static str {
        let words = if self.is_v1() { ["THAWED", "FROZEN"] } else { ["0", "1"] };
        words[usize::from(frozen)]
    }

    fn set(&self, frozen: bool) -> io::Result<()> {
        fs::write(&self.0, self.word(frozen)).map_err(cannot("write", &self.0))
    }

    fn is(&self, frozen: bool) -> bool {
        fs::read_to_string(&self.0).is_ok_and(|state| state.trim() == self.word(frozen))
    }

    /// Whether all of its processes have stopped.
    fn is_frozen(&self) -> bool {
        let events = || fs::read_to_string(self.0.with_file_name("cgroup.events")).unwrap_or_default();
        self.is(true) && (self.is_v1() || events().lines().any(|line| line == "frozen 1"))
    }
}

impl Frozen {
    /// Returns when all processes have stopped.
    pub fn freeze(freezers: Vec<Freezer>, max_pause: Duration, data_dir: &Path) -> io::Result<Frozen> {
        let (ours, theirs): (Vec<_>, _) = freezers.into_iter().partition(|freezer| freezer.is(false));
        // No sync is needed, since no pause outlasts the kernel.
        let list = String::from_iter(ours.iter().map(|freezer| format!("{}\n", freezer.0.display())));
        let marker = data_dir.join(MARKER).join(proto::digest::short_hash(&list));
        fs::create_dir_all(data_dir.join(MARKER)).map_err(cannot("create", &marker))?;
        fs::write(&marker, list).map_err(cannot("write", &marker))?;
        let guard = start_guard(&ours, max_pause + GUARD_SLACK).inspect_err(|_| drop(fs::remove_file(&marker)))?;
        let mut frozen = Frozen { since: Instant::now(), ours, theirs, guard, marker };
        frozen.ours.iter().try_for_each(|freezer| freezer.set(true))?;
        frozen.wait(max_pause)?;
        Ok(frozen)
    }

    fn wait(&mut self, max_pause: Duration) -> io::Result<()> {
        let mut looks = 0;
        while self.since.elapsed() < max_pause && self.guard.try_wait()?.is_none() {
            if self.holds() {
                return Ok(());
            }
            looks += 1;
            for late in self.ours.iter().filter(|freezer| freezer.is_v1() && !freezer.is_frozen()) {
                late.set(looks % LOOKS_UNTIL_RETRY != 0)?;
            }
            std::thread::sleep(LOOK_EVERY);
        }
        let ms = max_pause.as_millis();
        Err(io::Error::other(format!(
            "the containers that write to the volume did not pause within {ms} ms, perhaps because the disk is slow; \
             raise `x-wherry.max_pause` on the volume"
        )))
    }

    /// Nothing freezes ours a second time, so they have been frozen all along if they still are.
    pub fn holds(&self) -> bool {
        self.ours.iter().chain(&self.theirs).all(Freezer::is_frozen)
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        // This fails for a container that is gone.
        self.ours.iter().for_each(|freezer| drop(freezer.set(false)));
        // This closes its input. It must have exited before the next pause begins.
        let _ = self.guard.wait();
        let _ = fs::remove_file(&self.marker);
    }
}

fn start_guard(freezers: &[Freezer], limit: Duration) -> io::Result<Child> {
    let mut command = Command::new("sh");
    command.args(["-c", GUARD, "wherry-thaw", &format!("{:.3}", limit.as_secs_f64())]).process_group(0);
    for freezer in freezers {
        command.arg(freezer.word(false)).arg(&freezer.0);
    }
    let mut guard = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    // An echo from `cat` proves that the guard is in place.
    if let (Some(input), Some(output)) = (&mut guard.stdin, &mut guard.stdout)
        && input.write_all(b"\n").and_then(|()| output.read_exact(&mut [0])).is_ok()
    {
        return Ok(guard);
    }
    guard.wait()?;
    Err(io::Error::other(
        "cannot start the process that limits how long containers are paused; check that the node has the commands \
     `timeout` and `cat`",
    ))
}

/// Ends the pause of an earlier agent, if it has left one.
pub fn thaw_leftovers(data_dir: &Path) {
    let markers = fs::read_dir(data_dir.join(MARKER)).into_iter().flatten().flatten();
    let list = String::from_iter(markers.filter_map(|marker| fs::read_to_string(marker.path()).ok()));
    for file in list.lines().map(Path::new).filter(|file| file.ends_with(V1_FILE) || file.ends_with(V2_FILE)) {
        let _ = Freezer(file.to_owned()).set(false);
    }
    let _ = fs::remove_dir_all(data_dir.join(MARKER));
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(600);

    fn file(root: &Path, path: &str, text: &str) -> Freezer {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), text).unwrap();
        Freezer(root.join(path))
    }

    #[test]
    fn only_the_containers_own_top_cgroup_is_chosen() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let v1 = file(root, "sys/fs/cgroup/freezer/docker/abc/freezer.state", "");
        let v2 = file(root, "sys/fs/cgroup/system.slice/docker-abc.scope/cgroup.freeze", "");
        file(root, "proc/1/cgroup", "6:freezer:/docker/abc\n0::/docker/abc\n");
        file(root, "proc/2/cgroup", "0::/system.slice/docker-abc.scope/init.scope\n");
        assert_eq!([1, 2, 3].map(|pid| Freezer::of(root, pid, "abc")), [Some(v1), Some(v2), None]);
        assert_eq!(["other", ""].map(|container| Freezer::of(root, 2, container)), [None, None]);
    }

    #[test]
    fn a_container_that_a_user_has_paused_stays_paused() {
        let dir = tempfile::tempdir().unwrap();
        let (ours, theirs) =
            (file(dir.path(), "a/freezer.state", "THAWED"), file(dir.path(), "b/freezer.state", "FROZEN"));
        let frozen = Frozen::freeze(vec![ours.clone(), theirs.clone()], LONG, dir.path()).unwrap();
        assert!(frozen.holds() && ours.is(true));
        drop(frozen);
        assert!(ours.is(false) && theirs.is(true) && dir.path().join(MARKER).read_dir().unwrap().count() == 0);
    }

    #[test]
    fn processes_that_do_not_stop_are_thawed_again() {
        let dir = tempfile::tempdir().unwrap();
        let freezer = file(dir.path(), V2_FILE, "0");
        file(dir.path(), "cgroup.events", "populated 1\nfrozen 0\n");
        assert!(Frozen::freeze(vec![freezer.clone()], Duration::from_millis(20), dir.path()).is_err());
        assert!(freezer.is(false));
    }

    #[test]
    fn the_guard_thaws_when_the_agent_is_gone_or_late() {
        let dir = tempfile::tempdir().unwrap();
        for (limit, is_agent_alive) in [(LONG, false), (Duration::from_secs(2), true)] {
            let freezers = [file(dir.path(), V1_FILE, "FROZEN"), file(dir.path(), V2_FILE, "1")];
            let mut guard = start_guard(&freezers, limit).unwrap();
            rustix::process::kill_process(rustix::process::Pid::from_child(&guard), rustix::process::Signal::TERM)
                .unwrap();
            let _input = guard.stdin.take().filter(|_| is_agent_alive);
            guard.wait().unwrap();
            assert!(freezers.iter().all(|freezer| freezer.is(false)));
        }
    }

    /// The Docker tests meet only the version of cgroups that the machine's engine uses.
    #[test]
    fn a_real_cgroup_v2_stops_its_process_until_the_guard_thaws_it() {
        let mounts = fs::read_to_string("/proc/mounts").unwrap();
        let root = mounts
            .lines()
            .find(|line| line.contains(" cgroup2 "))
            .expect("cgroup2 is mounted")
            .split(' ')
            .nth(1)
            .unwrap();
        let (dir, group) =
            (tempfile::tempdir().unwrap(), Path::new(root).join(format!("wherry-test-{}", std::process::id())));
        fs::create_dir(&group).unwrap();
        let mut cat = Command::new("cat").stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        let frozen = fs::write(group.join("cgroup.procs"), cat.id().to_string())
            .and_then(|()| Frozen::freeze(vec![Freezer(group.join(V2_FILE))], LONG, dir.path()));
        // Without its input it would exit now.
        drop(cat.stdin.take());
        std::thread::sleep(Duration::from_millis(200));
        let has_held = frozen.as_ref().is_ok_and(Frozen::holds) && cat.try_wait().unwrap().is_none();
        let frozen = frozen.map(|mut frozen| {
            drop(frozen.guard.stdin.take());
            frozen
        });
        cat.wait().unwrap();
        fs::remove_dir(&group).unwrap();
        assert!(has_held, "{frozen:?}");
    }

    #[test]
    fn the_next_agent_thaws_what_is_left() {
        let dir = tempfile::tempdir().unwrap();
        let freezer = file(dir.path(), V1_FILE, "THAWED");
        let frozen = Frozen::freeze(vec![freezer.clone()], LONG, dir.path()).unwrap();
        thaw_leftovers(dir.path());
        assert!(freezer.is(false) && !frozen.holds());
    }
}
