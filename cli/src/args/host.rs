//! The hosts of a cluster: `node`, `server` and `cluster`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::needs::Permission;

use super::maintenance::{ClusterLeaveArgs, ClusterSettingsArgs, NodeDrainArgs, NodeNamesArgs};
use super::options::{Output, Waiting, key_value};
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = NODE_HELP, arg_required_else_help = true)]
pub struct NodeArgs {
    #[command(subcommand)]
    pub command: NodeCommand,
}

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Move a node's tasks to other nodes, and keep new ones away
    Drain(NodeDrainArgs),
    /// Let a drained node take tasks again
    #[command(alias = "uncordon")]
    Activate(NodeNamesArgs),
    /// Replace the tasks of lost nodes now, without waiting for their return
    ConfirmLost(NodeNamesArgs),
    /// Give nodes labels for placement, and take some away, while their agents run
    #[command(after_help = NODE_LABEL_HELP)]
    #[command(override_usage = "ctl node label [OPTIONS] <NODE>... <KEY=VALUE|KEY->...")]
    Label(NodeLabelArgs),
    /// Refuse a node's certificate from now on; a fresh token lets it back in, with another key if need be
    Revoke(NodeRevokeArgs),
    /// Take out a node that is drained, or lost for good: its tasks are replaced elsewhere, its volumes are lost with it
    #[command(after_help = NODE_REMOVE_HELP)]
    Remove(NodeRemoveArgs),
}

#[derive(Debug, ClapArgs)]
pub struct NodeLabelArgs {
    /// Host name or id, as `ctl get nodes` shows it
    #[arg(add = NameKind::Nodes)]
    pub node: String,
    /// KEY=VALUE sets a label, KEY- removes one; before the first, more nodes
    #[arg(value_name = "KEY=VALUE|KEY-")]
    pub labels: Vec<String>,
    /// Refuse unless this revision was the last that changed them (0: none has), as `ctl describe node` shows it
    #[arg(long, value_name = "REVISION")]
    pub expect: Option<u64>,
}

#[derive(Debug, ClapArgs)]
pub struct NodeRevokeArgs {
    /// Host name or id, as `ctl get nodes` shows it
    #[arg(add = NameKind::Nodes)]
    pub node: String,
}

#[derive(Debug, ClapArgs)]
pub struct NodeRemoveArgs {
    /// Host name or id, as `ctl get nodes` shows it
    #[arg(add = NameKind::Nodes)]
    pub node: String,
    /// Do not ask
    #[arg(long, short)]
    pub yes: bool,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = SERVER_HELP, arg_required_else_help = true)]
pub struct ServerArgs {
    #[command(subcommand)]
    pub command: ServerCommand,
}

#[derive(Debug, Subcommand)]
pub enum ServerCommand {
    /// Let a server vote, in the place of another if there are enough; an odd number votes by itself
    Promote(ServerNameArgs),
    /// Remove a server for good; refused if those that stay could not decide
    Remove(ServerNameArgs),
    /// Save the cluster's state to a file, once or on a schedule
    Backup(super::ServerBackupArgs),
    /// After the loss of all servers: make this host the only one, from a backup
    Restore(super::ServerRestoreArgs),
    /// After the loss of the quorum: make this host's server the only one
    Recover(super::ServerRecoverArgs),
}

#[derive(Debug, ClapArgs)]
pub struct ServerNameArgs {
    /// Host name or id, as `ctl get servers` shows it
    pub server: String,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = CLUSTER_HELP, arg_required_else_help = true)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Start a server and an agent here; print the line that the next host pastes
    Init(ClusterInitArgs),
    /// Join a cluster by a token: as a node, and with a server's token as a server too
    Join(ClusterJoinArgs),
    /// Remove this host's programs, containers and cluster data; volumes stay
    Leave(ClusterLeaveArgs),
    /// After a restore: list what runs on the nodes, and take it over as it is
    Adopt(super::ClusterAdoptArgs),
    /// Show or change when tasks are replaced and moved
    Settings(ClusterSettingsArgs),
    /// Seal all secrets with a new key and forget the one before; run again, it goes on where it was
    #[command(name = "rotate-key", after_help = ROTATE_KEY_HELP)]
    RotateKey(RotateKeyArgs),
}

#[derive(Debug, ClapArgs)]
pub struct RotateKeyArgs {
    #[command(flatten)]
    pub waiting: Waiting,
}

