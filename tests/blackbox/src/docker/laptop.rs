//! An operator's machine beside a cluster of two hosts: a shell in which `ctl` goes there over TLS.

use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use super::cluster::Cluster;
use super::dev::{Said, project, service};
use super::engine_kind::Engines;
use super::until;
use rustix::process::{Pid, Signal, kill_process_group};

pub const IDLE: &str = "trap exit TERM; sleep 9000 & wait";

#[derive(Debug)]
pub struct Laptop {
    pub cluster: Cluster,
    home: tempfile::TempDir,
}

/// A script in the background, killed when dropped.
#[derive(Debug)]
pub struct Job(Child);

/// A service on the host that is no server; `keys` are separated by ` | `.
pub fn far(name: &str, script: &str, keys: &str) -> String {
    let keys = keys.split(" | ").chain(["deploy: {placement: {constraints: [node.hostname == pi-2]}}"]);
    service(name, script, &keys.map(|key| format!("    {key}\n")).collect::<String>())
}

impl Laptop {
    pub fn beside_two_hosts(engines: Engines) -> Laptop {
        let laptop =
            Laptop { cluster: Cluster::of(2, engines), home: tempfile::tempdir().expect("a temporary directory") };
        laptop.enrol("ada", &["--role", "admin"]);
        laptop
    }

    /// Adds an operator, and a context of the same name.
    pub fn enrol(&self, name: &str, grant: &[&str]) {
        let token = self.cluster.hosts[0].ctl(&[&["token", "create", "operator", "--name", name], grant].concat());
        self.write("token", &token.expect(0).out);
        self.ok(&format!("ctl context add {name} --server {} --token-file token", Cluster::address(0)));
    }

    pub fn write(&self, file: &str, text: &str) {
        std::fs::write(self.home.path().join(file), text).expect("a writable directory");
    }

    #[track_caller]
    pub fn apply(&self, services: &[String]) {
        self.write("compose.yaml", &project("p", services));
        self.ok("ctl apply");
    }

    fn command(&self, script: &str) -> Command {
        let programs = self.cluster.hosts[0].program.parent().expect("a directory").display();
        let mut command = Command::new("nsenter");
        command.arg(format!("--net={}", self.cluster.switch.path())).args(["bash", "-eo", "pipefail", "-c", script]);
        command.env_clear().env("PATH", format!("{programs}:/usr/sbin:/usr/bin:/sbin:/bin")).stdin(Stdio::null());
        command.env("HOME", self.home.path()).env("WHERRY_CONTEXT", "ada").current_dir(self.home.path());
        command
    }

    pub fn sh(&self, script: &str) -> Said {
        let output = self.command(script).output().expect("bash runs");
        let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
        Said { exit: output.status.code().unwrap_or(-1), out: text(&output.stdout), err: text(&output.stderr) }
    }

    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        self.sh(script).expect(0).out
    }

    #[track_caller]
    pub fn fails(&self, script: &str, exit: i32, words: &str) {
        let said = self.sh(script);
        assert!(said.exit == exit && said.err.contains(words), "{script}: {said:?}");
    }

    #[track_caller]
    pub fn json(&self, command: &str) -> serde_json::Value {
        serde_json::from_str(&self.ok(&format!("{command} -o json"))).expect("JSON")
    }

    /// Repeats a script until it succeeds.
    #[track_caller]
    pub fn until(&self, script: &str) -> String {
        until(script, || Some(self.sh(script)).filter(|said| said.exit == 0)).out
    }

    pub fn start(&self, command: &str) -> Job {
        Job(self.command(&format!("exec {command}")).process_group(0).spawn().expect("bash runs"))
    }
}

impl Job {
    pub fn signal(&self, signal: Signal) {
        kill_process_group(Pid::from_child(&self.0), signal).expect("it runs");
    }

    #[track_caller]
    pub fn exit(mut self) -> Option<i32> {
        until("the job ends", || self.0.try_wait().expect("a child")).code()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if let Ok(None) = self.0.try_wait() {
            self.signal(Signal::KILL);
            let _ = self.0.wait();
        }
    }
}
