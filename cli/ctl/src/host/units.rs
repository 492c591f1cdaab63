//! The environment files and drop-ins that configure the systemd units. Pure.
//!
//! These files are the only record of a host's flags, so they are read back before they are changed. Lines and flags
//! that the user has added stay.

use std::collections::BTreeMap;
use std::net::IpAddr;

use proto::ranges::Cidr;

use super::layout::{AgentOptions, PROGRAM, Role, ServerLocation};
use super::unit_words::{quote, split, variable, with_variables};

const SERVER_ENV: &str = "/etc/wherry/server.env";
const AGENT_ENV: &str = "/etc/wherry/agent.env";
const TOKEN: &str = "/etc/wherry/token";
const JOIN: &str = "/etc/systemd/system/wherry-agent.service.d/join.conf";
const SERVER_JOIN: &str = "/etc/systemd/system/wherry-server.service.d/join.conf";
const NO_SERVER: &str = "/etc/systemd/system/wherry-server.service.d/no-server.conf";
/// Every file that this module may generate.
pub const WRITTEN: [&str; 6] = [SERVER_ENV, AGENT_ENV, TOKEN, JOIN, SERVER_JOIN, NO_SERVER];

/// The content of those of `WRITTEN` that exist.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnitConfig(pub BTreeMap<&'static str, String>);

/// The agent's command line in its drop-in.
#[derive(Debug, Default)]
struct AgentLine {
    options: AgentOptions,
    token_file: Option<String>,
    /// Flags that the host commands do not have, as they are written.
    others: Vec<String>,
}

impl UnitConfig {
    fn file(&self, path: &str) -> &str {
        self.0.get(path).map_or("", String::as_str)
    }

    pub fn listen(&self) -> Option<IpAddr> {
        variable(self.file(SERVER_ENV), "WHERRY_LISTEN")?.parse().ok()
    }

    /// A data directory that the user has chosen.
    pub fn data_dir(&self, role: Role) -> Option<String> {
        variable(self.file(if role == Role::Server { SERVER_ENV } else { AGENT_ENV }), "WHERRY_DATA_DIR")
    }

    pub fn agent_options(&self) -> AgentOptions {
        self.agent_line().options
    }

    fn agent_line(&self) -> AgentLine {
        let list = |words: String| Vec::from_iter(words.split(',').map(str::to_owned));
        let (set, mut line) = (|name| variable(self.file(AGENT_ENV), name), AgentLine::default());
        let unfolded = self.file(JOIN).replace("\\\n", " ");
        let command = unfolded.lines().rev().find_map(|line| line.trim_start().strip_prefix("ExecStart="));
        let mut words = split(command.unwrap_or_default()).into_iter().skip(2);
        let options = &mut line.options;
        while let Some((written, word)) = words.next() {
            let (flag, inline) = word.split_once('=').map_or((&*word, None), |(flag, value)| (flag, Some(value)));
            let mut value = || inline.map(str::to_owned).or_else(|| Some(words.next()?.1));
            match flag {
                "--join" | "--server-socket" => drop(value()),
                "--token-file" => line.token_file = value(),
                "--docker" => options.docker = value(),
                "--allow" => options.allow.extend(value().into_iter().flat_map(list)),
                "--deny" => options.deny.extend(value().into_iter().flat_map(list)),
                "--label" => options.labels.extend(value()),
                "--name" => options.name = value(),
                "--advertise-ip" => options.advertise_ip = value().and_then(|ip| ip.parse().ok()),
                "--wireguard-port" => options.wireguard_port = value().and_then(|port| port.parse().ok()),
                "--encrypt" => options.encrypt = true,
                _ => line.others.push(written.to_owned()),
            }
        }
        // As for the agent itself, a flag wins over its variable.
        options.docker = options.docker.take().or_else(|| set("DOCKER_HOST"));
        for (words, name) in [(&mut options.allow, "WHERRY_ALLOW"), (&mut options.deny, "WHERRY_DENY")] {
            if words.is_empty() {
                *words = set(name).map(list).unwrap_or_default();
            }
        }
        line
    }

    /// With `reset`, flags that the user has added to the drop-in go too.
    pub fn set_agent(&mut self, location: &ServerLocation, told: &AgentOptions, token: Option<&str>, reset: bool) {
        let earlier = if reset { AgentLine::default() } else { self.agent_line() };
        let list = |words: &[String]| (!words.is_empty()).then(|| words.join(","));
        let variables = [
            ("DOCKER_HOST", told.docker.clone()),
            ("WHERRY_ALLOW", list(&told.allow)),
            ("WHERRY_DENY", list(&told.deny)),
        ];
        self.set_variables(AGENT_ENV, &variables);
        let words = match location {
            ServerLocation::Here => vec!["--server-socket".to_owned(), "/run/wherry/agents.sock".to_owned()],
            ServerLocation::To(servers) => {
                self.set_token(token);
                let file = earlier.token_file.filter(|_| token.is_none()).unwrap_or_else(|| TOKEN.to_owned());
                vec!["--join".to_owned(), servers.join(","), "--token-file".to_owned(), file]
            }
        };
        let words = words.into_iter().chain(told.node_flags()).map(|word| quote(&word)).chain(earlier.others);
        self.set_command(JOIN, &format!("agent {}", Vec::from_iter(words).join(" ")));
    }