/// Options shared by `ctl cluster init` and `ctl cluster join`.
#[derive(Debug, Clone, ClapArgs)]
pub struct HostArgs {
    /// Keep all of it below this directory and start plain processes, also where systemd runs
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// The Docker Engine [default: unix:///var/run/docker.sock]
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", hide_env_values = true)]
    pub docker: Option<String>,
    /// What containers on this host may ask for, as of `agent`; `cluster` leaves it to the cluster's admin
    #[arg(long, value_name = "WORDS", env = "WHERRY_ALLOW", value_delimiter = ',', hide_env_values = true)]
    #[arg(value_parser = Permission::of_node)]
    pub allow: Vec<Permission>,
    /// What they never get on this host, even if the cluster's admin grants it
    #[arg(long, value_name = "WORDS", env = "WHERRY_DENY", value_delimiter = ',', hide_env_values = true)]
    #[arg(value_parser = Permission::of_denial)]
    pub deny: Vec<Permission>,
    /// A label of this node, for placement; may be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = key_value)]
    pub labels: Vec<(String, String)>,
    /// The name of this node [default: the host's name, with a suffix if that is taken]
    #[arg(long, value_name = "NAME", value_parser = proto::node::node_name)]
    pub name: Option<String>,
    /// The address at which other nodes reach this one [default: the one that leads to the servers]
    #[arg(long, value_name = "IP")]
    pub advertise_ip: Option<std::net::Ipv4Addr>,
    /// Encrypt this node's tunnels on a private network too
    #[arg(long)]
    pub encrypt: bool,
    /// The UDP port of encrypted tunnels [default: 51877]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..))]
    pub wireguard_port: Option<u16>,
    /// Forget the flags of earlier runs on this host, which are kept otherwise
    #[arg(long)]
    pub reset_flags: bool,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterInitArgs {
    /// The address that other hosts reach this one by [default: that of the way out]
    #[arg(long, value_name = "IP", env = "WHERRY_LISTEN", hide_env_values = true)]
    pub listen: Option<std::net::IpAddr>,
    /// How many hosts may join by the line that is printed
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub uses: u32,
    /// Print a line that makes the next hosts servers too, so many with this one; of 3 any one may be lost
    #[arg(long, value_name = "N", conflicts_with = "uses", value_parser = clap::value_parser!(u32).range(2..=32))]
    pub servers: Option<u32>,
    /// All servers are lost and there is no backup: rebuild this node's cluster from what its nodes run
    #[arg(long)]
    pub adopt: bool,
    #[command(flatten)]
    pub host: HostArgs,
}

#[derive(Debug, ClapArgs)]
pub struct ClusterJoinArgs {
    /// Servers, HOST or HOST:PORT, separated by commas
    #[arg(required = true, value_name = "SERVER", value_delimiter = ',')]
    pub servers: Vec<String>,
    /// File with the join token, `-` for standard input [default: the variable WHERRY_TOKEN]
    #[arg(long, value_name = "FILE", env = "WHERRY_TOKEN_FILE", hide_env_values = true)]
    pub token_file: Option<PathBuf>,
    /// Move the data of this host's server aside, and join as a new server
    #[arg(long)]
    pub reset_server: bool,
    /// Of a server: the address that other hosts reach it by [default: the one that leads to the servers]
    #[arg(long, value_name = "IP")]
    pub listen: Option<std::net::IpAddr>,
    #[command(flatten)]
    pub host: HostArgs,
}

const NODE_HELP: &str = "\
EXAMPLES
  ctl node drain host-b        before it is serviced
  ctl node label host-b disk=ssd
  ctl node revoke host-b       its agent is refused; what runs there goes on
  ctl node remove host-b       the host is gone for good

Tasks of a revoked node are replaced elsewhere once its lease has ended.";

const NODE_LABEL_HELP: &str = "\
EXAMPLES
  ctl node label host-b disk=ssd zone=b    for `node.labels.disk==ssd`
  ctl node label host-b zone=c rack-       another zone, no rack any more
  ctl node label host-b host-c zone=d      both of them
  ctl node label host-b zone=d --expect 4711

A label wins over one of the agent's own command line (`agent --label`), which
counts again once it is removed. What waits for a node with such a label is
placed at once; a global service follows its nodes; other tasks stay where they
are.";

const NODE_REMOVE_HELP: &str = "\
EXAMPLES
  ctl node remove host-b
  ctl node remove host-b --yes -o json

A node that answers and has tasks is not removed: drain it first. If a removed
host comes back, its agent stops what it still runs, and says how to join again.";

const SERVER_HELP: &str = "\
EXAMPLES
  ctl get servers
  ctl server remove host2
  ctl server promote host4

An odd number of servers votes, five at most; the others are spares and step in. A server joins with a token:
`ctl token create server`.";

const CLUSTER_HELP: &str = "\
EXAMPLES
  wherry cluster init                   on the first host; prints the line for
                                        the next
  wherry cluster init --listen 10.0.0.1 --uses 20 > line
  wherry cluster init --servers 3       any one of three hosts may be lost

With systemd, the packaged units are installed and started; elsewhere, and with
--dir, plain processes that outlive the terminal, but not a boot: run the same
line again after one. With a new build it takes the place of the one that runs;
no container is touched.";

const ROTATE_KEY_HELP: &str = "\
EXAMPLES
  ctl cluster rotate-key                prints the new key's id
  ctl cluster rotate-key --no-wait      the cluster does it by itself

Every server has to take the new key in: one that is away holds it up until it
is back, or removed. No container is restarted. Copy the key file of a server
into your backup afterwards.";
