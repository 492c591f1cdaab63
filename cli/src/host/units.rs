//! Generates the environment files and drop-ins that configure the packaged systemd units. Pure.

use std::net::IpAddr;

use super::layout::{AgentOptions, Role, ServerLocation};

/// This directory exists if the host runs systemd.
pub const MANAGER: &str = "/run/systemd/system";
/// This file exists once the units are installed.
pub const SERVER_UNIT: &str = "/etc/systemd/system/wherry-server.service";
const SERVER_ENV: &str = "/etc/wherry/server.env";
const AGENT_ENV: &str = "/etc/wherry/agent.env";
const TOKEN: &str = "/etc/wherry/token";
const JOIN: &str = "/etc/systemd/system/wherry-agent.service.d/join.conf";
const SERVER_JOIN: &str = "/etc/systemd/system/wherry-server.service.d/join.conf";
/// Every file that this module may generate.
pub const WRITTEN: [&str; 5] = [SERVER_ENV, AGENT_ENV, TOKEN, JOIN, SERVER_JOIN];

/// A configuration file to write, readable by root only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnitFile {
    pub path: &'static str,
    pub content: String,
    /// An existing file with other content may be overwritten.
    pub replaced: bool,
}

/// The systemd unit names for `roles`.
pub fn units(roles: &[Role]) -> Vec<&'static str> {
    let unit = |role: &Role| match role {
        Role::Server => "wherry-server",
        Role::Agent => "wherry-agent",
    };
    roles.iter().map(unit).collect()
}

/// The configuration files for this host's units. `token`: the join token, if the servers are remote.
pub fn files(
    listen: Option<IpAddr>,
    location: &ServerLocation,
    told: &AgentOptions,
    token: Option<&str>,
) -> Vec<UnitFile> {
    let mut files = Vec::new();
    if let Some(listen) = listen {
        let advertise = told.server_address(listen).map(|ip| format!("WHERRY_ADVERTISE={ip}\n")).unwrap_or_default();
        files.push(UnitFile {
            path: SERVER_ENV,
            content: format!("WHERRY_LISTEN={listen}\n{advertise}"),
            replaced: false,
        });
    }
    let docker = told.docker.iter().map(|docker| format!("DOCKER_HOST={docker}\n"));
    let allow = (!told.allow.is_empty()).then(|| format!("WHERRY_ALLOW={}\n", told.allow.join(",")));
    let deny = (!told.deny.is_empty()).then(|| format!("WHERRY_DENY={}\n", told.deny.join(",")));
    let environment: String = docker.chain(allow).chain(deny).collect();
    if !environment.is_empty() {
        files.push(UnitFile { path: AGENT_ENV, content: environment, replaced: false });
    }
    let flags: String = told.node_flags().map(|word| format!(" {word}")).collect();
    let line = match location {
        ServerLocation::To(servers) => Some(format!("--join {} --token-file {TOKEN}{flags}", servers.join(","))),
        ServerLocation::Here if flags.is_empty() => None,
        ServerLocation::Here => Some(format!("--server-socket /run/wherry/agents.sock{flags}")),
    };
    if let Some(line) = line {
        // The empty `ExecStart=` clears the one from the packaged unit.
        let content = format!("[Service]\nExecStart=\nExecStart=/usr/local/bin/wherry agent {line}\n");
        files.push(UnitFile { path: JOIN, content, replaced: false });
    }
    if let (ServerLocation::To(_), Some(token)) = (location, token) {
        files.push(UnitFile { path: TOKEN, content: format!("{token}\n"), replaced: true });
    }
    files
}

/// What a server needs besides `files` to join a cluster instead of making one.
pub fn server_join_files(servers: &[String], token: Option<&str>) -> Vec<UnitFile> {
    let line = format!("orchestrator --join {} --token-file {TOKEN}", servers.join(","));
    let content = format!("[Service]\nExecStart=\nExecStart=/usr/local/bin/wherry {line}\n");
    let token = token.map(|token| UnitFile { path: TOKEN, content: format!("{token}\n"), replaced: true });
    [UnitFile { path: SERVER_JOIN, content, replaced: true }].into_iter().chain(token).collect()
}

/// Whether the agent's unit has been set up with this one word for `--allow`.
pub fn allows_only(word: &str) -> bool {
    let environment = std::fs::read_to_string(AGENT_ENV).unwrap_or_default();
    environment.lines().any(|line| line.strip_prefix("WHERRY_ALLOW=") == Some(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_host_says_where_it_listens_and_nothing_else() {
        let files = files("10.0.0.1".parse().ok(), &ServerLocation::Here, &AgentOptions::default(), None);
        assert_eq!(files, [UnitFile { path: SERVER_ENV, content: "WHERRY_LISTEN=10.0.0.1\n".into(), replaced: false }]);
        assert_eq!(units(&[Role::Server, Role::Agent]), ["wherry-server", "wherry-agent"]);
    }

    #[test]
    fn the_next_host_has_a_token_in_a_file_and_not_on_a_command_line() {
        let told =
            AgentOptions { allow: vec!["host-paths".into()], labels: vec!["a=b".into()], ..AgentOptions::default() };
        let files = files(None, &ServerLocation::To(vec!["10.0.0.1:7421".into()]), &told, Some("wherry-agent-x"));
        let of = |path: &str| files.iter().find(|f| f.path == path).map(|f| f.content.as_str()).unwrap_or_default();
        assert_eq!(of(AGENT_ENV), "WHERRY_ALLOW=host-paths\n");
        assert_eq!(
            of(JOIN),
            "[Service]\nExecStart=\nExecStart=/usr/local/bin/wherry agent --join 10.0.0.1:7421 --token-file \
             /etc/wherry/token --label a=b\n"
        );
        assert_eq!(of(TOKEN), "wherry-agent-x\n");
        assert!(of(SERVER_ENV).is_empty());
    }
}
