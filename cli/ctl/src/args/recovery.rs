//! Backups and recovery: `server backup`, `server restore`, `server recover` and `cluster adopt`.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args as ClapArgs;

use super::HostArgs;
use crate::time::parse_duration;

#[derive(Debug, ClapArgs)]
#[command(after_help = BACKUP_HELP)]
pub struct ServerBackupArgs {
    /// The file to write; if you pass a directory, the file is named after the cluster and the time
    #[arg(value_name = "FILE|DIR")]
    pub to: PathBuf,
    /// Keep running, and create a backup at this interval, such as 1h
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub every: Option<Duration>,
    /// In DIR, delete all but the newest N backups of this cluster
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep: Option<u32>,
    /// A shell command to run after each backup; "$1" is the file
    #[arg(long, value_name = "COMMAND")]
    pub exec: Option<String>,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = RESTORE_HELP)]
pub struct ServerRestoreArgs {
    /// A file written by `ctl server backup`
    pub file: PathBuf,
    /// Practise a restore while the original cluster runs: send no alerts or exports, and start no scheduled jobs or
    /// backups
    #[arg(long)]
    pub rehearsal: bool,
    #[command(flatten)]
    pub recovery: RecoveryArgs,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = RECOVER_HELP)]
pub struct ServerRecoverArgs {
    /// Leave out the change in this Raft log entry that the server keeps crashing on; can be repeated
    #[arg(long, value_name = "N")]
    pub skip_entry: Vec<u64>,
    #[command(flatten)]
    pub recovery: RecoveryArgs,
}

#[derive(Debug, ClapArgs)]
pub struct RecoveryArgs {
    /// Create a new encryption key and certificate authority. Stored secrets are deleted, and all hosts and operators
    /// must join again
    #[arg(long)]
    pub new_key: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// How long to wait for the nodes to report their running containers
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = parse_duration)]
    pub timeout: Duration,
    /// The address at which other hosts reach this host [default: the address used for the default route]
    #[arg(long, value_name = "IP", env = "WHERRY_LISTEN", hide_env_values = true)]
    pub listen: Option<IpAddr>,
    #[command(flatten)]
    pub host: HostArgs,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ADOPT_HELP)]
pub struct ClusterAdoptArgs {
    /// Only list the containers that the nodes have reported
    #[arg(long)]
    pub dry_run: bool,
    /// Continue without the nodes that have not reported their containers, and treat those nodes as lost
    #[arg(long)]
    pub force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
    /// How long to wait for the nodes to report their running containers
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub timeout: Duration,
}

const BACKUP_HELP: &str = "\
EXAMPLES
  ctl server backup cluster.backup
  ctl server backup /var/backups/wherry/ --every 1h --keep 48
  ctl server backup /var/backups/wherry/ --exec 'rclone copy \"$1\" s3:backups'

To restore a backup, you also need the key that encrypts the cluster's secrets.
Backups do not include this key. Copy /etc/wherry/seal.key from a server, and
store the copy elsewhere.
For the data in volumes, see `ctl backup`.";

const RESTORE_HELP: &str = "\
EXAMPLES
  wherry server restore cluster.backup

Run this command on one host, with the cluster's encryption key in
/etc/wherry/seal.key. Containers keep running. Containers that are newer than
the backup are listed and added to the restored cluster.";

const RECOVER_HELP: &str = "\
EXAMPLES
  wherry server recover
  wherry server recover --skip-entry 1042

Use this command when most servers are permanently lost. Run it on one server
that still has its data. Containers keep running. The other servers must join
again as new servers.

If the servers keep crashing on one entry of the Raft log, their own log names
the entry. Pass that number to --skip-entry on one server.";

const ADOPT_HELP: &str = "\
EXAMPLES
  ctl cluster adopt --dry-run
  ctl cluster adopt
  ctl cluster adopt --force      do not wait for hosts that are lost

After its state is restored, the cluster does not start or stop any container.
This command takes over the containers that are still running on the nodes, and
resumes normal operation.";
