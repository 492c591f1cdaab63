//! The hosts of a cluster: `node` and `server`.

use clap::{Args as ClapArgs, Subcommand};

use super::maintenance::{NodeDrainArgs, NodeNamesArgs};
use super::options::Output;
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = NODE_HELP, arg_required_else_help = true)]
pub struct NodeArgs {
    #[command(subcommand)]
    pub command: NodeCommand,
}

#[derive(Debug, Subcommand)]
pub enum NodeCommand {
    /// Move a node's tasks to other nodes, and stop scheduling new tasks on it
    Drain(NodeDrainArgs),
    /// Allow tasks to be scheduled on a drained node again
    #[command(alias = "uncordon")]
    Activate(NodeNamesArgs),
    /// Replace the tasks of lost nodes now, without waiting for the nodes to return
    ConfirmLost(NodeNamesArgs),
    /// Set or remove the labels that placement constraints refer to
    #[command(after_help = NODE_LABEL_HELP)]
    #[command(override_usage = "ctl node label [OPTIONS] <NODE>... <KEY=VALUE|KEY->...")]
    Label(NodeLabelArgs),
    /// Revoke a node's certificate; the node can rejoin with a new token, even if its key has changed
    Revoke(NodeRevokeArgs),
    /// Remove a drained or permanently lost node; its tasks are replaced on other nodes, without the data in its
    /// volumes
    #[command(after_help = NODE_REMOVE_HELP)]
    Remove(NodeRemoveArgs),
}

#[derive(Debug, ClapArgs)]
pub struct NodeLabelArgs {
    /// Host name or id, as shown by `ctl get nodes`
    #[arg(add = NameKind::Nodes)]
    pub node: String,
    /// KEY=VALUE sets a label, and KEY- removes a label; to change several nodes, list them before the first label
    #[arg(value_name = "KEY=VALUE|KEY-")]
    pub labels: Vec<String>,
    /// Fail unless the labels are at this revision, as shown by `ctl describe node` (0 means never changed)
    #[arg(long, value_name = "REVISION")]
    pub expect: Option<u64>,
}

#[derive(Debug, ClapArgs)]
pub struct NodeRevokeArgs {
    /// Host name or id, as shown by `ctl get nodes`
    #[arg(add = NameKind::Nodes)]
    pub node: String,
}

#[derive(Debug, ClapArgs)]
pub struct NodeRemoveArgs {
    /// Host name or id, as shown by `ctl get nodes`
    #[arg(add = NameKind::Nodes)]
    pub node: String,
    /// Do not ask for confirmation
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
    /// Let a spare server vote in leader elections; if enough servers already vote, it replaces one of them
    Promote(ServerNameArgs),
    /// Remove a server permanently; fails if the remaining servers would lose their quorum
    Remove(ServerNameArgs),
    /// Save the cluster's state to a file, once or on a schedule
    Backup(super::ServerBackupArgs),
    /// Restore a backup after all servers are lost, with this host as the only server
    Restore(super::ServerRestoreArgs),
    /// Recover from a lost quorum by making this host the cluster's only server
    Recover(super::ServerRecoverArgs),
}

#[derive(Debug, ClapArgs)]
pub struct ServerNameArgs {
    /// Host name or id, as shown by `ctl get servers`
    pub server: String,
}

const NODE_HELP: &str = "\
EXAMPLES
  ctl node drain host-b        move the node's tasks away before maintenance
  ctl node label host-b disk=ssd
  ctl node revoke host-b       revoke the node's access to the cluster
  ctl node remove host-b       remove a host that is permanently gone

Revoking a node does not stop its containers. After the heartbeat timeout, the
cluster treats the node as lost, and starts replacements on other nodes.";

const NODE_LABEL_HELP: &str = "\
EXAMPLES
  ctl node label host-b disk=ssd zone=b    set two labels
  ctl node label host-b zone=c rack-       set `zone` and remove `rack`
  ctl node label host-b host-c zone=d      label two nodes

Use a label in a placement constraint, such as `node.labels.disk==ssd`.
These labels override labels set with `wherry agent --label`. Tasks that are
waiting for a node with a label are scheduled immediately. Global services
start or stop tasks to match the new labels. Other tasks are not moved.";

const NODE_REMOVE_HELP: &str = "\
EXAMPLES
  ctl node remove host-b
  ctl node remove host-b --yes -o json

If a node is reachable and has tasks, drain it before you remove it. If a
removed host comes back, its agent stops the remaining tasks and explains how
to join again.";

const SERVER_HELP: &str = "\
EXAMPLES
  ctl get servers
  ctl server remove host2
  ctl server promote host4

An odd number of servers, at most five, vote in leader elections. The other
servers are spares that can replace a voting server. To add a server, create a
join token with `ctl token create server`.";
