//! `ctl cluster`: makes a cluster, adds hosts to it, and upgrades them.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::needs::Permission;

use super::maintenance::{ClusterLeaveArgs, ClusterSettingsArgs};
use super::options::{ProgramSource, Waiting, key_value};

#[derive(Debug, ClapArgs)]
#[command(after_help = CLUSTER_HELP, arg_required_else_help = true)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Create a cluster on a host over SSH, or on this host
    Init(ClusterInitArgs),
    /// Add hosts to the cluster over SSH
    Add(ClusterAddArgs),
    /// Upgrade all hosts one by one over SSH, or only this host; containers keep running
    Upgrade(ClusterUpgradeArgs),
    /// Join this host to a cluster as a node; with a server token, the host also becomes a server
    Join(ClusterJoinArgs),
    /// Stop Wherry on this host, and remove its containers and cluster data; volumes are kept
    Leave(ClusterLeaveArgs),
    /// While the servers are down, let a database on this host commit without its synchronous standby
    #[command(after_help = RELEASE_COMMITS_HELP)]
    ReleaseCommits(ReleaseCommitsArgs),
    /// Install Wherry and its systemd units on this host, without starting them
    Install(InstallArgs),
    /// Stop Wherry on this host, and remove its binary, systemd units and network rules; containers and data are kept
    Uninstall(InstallArgs),
    /// After a restore, list the containers that run on the nodes, and resume managing them unchanged
    Adopt(super::ClusterAdoptArgs),
    /// Show or change the settings that control when tasks are replaced and moved
    Settings(ClusterSettingsArgs),
    /// Re-encrypt all secrets with a new key; run the command again to resume an interrupted rotation
    #[command(name = "rotate-key", after_help = ROTATE_KEY_HELP)]
    RotateKey(RotateKeyArgs),
}

#[derive(Debug, ClapArgs)]
pub struct ReleaseCommitsArgs {
    /// The database's service [default: the only one on this host whose commits wait for a follower]
    #[arg(value_name = "PROJECT/SERVICE")]
    pub service: Option<String>,
    /// The directory that was passed as --dir to `ctl cluster init` or `ctl cluster join`
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

#[derive(Debug, ClapArgs)]
pub struct RotateKeyArgs {
    #[command(flatten)]
    pub waiting: Waiting,
}

/// Options shared by `ctl cluster init`, `add` and `join`.
#[derive(Debug, Clone, ClapArgs)]
pub struct HostArgs {
    /// Keep all files in this directory, and run background processes instead of systemd units
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// The address of the Docker Engine [default: unix:///var/run/docker.sock]
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", hide_env_values = true)]
    pub docker: Option<String>,
    /// The permissions that containers may have on this host; `cluster` leaves the choice to the cluster's admin
    #[arg(long, value_name = "WORDS", env = "WHERRY_ALLOW", value_delimiter = ',', hide_env_values = true)]
    #[arg(value_parser = Permission::of_node)]
    pub allow: Vec<Permission>,
    /// The permissions that containers never get on this host, even if the admin grants them
    #[arg(long, value_name = "WORDS", env = "WHERRY_DENY", value_delimiter = ',', hide_env_values = true)]
    #[arg(value_parser = Permission::of_denial)]
    pub deny: Vec<Permission>,
    /// A node label for placement constraints; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = key_value)]
    pub labels: Vec<(String, String)>,
    /// The name of this node [default: the host name, with a suffix if that name is in use]
    #[arg(long, value_name = "NAME", value_parser = proto::node::node_name)]
    pub name: Option<String>,
    /// The address at which other nodes reach this node [default: the address used to connect to the servers]
    #[arg(long, value_name = "IP")]
    pub advertise_ip: Option<std::net::Ipv4Addr>,
    /// Encrypt this node's tunnels to other nodes, even on a private network
    #[arg(long)]
    pub encrypt: bool,
    /// The UDP port for encrypted traffic between nodes [default: 51877]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    pub wireguard_port: Option<u16>,
    /// Discard the flags saved by earlier runs on this host; by default, those flags are reused
    #[arg(long)]
    pub reset_flags: bool,
    /// On a host without systemd, reuse the saved --allow, --label and --docker flags even if the agent is not running,
    /// for example after a reboot
    #[arg(long, conflicts_with = "reset_flags")]
    pub keep_flags: bool,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterInitArgs {
    /// The SSH destination of the first host; ctl also saves a context for the cluster on this machine [default: this
    /// host]
    #[arg(value_name = "USER@HOST", conflicts_with_all = ["uses", "servers", "adopt"])]
    pub destination: Option<String>,
    /// When setting up over SSH, install missing packages and open the firewall without asking
    #[arg(long, short, requires = "destination")]
    pub yes: bool,
    #[command(flatten)]
    pub source: ProgramSource,
    /// The IP range for containers; service IPs use the following range [default: the first free range, starting at
    /// 10.210.0.0/16]
    #[arg(long, value_name = "CIDR")]
    pub range: Option<proto::ranges::Cidr>,
    /// Do not print a join command; used for setup over SSH
    #[arg(long, hide = true)]
    pub no_token: bool,
    /// The address at which other hosts reach the server [default: the previous setting, the SSH address, or the
    /// address used for the default route]
    #[arg(long, value_name = "IP", env = "WHERRY_LISTEN", hide_env_values = true)]
    pub listen: Option<std::net::IpAddr>,
    /// How many hosts may join with the printed command
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub uses: u32,
    /// Print a join command for adding servers, up to this total; a cluster with 3 servers survives the loss of one
    #[arg(long, value_name = "N", conflicts_with = "uses", value_parser = clap::value_parser!(u32).range(2..=32))]
    pub servers: Option<u32>,
    /// Rebuild this node's cluster from its running containers; use this if all servers are lost and there is no backup
    #[arg(long)]
    pub adopt: bool,
    #[command(flatten)]
    pub host: HostArgs,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterJoinArgs {
    /// The servers to join, as HOST or HOST:PORT, separated by commas
    #[arg(required = true, value_name = "SERVER", value_delimiter = ',')]
    pub servers: Vec<String>,
    /// File with the join token, `-` for standard input [default: the variable WHERRY_TOKEN]
    #[arg(long, value_name = "FILE", env = "WHERRY_TOKEN_FILE", hide_env_values = true)]
    pub token_file: Option<PathBuf>,
    /// Set aside this host's existing server data, and join as a new server
    #[arg(long)]
    pub reset_server: bool,
    /// The address at which other hosts reach the new server [default: the address used to connect to the servers]
    #[arg(long, value_name = "IP")]
    pub listen: Option<std::net::IpAddr>,
    #[command(flatten)]
    pub host: HostArgs,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ADD_HELP)]
pub struct ClusterAddArgs {
    /// The SSH destinations of the hosts to add
    #[arg(required = true, value_name = "USER@HOST")]
    pub hosts: Vec<String>,
    /// Also run a server on each new host; a cluster with 3 servers tolerates the loss of one
    #[arg(long)]
    pub server: bool,
    /// The address at which other hosts reach the new server [default: the address used to connect to the servers]
    #[arg(long, value_name = "IP", requires = "server")]
    pub listen: Option<IpAddr>,
    /// Install missing packages and open the firewall without asking
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub source: ProgramSource,
    #[command(flatten)]
    pub host: HostArgs,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = UPGRADE_HELP)]
pub struct ClusterUpgradeArgs {
    /// The SSH destinations of the hosts [default: the hosts that were set up or upgraded from this machine]
    #[arg(value_name = "USER@HOST")]
    pub hosts: Vec<String>,
    /// Upgrade only this host, using the binary that you are running [default if no hosts are known]
    #[arg(long, conflicts_with_all = ["hosts", "from"])]
    pub local: bool,
    /// Roll this host back to the previously installed version of Wherry
    #[arg(long, conflicts_with_all = ["hosts", "from"])]
    pub undo: bool,
    /// Do not back up the cluster's state before the upgrade
    #[arg(long)]
    pub no_backup: bool,
    /// Over SSH, continue even if a server is down. In a local upgrade, keep the new binary even if it is an older
    /// version or fails to start
    #[arg(long)]
    pub force: bool,
    /// The directory that was passed as --dir to `ctl cluster init` or `ctl cluster join`
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    #[command(flatten)]
    pub source: ProgramSource,
}

#[derive(Debug, ClapArgs)]
pub struct InstallArgs {
    /// For a host that is set up with --dir: only the binary in DIR/bin, and no systemd units
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}

const CLUSTER_HELP: &str = "\
EXAMPLES
  ctl cluster init root@host1                       run this on your laptop
  ctl cluster add root@host2 root@host3 --server    add two more servers
  ctl cluster upgrade