    /// The server joins `servers`, or founds a cluster if there are none.
    pub fn set_server(&mut self, listen: IpAddr, told: &AgentOptions, servers: &[String], token: Option<&str>) {
        let mut variables = vec![("WHERRY_LISTEN", Some(listen.to_string()))];
        // One that the user has set stays, for as long as the address does.
        if told.server_address(listen).is_some() || self.listen().is_some_and(|earlier| earlier != listen) {
            variables.push(("WHERRY_ADVERTISE", told.server_address(listen).map(|ip| ip.to_string())));
        }
        self.set_variables(SERVER_ENV, &variables);
        self.0.remove(NO_SERVER);
        if !servers.is_empty() {
            self.set_token(token);
            self.set_command(
                SERVER_JOIN,
                &format!("orchestrator --join {} --token-file {TOKEN}", quote(&servers.join(","))),
            );
        }
    }

    pub fn set_range(&mut self, range: Option<Cidr>) {
        if let Some(range) = range {
            self.set_variables(SERVER_ENV, &[("WHERRY_RANGE", Some(range.to_string()))]);
        }
    }

    /// For a host that is only a node, where the server's unit would found a second, empty cluster.
    pub fn forbid_server(&mut self) {
        let text = "# This host is only a node, so this file keeps the server from starting.\n\
                    # `wherry cluster join` with a server's token removes this file.\n\
                    [Unit]\nConditionPathExists=/var/lib/wherry/server/server-id\n";
        if self.data_dir(Role::Server).is_none() {
            self.0.insert(NO_SERVER, text.to_owned());
        }
    }

    fn set_token(&mut self, token: Option<&str>) {
        self.0.extend(token.map(|token| (TOKEN, format!("{token}\n"))));
    }

    fn set_variables(&mut self, path: &'static str, variables: &[(&str, Option<String>)]) {
        let text = with_variables(self.file(path), variables);
        _ = if text.is_empty() { self.0.remove(path) } else { self.0.insert(path, text) };
    }

    fn set_command(&mut self, path: &'static str, words: &str) {
        let unfolded = self.file(path).replace("\\\n", " ");
        let mut lines = Vec::from_iter(unfolded.lines().filter(|line| !line.trim_start().starts_with("ExecStart=")));
        if lines.iter().rfind(|line| line.starts_with('[')) != Some(&"[Service]") {
            lines.push("[Service]");
        }
        // The empty `ExecStart=` clears the one of the unit itself.
        self.0.insert(path, format!("{}\nExecStart=\nExecStart={PROGRAM} {words}\n", lines.join("\n")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn there() -> ServerLocation {
        ServerLocation::To(vec!["10.0.0.1:7421".into()])
    }

    #[test]
    fn the_token_is_in_a_file_and_all_flags_are_read_back() {
        let told = AgentOptions {
            docker: Some("unix:///a b.sock".into()),
            allow: vec!["host-paths".into(), "devices".into()],
            deny: vec!["privileged".into()],
            labels: vec!["a=b c".into(), "--name=x".into()],
            name: Some("n".into()),
            advertise_ip: "192.0.2.1".parse().ok(),
            encrypt: true,
            wireguard_port: Some(5000),
        };
        let mut config = UnitConfig::default();
        config.set_agent(&there(), &told, Some("wherry-agent-x"), false);
        assert_eq!(config.agent_options(), told);
        assert_eq!(config.file(TOKEN), "wherry-agent-x\n");
        assert!(!config.file(JOIN).contains("wherry-agent-x") && config.file(SERVER_ENV).is_empty());
    }

    #[test]
    fn what_the_user_has_added_stays() {
        let drop_in = "[Service]\nNice=1\nExecStart=\nExecStart=/usr/local/bin/wherry agent --join old:7421 \\\n\
                       --token-file /root/t --data-dir ${D} --label=a=b --encrypt\n";
        let mut config = UnitConfig([(JOIN, drop_in.to_owned()), (AGENT_ENV, "D=/srv\n".to_owned())].into());
        config.set_agent(&there(), &config.agent_options(), None, false);
        assert_eq!(
            config.file(JOIN),
            "[Service]\nNice=1\nExecStart=\nExecStart=/usr/local/bin/wherry agent --join 10.0.0.1:7421 \
             --token-file /root/t --label a=b --encrypt --data-dir ${D}\n"
        );
        assert_eq!(config.file(AGENT_ENV), "D=/srv\n");
    }

    #[test]
    fn a_new_address_replaces_the_one_that_was_advertised() {
        let mut config =
            UnitConfig([(SERVER_ENV, "WHERRY_LISTEN=10.0.0.1\nWHERRY_ADVERTISE=192.0.2.1\nKEY=1\n".to_owned())].into());
        config.forbid_server();
        config.set_server([10, 0, 0, 1].into(), &AgentOptions::default(), &[], None);
        assert!(config.file(SERVER_ENV).contains("192.0.2.1") && config.file(NO_SERVER).is_empty());
        config.set_server([10, 0, 0, 2].into(), &AgentOptions::default(), &[], None);
        assert_eq!(config.file(SERVER_ENV), "KEY=1\nWHERRY_LISTEN=10.0.0.2\n");
    }
}
