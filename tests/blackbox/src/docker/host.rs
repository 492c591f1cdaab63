//! A host as users have it: a private engine, and the programs that `wherry cluster init` starts.
//!
//! Everything is in the engine's network namespace and directory, and ends when the engine is dropped.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::dev::{Said, gone, program, run};
use super::engine_kind::EngineKind;
use super::netns::Netns;
use super::private_engine::{Options, PrivateEngine};
use super::{SLACK, until, until_true};

#[derive(Debug)]
pub struct Host {
    pub engine: PrivateEngine,
    pub net: Netns,
    /// The `wherry` that commands are given to.
    pub program: PathBuf,
    /// What its agent allows containers.
    pub allow: &'static str,
    /// For every command, and for the programs that it starts.
    pub variables: Vec<(&'static str, String)>,
}

/// A running task of a host.
#[derive(Debug)]
pub struct RunningTask {
    pub container: String,
    pub address: IpAddr,
    pub net: Netns,
}

impl Host {
    /// A host on which nothing of Wherry runs yet.
    pub fn bare(engine: impl Into<Options>) -> Host {
        let engine = PrivateEngine::start(engine);
        let program = program().with_file_name("wherry");
        Host {
            net: Netns::named(engine.namespace()),
            engine,
            program,
            allow: "host-network,net-raw",
            variables: vec![(SLACK.0, SLACK.1.to_owned())],
        }
    }

    /// Gives the programs that it starts from now on the timeouts that users have.
    pub fn use_real_timeouts(&mut self) {
        self.variables.retain(|(name, _)| *name != SLACK.0);
    }

    /// A cluster of one host.
    pub fn alone(kind: EngineKind) -> Host {
        let host = Host::bare(kind);
        host.init();
        host
    }

    /// Starts what does not run, and replaces what runs another program file.
    #[track_caller]
    pub fn init(&self) {
        self.cluster(&["init", "--listen", "127.0.0.1"]).expect(0);
    }

    /// `wherry cluster WORDS`, with this host's directory and engine.
    #[track_caller]
    pub fn cluster(&self, words: &[&str]) -> Said {
        self.ctl(&[&["cluster"], words, &["--dir", &self.path(""), "--allow", self.allow]].concat())
    }

    /// A path in the directory of Wherry's programs.
    pub fn path(&self, below: &str) -> String {
        format!("{}/w/{below}", self.engine.beside().display())
    }

    #[track_caller]
    pub fn ctl(&self, words: &[&str]) -> Said {
        self.run(Command::new("nsenter").arg(self.engine.nsenter()).arg(&self.program).args(words), words)
    }

