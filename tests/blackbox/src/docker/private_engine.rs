//! A Docker Engine of a test's own, to be stopped, paused, killed and filled up: in a network namespace of its own, its
//! data in memory.
//!
//! Never touches the machine's engine but to copy the image from it. All it made is gone when it is dropped, also when the
//! test failed: containers, the engine's processes, mounts, the namespace. Called by the torture tests.

use std::fs::File;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::engine_kind::EngineKind;
use super::netns::Netns;
use super::{IMAGE, engine, until_true};
use crate::scratch::unmount_below;

const CONTAINERD_SOCKET: &str = "cd.sock";
/// Longest time that a daemon may take to start.
const START_MAX: Duration = Duration::from_secs(40);

/// For `Options::data_mb`: the data is in a plain directory, on the file system of temporary files.
pub const ON_DISK: u32 = 0;

/// How it differs from the usual.
#[derive(Debug, Clone)]
pub struct Options {
    pub kind: EngineKind,
    /// Containers outlive the engine's process.
    pub live_restore: bool,
    /// Megabytes of memory for its data, or `ON_DISK`.
    pub data_mb: u32,
}

impl From<EngineKind> for Options {
    fn from(kind: EngineKind) -> Options {
        Options { kind, live_restore: false, data_mb: 512 }
    }
}

/// The engine, running or not.
#[derive(Debug)]
pub struct PrivateEngine {
    options: Options,
    name: String,
    dir: tempfile::TempDir,
    child: Option<Child>,
    companions: Vec<Child>,
    has_default_bridge: bool,
}

/// Processes that are stopped until this is dropped.
#[derive(Debug)]
pub struct Frozen(Vec<Pid>);

impl Drop for Frozen {
    fn drop(&mut self) {
        for pid in self.0.iter().filter(|pid| process_state(**pid) == Some('T')) {
            let _ = kill_process(*pid, Signal::CONT);
        }
    }
}

// === impl PrivateEngine ===

