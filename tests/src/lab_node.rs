//! A host of a cluster of several servers: the `agent` that is shipped, on an engine of its own, plugged into their `Lab`.
//!
//! What its containers are is asked of the engine, whom the agent talks with of the kernel; neither of Wherry. All of it
//! goes when it is dropped.

use std::collections::BTreeMap;
use std::fs::File;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::docker::engine::{Container, containers_at};
use crate::docker::private_engine::PrivateEngine;
use crate::docker::snapshot::{Scope, Snapshot};
use crate::docker::traces::hexadecimal;
use crate::lab::Lab;

/// Where servers let agents in.
const AGENTS_PORT: u16 = 7421;
/// The kernel's word for a connection that is open.
const ESTABLISHED: &str = "01";

#[derive(Debug)]
pub struct Node {
    agent: Child,
    command: Command,
    pub engine: PrivateEngine,
}

// === impl Node ===

impl Node {
    /// Joins so many servers by a token; it is told where each of them is. `number` tells the nodes of a lab apart.
    #[track_caller]
    pub fn join(lab: &Lab, servers: usize, number: usize, engine: PrivateEngine, token: &str) -> Node {
        Node::join_allowing("host-paths", lab, servers, number, engine, token)
    }

    /// `allow` is the value of the agent's `--allow`.
    #[track_caller]
    pub fn join_allowing(
        allow: &str,
        lab: &Lab,
        servers: usize,
        number: usize,
        engine: PrivateEngine,
        token: &str,
    ) -> Node {
        lab.plug(engine.namespace(), number);
        let at = |name: &str| engine.beside().join(name);
        std::fs::write(at("token"), token).expect("a writable directory");
        let named: Vec<String> = (0..servers).map(|at| format!("{}:{AGENTS_PORT}", Lab::address(at))).collect();
        let mut command = Command::new("nsenter");
        command.arg(engine.nsenter()).arg(crate::programs::path("agent")).args(["--join", &named.join(",")]);
        command.arg("--token-file").arg(at("token")).arg("--data-dir").arg(at("agent"));
        command.args(["--name", &format!("n{number}"), "--docker", &engine.host()]);
        command.env("WHERRY_LOG", "info").env("WHERRY_ALLOW", allow);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(at("agent.log")).expect("a log"));
        Node { agent: command.spawn().expect("nsenter is installed"), command, engine }
    }

    /// Starts a copy of this node's directory on another engine, plugged in as `number`.
    #[track_caller]
    pub fn start_clone(&self, lab: &Lab, number: usize, mut engine: PrivateEngine) -> Node {
        let (old, new) = (self.engine.beside().display().to_string(), engine.beside().to_owned());
        Snapshot::take(&self.engine, &self.dir(), Scope::Wherry).write_to(&mut engine, &new.join("agent"));
        std::fs::copy(self.engine.beside().join("token"), new.join("token")).expect("a writable directory");
        lab.plug(engine.namespace(), number);
        let words = self.command.get_args().skip(1).map(|word| word.to_string_lossy());
        let mut command = Command::new("nsenter");
        command.arg(engine.nsenter()).args(words.map(|word| word.replace(&old, &new.display().to_string())));
        command.envs(self.command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(new.join("agent.log")).expect("a log"));
        Node { agent: command.spawn().expect("nsenter is installed"), command, engine }
    }

    /// Its agent's data directory.
    pub fn dir(&self) -> PathBuf {
        self.engine.beside().join("agent")
    }

    /// Sets a variable for the next starts of its agent.
    pub fn set_variable(&mut self, name: &str, value: &str) {
        self.command.env(name, value);
    }

    pub fn agent(&self) -> rustix::process::Pid {
        rustix::process::Pid::from_child(&self.agent)
    }

    pub fn dataplane(&self) -> rustix::process::Pid {
        let pid = std::fs::read_to_string(self.engine.beside().join("agent/dataplane/pid")).expect("it was started");
        pid.trim().parse().ok().and_then(rustix::process::Pid::from_raw).expect("a process id")
    }

    pub fn kill_agent(&mut self) {
        assert!(self.agent.try_wait().expect("a child").is_none(), "the agent had ended by itself");
        self.agent.kill().and_then(|()| self.agent.wait()).expect("it ends");
    }

    /// Whether its agent has ended by itself, and well.
    pub fn has_agent_ended(&mut self) -> bool {
        self.agent.try_wait().expect("a child").inspect(|status| assert!(status.success(), "{status}")).is_some()
    }

    pub fn start_agent(&mut self) {
        self.agent = self.command.spawn().expect("it was started before");
    }

    /// Its containers by their names.
    #[track_caller]
    pub fn containers(&self, cluster: &str) -> BTreeMap<String, Container> {
        containers_at(Some(&self.engine.host()), cluster, "")
    }

    /// The address of its resolver: the gateway of its containers.
    #[track_caller]
    pub fn resolver(&self, container: &str) -> IpAddr {
        let gateway = "{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}";
        self.engine.docker(&["inspect", "--format", gateway, container]).parse().expect("a container has a gateway")
    }

    /// With which servers its agent has a connection now.
    pub fn servers(&self) -> Vec<usize> {
        let table = std::fs::read_to_string(format!("/proc/{}/net/tcp", self.agent.id())).unwrap_or_default();
        let open = table.lines().skip(1).filter_map(|line| {
            let columns: Vec<&str> = line.split_whitespace().collect();
            (columns.get(3) == Some(&ESTABLISHED)).then(|| columns[2].to_owned())
        });
        let open: Vec<String> = open.collect();
        let api = |at: usize| format!("{}:{AGENTS_PORT:04X}", hexadecimal(&Lab::address(at)));
        (0..9).filter(|at| open.contains(&api(*at))).collect()
    }

    /// What its agent has written.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.engine.beside().join("agent.log")).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the agent's log:\n{}", self.log());
        }
        // Before its engine goes: it would start again what is removed there.
        let _ = self.agent.kill();
        let _ = self.agent.wait();
    }
}
