//! Directories and command lines for a host's server and agent. Pure.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use proto::command;

/// Where the units expect the program.
pub const PROGRAM: &str = "/usr/local/bin/wherry";

/// In the server's directory: `join` started this server, and does again without a token.
pub const JOINED_AS_SERVER: &str = "joined-as-server";

/// The two programs of a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Server,
    Agent,
}

/// The paths that the server and the agent use on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    pub server: PathBuf,
    pub agent: PathBuf,
    /// Directory for sockets and pid files.
    pub run: PathBuf,
    /// The file with the key that encrypts secrets, outside the data directory.
    pub key: PathBuf,
    /// Directory for log files when running without systemd.
    pub log: PathBuf,
    /// The installed `wherry`.
    pub program: PathBuf,
    /// Directory for the program that the last upgrade replaced.
    pub earlier: PathBuf,
}

/// Agent options other than the server address.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct AgentOptions {
    /// The Docker endpoint; `None` for the default socket.
    pub docker: Option<String>,
    /// Extra privileges that containers may request (`--allow`).
    pub allow: Vec<String>,
    /// Those that they never get (`--deny`).
    pub deny: Vec<String>,
    /// Labels, `KEY=VALUE`.
    pub labels: Vec<String>,
    pub name: Option<String>,
    pub advertise_ip: Option<Ipv4Addr>,
    pub encrypt: bool,
    pub wireguard_port: Option<u16>,
}

impl AgentOptions {
    /// The address that a server on this host must advertise, if it is reached through NAT.
    pub fn server_address(&self, listen: IpAddr) -> Option<Ipv4Addr> {
        self.advertise_ip.filter(|ip| !proto::overlay::is_private(*ip) && listen != *ip)
    }

    /// The flags that say what the node is: labels, name and tunnels.
    pub fn node_flags(&self) -> impl Iterator<Item = String> {
        let labels = self.labels.iter().map(|label| ("--label", label.clone()));
        labels
            .chain(self.name.clone().map(|name| ("--name", name)))
            .chain(self.advertise_ip.map(|ip| ("--advertise-ip", ip.to_string())))
            .chain(self.wireguard_port.map(|port| ("--wireguard-port", port.to_string())))
            .flat_map(|(flag, value)| [flag.to_owned(), value])
            .chain(self.encrypt.then(|| "--encrypt".to_owned()))
    }
}

/// Where the agent finds its server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServerLocation {
    /// On this host.
    Here,
    /// On other hosts, as `HOST:PORT`.
    To(Vec<String>),
}

// === impl Role ===

impl Role {
    /// The `argv[0]` that selects this program in the multi-call binary.
    pub fn program(self) -> &'static str {
        match self {
            Role::Server => "orchestrator",
            Role::Agent => "agent",
        }
    }

    /// What messages call it.
    pub fn word(self) -> &'static str {
        match self {
            Role::Server => "server",
            Role::Agent => "agent",
        }
    }

    pub fn unit(self) -> &'static str {
        match self {
            Role::Server => "wherry-server",
            Role::Agent => "wherry-agent",
        }
    }
}

// === impl Layout ===

impl Layout {
    /// The standard system paths, as the systemd units use them.
    pub fn of_system() -> Layout {
        Layout {
            server: "/var/lib/wherry/server".into(),
            agent: "/var/lib/wherry/agent".into(),
            run: "/run/wherry".into(),
            key: "/etc/wherry/seal.key".into(),
            log: "/var/lib/wherry".into(),
            program: PROGRAM.into(),
            earlier: "/usr/local/lib/wherry".into(),
        }
    }

    /// Puts everything under `dir`, which must be absolute.
    pub fn below(dir: &Path) -> Layout {
        Layout {
            server: dir.join("server"),
            agent: dir.join("agent"),
            run: dir.join("run"),
            key: dir.join("keys/seal.key"),
            log: dir.to_owned(),
            program: dir.join("bin/wherry"),
            earlier: dir.join("lib/wherry"),
        }
    }

    pub fn api_socket(&self) -> PathBuf {
        self.run.join("api.sock")
    }

    /// What `cluster upgrade --undo` puts back.
    pub fn previous_program(&self) -> PathBuf {
        self.earlier.join("previous/wherry")
    }