impl PrivateEngine {
    /// Starts one that has the tests' image.
    ///
    /// # Panics
    /// When the machine does not give what it needs: root, dockerd, namespaces. Nothing is skipped.
    #[track_caller]
    pub fn start(options: impl Into<Options>) -> PrivateEngine {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        engine::require();
        let mut options = options.into();
        options.kind = options.kind.or_forced();
        let name = format!("wt{}-{}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let dir = tempfile::Builder::new().prefix("wherry-engine-").tempdir().expect("a temporary directory");
        let mut private =
            PrivateEngine { options, name, dir, child: None, companions: Vec::new(), has_default_bridge: false };
        private.mount_disks();
        sh(&["ip", "netns", "add", &private.name]);
        sh(&["ip", "-n", &private.name, "link", "set", "lo", "up"]);
        private.start_containerd();
        private.begin();
        private.load_image(IMAGE);
        private
    }

    /// Real hosts do not share a disk. On a shared one, a server's sync waits for the writes of all other tests, and
    /// its cluster loses the leader. So a host's files are in memory, but runs on release builds want real syncs.
    fn mount_disks(&self) {
        let mount = |options: &str, below| sh(&["mount", "-t", "tmpfs", "-o", options, "wherry-test", &self.at(below)]);
        let is_in_memory = self.options.data_mb != ON_DISK;
        if is_in_memory && !crate::programs::are_release_builds() {
            mount("mode=755", "");
        }
        std::fs::create_dir(self.data()).expect("a directory");
        if is_in_memory {
            mount(&format!("size={}m,mode=711", self.options.data_mb), "data");
        }
    }

    /// Starts its process, again, and waits until it answers.
    #[track_caller]
    pub fn begin(&mut self) {
        let mut command = self.daemon("dockerd");
        command.args(["--data-root", &self.at("data"), "--exec-root", &self.at("exec"), "--pidfile", &self.at("pid")]);
        command.args(["--host", &self.host()]);
        if !self.has_default_bridge {
            command.args(["--bridge", "none"]);
        }
        command.arg(format!("--live-restore={}", self.options.live_restore));
        // The machine's own settings are not for it.
        let settings = json!({"features": {"containerd-snapshotter": self.options.kind == EngineKind::Containerd}});
        std::fs::write(self.at("daemon.json"), settings.to_string()).expect("a writable directory");
        command.args(["--config-file", &self.at("daemon.json"), "--containerd", &self.at(CONTAINERD_SOCKET)]);
        // runc keeps the state of all containers of the machine by this name.
        command.args(["--containerd-namespace", &self.name]);
        command.args(["--containerd-plugins-namespace", &format!("{}-plugins", self.name)]);
        let mut child = command.spawn().expect("nsenter and dockerd are needed: tests/scripts/test installs them");
        let answers = self.until_started(&mut child, || engine::answers_at(&self.socket()));
        self.child = Some(child);
        assert!(answers, "the private engine does not answer");
        self.options.kind.assert_is(&engine::get_at(&self.socket(), "/info"));
    }

    /// Restarts it with Docker's default bridge, which it lacks otherwise.
    pub fn add_default_bridge(&mut self) {
        self.has_default_bridge = true;
        self.stop();
        self.begin();
        self.docker(&["network", "inspect", "bridge"]);
    }

    /// Starts a containerd beside the engine, as a service manager would. Left to itself, dockerd takes the machine's if
    /// there is one, which may be of another version and would keep our images.
    #[track_caller]
    fn start_containerd(&mut self) {
        // These would share files with the machine's containerd, and Docker uses none of them.
        let unused = ["grpc.v1.cri", "cri.v1.images", "cri.v1.runtime", "internal.v1.opt", "nri.v1.nri"];
        let settings =
            format!("version = 2\ndisabled_plugins = {:?}\n", unused.map(|id| format!("io.containerd.{id}")));
        std::fs::write(self.at("containerd.toml"), settings).expect("a writable directory");
        let (mut command, socket) = (self.daemon("containerd"), self.at(CONTAINERD_SOCKET));
        command.args(["--config", &self.at("containerd.toml"), "--address", &socket]);
        command.args(["--root", &self.at("data/containerd-root"), "--state", &self.at("containerd")]);
        let mut child = command.spawn().expect("nsenter is needed: tests/scripts/test installs it");
        let listens = self.until_started(&mut child, || UnixStream::connect(&socket).is_ok());
        self.companions.push(child);
        assert!(listens, "the private engine's containerd does not listen");
    }

    /// A command that runs one of its daemons in its network namespace.
    fn daemon(&self, program: &str) -> Command {
        let log = File::options().create(true).append(true).open(self.at("log")).expect("a writable directory");
        let mut command = Command::new("nsenter");
        command.arg(self.nsenter()).arg(program);
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a file")).stderr(log);
        if let Some(programs) = self.options.kind.programs() {
            command.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default()));
        }
        // A DOCKER_HOST of whoever runs the tests is not ours.
        command.env_remove("DOCKER_HOST");
        // Each exec has a temporary file, which stays behind if its shim ends at that moment.
        command.env("TMPDIR", self.dir.path()).env_remove("XDG_RUNTIME_DIR");
        command
    }

    /// Whether a daemon gets ready before it exits or the time is up.
    fn until_started(&self, daemon: &mut Child, is_ready: impl Fn() -> bool) -> bool {
        let begun = Instant::now();
        while !is_ready() {
            if !matches!(daemon.try_wait(), Ok(None)) || begun.elapsed() > START_MAX {
                return false;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        true
    }

    fn at(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Copies an image from the machine's engine.
    pub fn load_image(&self, name: &str) {
        self.docker(&["load", "--quiet", "--input", &engine::archive(name).display().to_string()]);
    }

    /// Copies an image of `tests/servers/build`, and gives it the official name, such as `redis:7`.
    pub fn load_server(&self, name: &str) {
        let built = format!("wherry-test/{name}");
        self.load_image(&built);
        self.docker(&["tag", &built, name]);
    }

    /// Makes room for larger images.
    #[track_caller]
    pub fn resize(&self, data_mb: u32) {
        sh(&["mount", "-o", &format!("remount,size={data_mb}m"), &self.data().display().to_string()]);
    }

    pub fn options(&self) -> Options {
        self.options.clone()
    }

    /// Kills its containers, stops its daemons, lets `act` change its data directory, and starts them again.
    #[track_caller]
    pub fn while_off(&mut self, act: impl FnOnce(&Path)) {
        let ids = self.docker(&["ps", "-q"]);
        // Fails if there is no container, or if one has just exited.
        let _ = self.attempt(&["kill"].into_iter().chain(ids.lines()).collect::<Vec<_>>());
        self.stop();
        for mut companion in self.companions.drain(..) {
            let _ = companion.kill();
            let _ = companion.wait();
        }
        act(&self.data());
        self.start_containerd();
        self.begin();
    }

    /// The processes that have a path below `dir` on their command line.
    pub fn processes_naming(&self, dir: &Path) -> Vec<Pid> {
        let dir = dir.display().to_string();
        let line = |pid: &Pid| std::fs::read(format!("/proc/{}/cmdline", pid.as_raw_nonzero())).unwrap_or_default();
        // The agents of other hosts name the first host's token.
        let token = format!("--token-file\0{dir}");
        let names_it = |pid: &Pid| String::from_utf8_lossy(&line(pid)).replace(&token, "").contains(&dir);
        self.processes().into_iter().filter(names_it).collect()
    }

    /// Docker's data directory.
    pub fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("docker.sock")
    }

    /// Its socket as `DOCKER_HOST` has it.
    pub fn host(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// A directory for what a test puts beside it.
    pub fn beside(&self) -> &Path {
        self.dir.path()
    }

    /// The network namespace where its containers' networks are.
    pub fn namespace(&self) -> &str {
        &self.name
    }

    /// What `nsenter` needs to go there.
    pub fn nsenter(&self) -> String {
        format!("--net=/run/netns/{}", self.name)
    }

    /// Does something there, in a thread of its own. Threads that it begins stay there.
    ///
    /// # Panics
    /// When that does.
    pub fn there<T: Send>(&self, act: impl FnOnce() -> T + Send) -> T {
        Netns::named(&self.name).enter(act)
    }

    /// What `docker ARGUMENTS` prints, asked of it.
    ///
    /// # Errors
    /// What the client wrote to its error output.
    pub fn attempt(&self, arguments: &[&str]) -> Result<String, String> {
        let host = self.host();
        engine::attempt(&[&["-H", host.as_str()], arguments].concat())
    }

    /// The same for what must succeed.
    #[track_caller]
    pub fn docker(&self, arguments: &[&str]) -> String {
        self.attempt(arguments).unwrap_or_else(|why| panic!("docker {}: {why}", arguments.join(" ")))
    }

    /// Runs a program where its containers' networks are; standard output when it succeeds.
    ///
    /// # Errors
    /// Its standard error.
    pub fn inside(&self, arguments: &[&str]) -> Result<String, String> {
        let output = Command::new("nsenter").arg(self.nsenter()).args(arguments).stdin(Stdio::null()).output();
        let output = output.map_err(|e| e.to_string())?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    /// Lets connections to a port of the namespace be taken by the kernel, and nobody say a word on them.
    #[track_caller]
    pub fn listen_in_silence(&mut self, port: u16) {
        let mut command = Command::new("nsenter");
        command.arg(self.nsenter()).args(["/bin/busybox", "nc", "-l", "-p", &port.to_string()]);
        let child = command.stdin(Stdio::null()).spawn().expect("busybox can be started");
        let pid = Pid::from_child(&child);
        self.companions.push(child);
        let listens = || self.inside(&["/bin/busybox", "netstat", "-ltn"]).unwrap_or_default();
        until_true("somebody listens", || listens().contains(&format!(":{port} ")));
        kill_process(pid, Signal::STOP).expect("it runs");
    }

    /// Body of `GET /` at a port of the namespace's loopback address.
    ///
    /// # Errors
    /// Why there is none.
    pub fn get(&self, port: u16) -> Result<String, String> {
        let ask = format!("printf 'GET / HTTP/1.0\\r\\n\\r\\n' | /bin/busybox nc -w 5 127.0.0.1 {port}");
        let answer = self.inside(&["/bin/sh", "-c", &ask])?;
        match answer.split_once("\r\n\r\n") {
            Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
            _ => Err(format!("{answer:?}")),
        }
    }

    #[track_caller]
    pub fn process(&self) -> Pid {
        let text = std::fs::read_to_string(self.dir.path().join("pid")).expect("it runs");
        text.trim().parse().ok().and_then(Pid::from_raw).expect("a process id")
    }

    /// Asks it to stop, and waits until it has.
    #[track_caller]
    pub fn stop(&mut self) {
        kill_process(self.process(), Signal::TERM).expect("it runs until it is stopped");
        self.wait();
    }

    /// Kills it, and waits until it is gone.
    #[track_caller]
    pub fn kill(&mut self) {
        kill_process(self.process(), Signal::KILL).expect("it runs until it is killed");
        self.wait();
        assert!(self.attempt(&["version"]).is_err(), "a kill counts only if it happened");
    }

    /// Kills everything on its host at once: the engine, its containers, and Wherry's programs.
    #[track_caller]
    pub fn destroy(&self) {
        until_true("the host's processes are gone", || self.kill_processes() == 0);
        assert!(self.attempt(&["version"]).is_err(), "a loss counts only if it happened");
    }

    /// Starts its daemons again after `destroy`.
    #[track_caller]
    pub fn boot(&mut self) {
        for mut daemon in self.child.take().into_iter().chain(self.companions.drain(..)) {
            daemon.wait().expect("it has ended");
        }
        self.start_containerd();
        self.begin();
    }

    /// Stops every process of its host, also those in containers. The host's kernel still answers.
    pub fn freeze(&self) -> Frozen {
        let mut frozen = Vec::new();
        let mut found = self.processes();
        while let Some(pid) = found.pop() {
            if !frozen.contains(&pid) && kill_process(pid, Signal::STOP).is_ok() {
                frozen.push(pid);
                found.extend(children(pid));
            }
        }
        until_true("the engine is paused", || process_state(self.process()) == Some('T'));
        Frozen(frozen)
    }

    fn wait(&mut self) {
        let mut child = self.child.take().expect("it was started");
        until_true("the engine has ended", || child.try_wait().is_ok_and(|ended| ended.is_some()));
    }

    /// Stops its process in its tracks: connections are taken by the kernel, and nobody answers.
    #[track_caller]
    pub fn pause(&self) {
        let pid = self.process();
        kill_process(pid, Signal::STOP).expect("it runs");
        until_true("the engine is paused", || process_state(pid) == Some('T'));
    }

    /// Lets it go on.
    #[track_caller]
    pub fn resume(&self) {
        kill_process(self.process(), Signal::CONT).expect("it is there");
    }

    /// Fills its disk to the last byte; the file to remove for space.
    #[track_caller]
    pub fn fill(&self) -> PathBuf {
        let path = self.data().join("filler");
        let mut file = File::create(&path).expect("there is space for a name");
        let filled = std::io::copy(&mut std::io::repeat(1), &mut file);
        let full = filled.is_err_and(|e| e.kind() == std::io::ErrorKind::StorageFull);
        assert!(full, "a full disk counts only if it is full");
        path
    }

    /// By force, when nothing else is sure to work: its containers, its processes, its mounts.
    fn scour(&mut self) {
        if let Ok(text) = std::fs::read_to_string(self.dir.path().join("pid"))
            && let Some(pid) = text.trim().parse().ok().and_then(Pid::from_raw)
            && self.child.is_some()
        {
            let _ = kill_process(pid, Signal::CONT);
            let ids = self.attempt(&["ps", "-aq"]).unwrap_or_default();
            let _ = self.attempt(&["rm", "--force", "--volumes"].into_iter().chain(ids.lines()).collect::<Vec<_>>());
            let _ = kill_process(pid, Signal::TERM);
        }
        if let Some(child) = self.child.as_mut() {
            let begun = Instant::now();
            while child.try_wait().is_ok_and(|ended| ended.is_none()) && begun.elapsed().as_secs() < 15 {
                std::thread::sleep(Duration::from_millis(20));
            }
        }
        self.kill_processes();
        for companion in &mut self.companions {
            let _ = companion.kill();
            let _ = companion.wait();
        }
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        until_true("the private engine's processes are gone", || self.kill_processes() == 0);
        let _ = Command::new("ip").args(["netns", "del", &self.name]).status();
        // A killed process loses its command line before its last thread has returned from making a file or a mount.
        let begun = Instant::now();
        while let Err(error) = self.remove_directory() {
            if begun.elapsed().as_secs() >= 10 {
                return eprintln!("{} is left: {error}", self.dir.path().display());
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Kills containerd and the shims, which name our directory on their command line, their children, and WireGuard's
    /// process. Returns how many it found.
    fn kill_processes(&self) -> usize {
        let ours = self.processes();
        let children = Vec::from_iter(ours.iter().flat_map(|shim| children(*shim)));
        for pid in ours.iter().chain(&children) {
            let _ = kill_process(*pid, Signal::KILL);
        }
        ours.len()
    }

    fn remove_directory(&self) -> std::io::Result<()> {
        unmount_below(self.dir.path());
        std::fs::remove_dir_all(self.dir.path())
    }

    fn processes(&self) -> Vec<Pid> {
        let dir = self.dir.path().display().to_string();
        let all = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
        let is_ours = |pid: &i32| {
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            let line = String::from_utf8_lossy(&line);
            // WireGuard's process has no path among its arguments, and outlives the data plane that has started it.
            let works_here = || std::fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd.starts_with(&dir));
            line.contains(&dir) || line.contains("\0--wireguard\0") && works_here()
        };
        let me = i32::try_from(std::process::id()).unwrap_or(0);
        pids.filter(|pid| *pid != me && is_ours(pid)).filter_map(Pid::from_raw).collect()
    }
}

impl Drop for PrivateEngine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            let tail: Vec<&str> = log.lines().rev().take(30).collect();
            eprintln!("the log of the private engine ({:?}), last line first:\n{}", self.options.kind, tail.join("\n"));
        }
        self.scour();
    }
}

/// The letter of a process's state.
fn process_state(pid: Pid) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}

fn children(pid: Pid) -> Vec<Pid> {
    let threads = std::fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero())).into_iter().flatten().flatten();
    let text = String::from_iter(threads.flat_map(|thread| std::fs::read_to_string(thread.path().join("children"))));
    text.split_whitespace().filter_map(|word| word.parse().ok().and_then(Pid::from_raw)).collect()
}

#[track_caller]
fn sh(words: &[&str]) {
    let output = Command::new(words[0]).args(&words[1..]).output();
    let output = output.unwrap_or_else(|e| panic!("{}: {e}", words[0]));
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {said}; these tests need root", words.join(" "));
}

/// Waits until `ask` holds of what is said, and returns it; for texts that people read.
///
/// # Panics
/// When it does not in time: with what was said last.
#[track_caller]
pub fn until_said(what: &str, within: Duration, mut say: impl FnMut() -> String, ask: impl Fn(&str) -> bool) -> String {
    let begun = Instant::now();
    loop {
        let said = say();
        if ask(&said) {
            return said;
        }
        assert!(begun.elapsed() < within, "not within {within:?}: {what}; said last:\n{said}");
        std::thread::sleep(Duration::from_millis(100));
    }
}
