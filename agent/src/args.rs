//! The agent's command line.

use agent_archive::Limits;
use clap::Parser;
use proto::needs::Permission;
use std::path::PathBuf;

use crate::builds::BuildLimits;
use crate::config::Config;
use crate::fingerprint::Advertised;
use crate::identity::Join;
use crate::link::ServerAddress;
use crate::watchdog::Watchdog;

/// Runs the containers that a Wherry cluster assigns to this host.
#[derive(Debug, Parser)]
#[command(
    name = "agent",
    version = proto::version::text(),
    after_help = "Examples:
  wherry agent --data-dir /var/lib/wherry/agent --server-socket /run/wherry/agents.sock
  wherry agent --join 10.0.0.1:7421 --token-file /root/token    # if the server is on another host
  wherry agent --data-dir ./node --server-socket ./agents.sock --label disk=ssd

Containers keep running when the agent exits, and the agent manages them again when it restarts.
When systemd shuts the host down, or on SIGUSR1, the agent first moves its tasks to other nodes."
)]
pub struct Args {
    /// Directory for the agent's persistent state (mode 0700); only one agent can use it at a time
    #[arg(long, value_name = "DIR", env = "WHERRY_DATA_DIR", default_value = "/var/lib/wherry/agent")]
    pub data_dir: PathBuf,
    /// Unix socket for connecting to a server that runs on the same host
    #[arg(long, value_name = "PATH", env = "WHERRY_SERVER_SOCKET", required_unless_present = "join")]
    pub server_socket: Option<PathBuf>,
    /// Addresses of servers on other hosts, separated by commas; the join token is only read until the node has joined
    #[arg(
        long,
        value_name = "HOST:PORT",
        env = "WHERRY_JOIN",
        value_delimiter = ',',
        conflicts_with = "server_socket"
    )]
    pub join: Vec<String>,
    /// File with the join token that `ctl token create agent` printed [default: the variable WHERRY_TOKEN]
    #[arg(long, value_name = "FILE", env = "WHERRY_TOKEN_FILE", requires = "join")]
    pub token_file: Option<PathBuf>,
    /// Address of the Docker Engine
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", default_value = "unix:///var/run/docker.sock")]
    pub docker: String,
    /// Set a label on this node for use in placement rules; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = key_value)]
    pub labels: Vec<(String, String)>,
    /// Permissions that containers on this node can use, separated by commas: privileged, devices, capabilities, net-raw,
    /// security-opt, host-paths, engine-socket, host-pid, host-ipc, host-uts, host-userns, host-cgroup,
    /// host-network, build, host-logins. The value `cluster` allows every permission that the cluster's admin grants
    /// to a project. By default, no permissions are allowed
    #[arg(long, value_name = "WORDS", env = "WHERRY_ALLOW", value_delimiter = ',', value_parser = Permission::of_node)]
    pub allow: Vec<Permission>,
    /// Permissions that containers never get on this node, even if an admin has granted them
    #[arg(long, value_name = "WORDS", env = "WHERRY_DENY", value_delimiter = ',', value_parser = Permission::of_denial)]
    pub deny: Vec<Permission>,
    /// The name of this node [default: the hostname, with a suffix if that name is already in use]
    #[arg(long, value_name = "NAME", value_parser = proto::node::node_name)]
    pub name: Option<String>,
    /// The address at which other nodes reach this node [default: the local address used to reach the servers]
    #[arg(long, value_name = "IP")]
    pub advertise_ip: Option<std::net::Ipv4Addr>,
    /// Encrypt this node's tunnels to other nodes, even on a private network
    #[arg(long)]
    pub encrypt: bool,
    /// The UDP port of encrypted tunnels [default: 51877]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    pub wireguard_port: Option<u16>,
    /// Keep rotated logs and the logs of removed containers for this many days; 0 keeps none
    #[arg(long, value_name = "DAYS", env = "WHERRY_LOG_DAYS", default_value_t = Limits::default().days)]
    pub log_days: u32,
    /// The disk space that these logs can use after compression, for all projects together
    #[arg(long, value_name = "MIB", env = "WHERRY_LOG_BUDGET_MIB", default_value_t = Limits::default().budget_mib)]
    pub log_budget_mib: u32,
    /// The memory that a build of a Git source can use [default: half of the host's, or less if less is available]
    #[arg(long, value_name = "MIB", env = "WHERRY_BUILD_MEMORY_MIB", value_parser = clap::value_parser!(u32).range(32..))]
    pub build_memory_mib: Option<u32>,
    /// The disk space that the cache of those builds can use, if the disk has room for it
    #[arg(long, value_name = "MIB", env = "WHERRY_BUILD_CACHE_MIB", default_value_t = BuildLimits::default().cache_mib)]
    pub build_cache_mib: u32,
}

impl From<Args> for Config {
    fn from(args: Args) -> Config {
        let server = match args.server_socket {
            Some(path) => ServerAddress::Unix(path),
            None => ServerAddress::Join(Join { servers: args.join, token_file: args.token_file }),
        };
        Config {
            data_dir: args.data_dir,
            server,
            docker: args.docker,
            advertised: Advertised {
                name: args.name,
                address: args.advertise_ip,
                encrypt: args.encrypt,
                wireguard_port: args.wireguard_port,
                ..Advertised::default()
            },
            labels: args.labels.into_iter().collect(),
            allow: args.allow.into_iter().collect(),
            deny: args.deny.into_iter().collect(),
            log_limits: Limits { days: args.log_days, budget_mib: args.log_budget_mib },
            build_limits: BuildLimits { memory_mib: args.build_memory_mib, cache_mib: args.build_cache_mib },
            watchdog: Watchdog::default(),
            halt: tokio_util::sync::CancellationToken::new(),
            shutdown: Default::default(),
        }
    }
}

fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.into(), value.into())),
        _ => Err("expected the format KEY=VALUE".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_becomes_a_config() {
        let args = Args::parse_from(["agent", "--server-socket", "/s", "--data-dir", "/d", "--label", "disk=ssd"]);
        let config = Config::from(args);
        assert_eq!(config.server, ServerAddress::Unix("/s".into()));
        assert_eq!(config.labels["disk"], "ssd");
        assert!(config.allow.is_empty(), "nothing is allowed unless it is said");
        assert!(Args::try_parse_from(["agent", "--server-socket", "/s", "--label", "disk"]).is_err());
        let args = Args::parse_from(["agent", "--join", "a:1,b:2", "--token-file", "/t"]);
        let join = Join { servers: vec!["a:1".into(), "b:2".into()], token_file: Some("/t".into()) };
        assert_eq!(Config::from(args).server, ServerAddress::Join(join));
        assert!(Args::try_parse_from(["agent"]).is_err(), "no server is named");
        assert!(Args::try_parse_from(["agent", "--server-socket", "/s", "--join", "a:1"]).is_err());
        let args = Args::parse_from(["agent", "--server-socket", "/s", "--allow", "privileged,host-pid"]);
        assert_eq!(Config::from(args).allow, [Permission::Privileged, Permission::HostPid].into());
        assert!(Args::try_parse_from(["agent", "--server-socket", "/s", "--allow", "root"]).is_err());
    }
}