    /// Runs a script as an admin on this host would. It has `ctl`, `docker`, and Compose 2 as `docker-compose`.
    #[track_caller]
    pub fn sh(&self, script: &str) -> Said {
        let compose = super::cache().join("wherry-compose");
        assert!(compose.is_dir(), "there is no {}: run `tests/unpack-program compose`", compose.display());
        let (ours, rest) = (self.program.parent().expect("a directory"), std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new("nsenter");
        command.arg(self.engine.nsenter()).args(["bash", "-eo", "pipefail", "-c", script]);
        let said = self.run(command.env("PATH", format!("{}:{}:{rest}", ours.display(), compose.display())), &[script]);
        Said { out: said.out.trim().to_owned(), ..said }
    }

    /// The output of a script that must succeed.
    #[track_caller]
    pub fn ok(&self, script: &str) -> String {
        self.sh(script).expect(0).out
    }

    /// The error output of a script that must be refused with these words.
    #[track_caller]
    pub fn refuses(&self, script: &str, words: &str) -> String {
        let said = self.sh(script);
        assert!(said.exit == 1 && said.err.contains(words), "{script}: {said:?}");
        said.err
    }

    pub fn write(&self, file: &str, text: &str) {
        std::fs::write(self.engine.beside().join(file), text).expect("a writable directory");
    }

    #[track_caller]
    fn run(&self, command: &mut Command, words: &[&str]) -> Said {
        command.current_dir(self.engine.beside());
        command.env("DOCKER_HOST", self.engine.host()).env("WHERRY_SOCKET", self.path("run/api.sock"));
        command.env("HOME", self.engine.beside()).env("NO_COLOR", "1").envs(self.variables.clone());
        let scratch = tempfile::tempdir_in(self.engine.beside()).expect("a temporary directory");
        run(command, scratch.path(), words)
    }

    /// Runs `apply` or `plan` on a manifest.
    #[track_caller]
    pub fn submit(&self, verb: &str, manifest: &str) -> Said {
        self.write("project.yaml", manifest);
        self.ctl(&[verb, "-f", "project.yaml"])
    }

    #[track_caller]
    pub fn apply(&self, manifest: &str) -> Said {
        self.submit("apply", manifest).expect(0)
    }

    /// The items of `ctl get KIND -o json`.
    #[track_caller]
    pub fn get(&self, kind: &str) -> Vec<Value> {
        let list: Value = serde_json::from_str(&self.ctl(&["get", kind, "-o", "json"]).expect(0).out).expect("JSON");
        list["items"].as_array().expect("a list").clone()
    }

    #[track_caller]
    pub fn gateway(&self) -> IpAddr {
        address_in(&self.get("nodes")[0]["gateway"])
    }

    #[track_caller]
    pub fn service_address(&self, name: &str) -> IpAddr {
        address_in(&self.get("services").iter().find(|service| service["name"] == name).expect("it exists")["address"])
    }

    /// The container of a slot, such as `shop-web-1`, once the agent has set up its network.
    #[track_caller]
    pub fn task(&self, name: &str) -> RunningTask {
        let format = "{{.Id}} {{.State.Pid}} {{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}";
        until(&format!("{name} runs, and its port is known"), || {
            let said = self.engine.attempt(&["inspect", "-f", format, name]).ok()?;
            let [id, pid, address] = said.split(' ').collect::<Vec<_>>()[..] else { return None };
            let (pid, address) = (pid.parse().ok().filter(|pid| *pid > 0)?, address.parse().ok()?);
            let is_known = self
                .net
                .sh("nft list ruleset bridge")
                .split([',', '}'])
                .any(|e| e.trim().ends_with(&format!(" . {address}")));
            is_known.then(|| RunningTask { container: id.to_owned(), address, net: Netns::of_process(pid) })
        })
    }

    /// Name, id and start time of each container that runs; there must be one.
    #[track_caller]
    pub fn running_containers(&self) -> String {
        let inspect = ["inspect", "-f", "{{.Name}} {{.Id}} {{.State.StartedAt}}"];
        // One may be removed between the two commands.
        until("a running container", || {
            let ids = self.engine.docker(&["ps", "-q"]);
            self.engine.attempt(&inspect.into_iter().chain(ids.lines()).collect::<Vec<_>>()).ok()
        })
    }

    /// The process of `agent`, `orchestrator` or `dataplane`.
    #[track_caller]
    pub fn process(&self, role: &str) -> Pid {
        let file = if role == "dataplane" { "agent/dataplane/pid".to_owned() } else { format!("run/{role}.pid") };
        until("a process id", || Pid::from_raw(std::fs::read_to_string(self.path(&file)).ok()?.trim().parse().ok()?))
    }

    /// Ends one of the host's programs, and waits until it is gone.
    #[track_caller]
    pub fn end(&self, role: &str, signal: Signal) {
        let pid = self.process(role);
        kill_process(pid, signal).expect("it runs until it is ended");
        until_true("it has ended", || gone(pid));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for log in ["orchestrator.log", "agent.log", "agent/dataplane/log"] {
                eprintln!("{log}:\n{}", std::fs::read_to_string(self.path(log)).unwrap_or_default());
            }
        }
        // The agent would start again what the engine's clean-up removes.
        let pid = std::fs::read_to_string(self.path("run/agent.pid")).unwrap_or_default();
        let line = std::fs::read_to_string(format!("/proc/{}/cmdline", pid.trim())).unwrap_or_default();
        if let Some(pid) = pid.trim().parse().ok().and_then(Pid::from_raw).filter(|_| line.contains(&self.path(""))) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

#[track_caller]
pub fn address_in(value: &Value) -> IpAddr {
    value.as_str().and_then(|text| text.parse().ok()).expect("an address")
}