  wherry cluster init                   run this on the first host; it prints
                                        the join command for other hosts
  wherry cluster init --listen 10.0.0.1 --uses 20 > join-command.txt

On a host with systemd, Wherry's units are installed and started. Without
systemd, or with --dir, Wherry runs as background processes. These processes
keep running when you close the terminal, but you must run the same command
again after a reboot.";

const RELEASE_COMMITS_HELP: &str = "\
EXAMPLES
  wherry cluster release-commits shop/db    run this on the database's host

When a follower is lost, the leader releases the database's commits within
seconds. Use this command only if there is no leader. Until the servers hear of
it, they consider the standby copy to be in sync, and a promotion would lose
the commits that were made since the release.";

const ROTATE_KEY_HELP: &str = "\
EXAMPLES
  ctl cluster rotate-key                rotate the key and print the new id
  ctl cluster rotate-key --no-wait      rotate the key in the background

Every server must receive the new key. If a server is down, the rotation waits
until that server is back or is removed. No container is restarted. After the
rotation, back up the key file from one of the servers.";

const ADD_HELP: &str = "\
EXAMPLES
  ctl cluster add root@host2 root@host3 --server
  ctl cluster add ada@pi --from wherry-0.5.0-linux-aarch64.tar.gz --label disk=sd

All hosts are checked before any is changed. The default is `--allow cluster`,
which lets the cluster's admin decide which projects get host paths and other
privileges on the new host.";

const UPGRADE_HELP: &str = "\
EXAMPLES
  ctl cluster upgrade                   upgrade all hosts to this version
  ctl cluster upgrade root@host1 root@host2 --from wherry-0.5.0-linux-x86_64.tar.gz
  ./wherry cluster upgrade --local      upgrade this host from an unpacked
                                        tarball

Hosts keep their flags, and containers keep running. If the new version fails
to start on a host, that host is rolled back to its previous version. The
upgrade then stops with exit code 5.";