    pub fn pid_file(&self, role: Role) -> PathBuf {
        self.run.join(format!("{}.pid", role.program()))
    }

    pub fn log_file(&self, role: Role) -> PathBuf {
        self.log.join(format!("{}.log", role.program()))
    }

    /// The program's data directory, which also identifies its process by its command line.
    pub fn data_dir(&self, role: Role) -> &Path {
        match role {
            Role::Server => &self.server,
            Role::Agent => &self.agent,
        }
    }

    /// Arguments for the server that bootstraps a cluster.
    pub fn server_words(&self, listen: Option<IpAddr>) -> Vec<OsString> {
        let mut words: Vec<OsString> = vec!["--bootstrap".into(), "--data-dir".into(), self.server.clone().into()];
        words.extend(["--run-dir".into(), self.run.clone().into(), "--seal-key".into(), self.key.clone().into()]);
        if let Some(listen) = listen {
            words.extend(["--listen".into(), listen.to_string().into()]);
        }
        words
    }

    /// Arguments for a server that joins a cluster.
    pub fn joining_server_words(&self, listen: IpAddr, servers: &[String]) -> Vec<OsString> {
        let own = self.server_words(Some(listen)).into_iter().filter(|word| word != "--bootstrap");
        own.chain(["--join".into(), servers.join(",").into()]).collect()
    }

    /// Arguments for the agent. The join token is left out, because any process can read a command line.
    pub fn agent_words(&self, location: &ServerLocation, told: &AgentOptions) -> Vec<OsString> {
        let mut words: Vec<OsString> = vec!["--data-dir".into(), self.agent.clone().into()];
        match location {
            ServerLocation::Here => words.extend(["--server-socket".into(), self.run.join("agents.sock").into()]),
            ServerLocation::To(servers) => words.extend(["--join".into(), servers.join(",").into()]),
        }
        if let Some(docker) = &told.docker {
            words.extend(["--docker".into(), docker.into()]);
        }
        if !told.allow.is_empty() {
            words.extend(["--allow".into(), told.allow.join(",").into()]);
        }
        if !told.deny.is_empty() {
            words.extend(["--deny".into(), told.deny.join(",").into()]);
        }
        words.extend(told.node_flags().map(Into::into));
        words
    }
}

/// The join command to paste on the next host. Passes the token in the environment, where `ps` does not show it.
pub fn next_line(program: &str, address: &str, token: &str, dir: Option<&str>) -> String {
    let dir = dir.map(|dir| command!("--dir {}", dir)).unwrap_or_default();
    command!("WHERRY_TOKEN={} {} cluster join {} {} --allow cluster", token, program, address, dir).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(words: Vec<OsString>) -> String {
        words.iter().map(|w| w.to_string_lossy()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn programs_are_told_what_they_need_and_no_secret() {
        let layout = Layout::below(Path::new("/w"));
        assert_eq!(
            text(layout.server_words("10.0.0.1".parse().ok())),
            "--bootstrap --data-dir /w/server --run-dir /w/run --seal-key /w/keys/seal.key --listen 10.0.0.1"
        );
        let told = AgentOptions {
            name: None,
            advertise_ip: None,
            encrypt: false,
            wireguard_port: None,
            docker: Some("unix:///d.sock".into()),
            allow: vec!["devices".into(), "net-raw".into()],
            labels: vec!["disk=ssd".into()],
            deny: Default::default(),
        };
        assert_eq!(
            text(layout.agent_words(&ServerLocation::Here, &told)),
            "--data-dir /w/agent --server-socket /w/run/agents.sock --docker unix:///d.sock --allow devices,net-raw --label disk=ssd"
        );
        let there = ServerLocation::To(vec!["a:7421".into(), "b:7421".into()]);
        assert_eq!(
            text(layout.agent_words(&there, &AgentOptions::default())),
            "--data-dir /w/agent --join a:7421,b:7421"
        );
        assert!(!layout.key.starts_with(&layout.server) && !layout.key.starts_with(&layout.agent));
    }

    #[test]
    fn the_next_line_is_one_line() {
        let line = next_line("./wherry", "10.0.0.1:7421", "wherry-agent-x", Some("w"));
        assert_eq!(line, "WHERRY_TOKEN=wherry-agent-x ./wherry cluster join 10.0.0.1:7421 --dir w --allow cluster");
    }
}
