//! The command line of `ctl backup`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::id::ProjectName;
use proto::v1;

use super::options::{DataOutput, ListArgs, Output};
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = BACKUP_HELP, arg_required_else_help = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    pub command: BackupCommand,
}

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Add, list and remove backup targets (the repositories that store backups)
    #[command(subcommand)]
    Target(TargetCommand),
    /// List the snapshots in the backup targets
    #[command(alias = "ls")]
    List(BackupListArgs),
    /// Run backups now
    Run {
        /// The project or volume to back up [default: all volumes with a `backup` setting, and the cluster's state]
        #[arg(value_name = "PROJECT[/VOLUME]", value_parser = subject, add = NameKind::Backups)]
        subject: Option<BackupSubject>,
        #[command(flatten)]
        output: DataOutput,
    },
    /// Restore volumes from a snapshot, and keep a copy of their previous content
    Restore(BackupRestoreArgs),
    /// Restore the newest snapshots into scratch directories, and run their `backup.test` checks
    Test {
        /// The project or volume to test [default: all volumes with a `backup` setting]
        #[arg(value_name = "PROJECT[/VOLUME]", value_parser = subject, add = NameKind::Backups)]
        subject: Option<BackupSubject>,
    },
    /// Download the data in a backup target, and check its integrity
    Verify {
        /// The backup target to verify [default: all targets]
        target: Option<String>,
        /// Check only the repository's structure
        #[arg(long)]
        quick: bool,
    },
    /// Let a restored cluster delete old snapshots from before its restore, as `keep` says
    Adopt {
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Subcommand)]
pub enum TargetCommand {
    /// Add a restic repository as a backup target, and create the repository if it does not exist
    Add(Box<TargetAddArgs>),
    /// List the backup targets, without their credentials
    #[command(alias = "ls")]
    List(ListArgs),
    /// Remove a backup target that no project uses; the backups in its repository are kept
    #[command(alias = "rm")]
    Remove {
        /// The target, as shown by `ctl backup target list`
        name: String,
    },
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ADD_HELP)]
pub struct TargetAddArgs {
    /// A name for the target, which Compose files use in `backup.to`
    pub name: String,
    /// The repository's location in restic's format, such as s3:https://HOST/BUCKET
    pub location: String,
    /// Read the repository's password from this file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "new_password_file")]
    pub password_file: Option<PathBuf>,
    /// Generate a password, and write it to this new file
    #[arg(long, value_name = "FILE")]
    pub new_password_file: Option<PathBuf>,
    /// A file of NAME=VALUE lines with the storage credentials
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// Read a storage credential from this environment variable; can be repeated
    #[arg(long, value_name = "NAME")]
    pub env: Vec<String>,
    /// Restrict the target to this project; can be repeated [default: all projects]
    #[arg(long, short, value_name = "NAME", add = NameKind::Projects)]
    pub project: Vec<String>,
    /// Also back up the cluster's state to the target, on this schedule
    #[arg(long, value_name = "CRON")]
    pub state_schedule: Option<String>,
    /// The time zone of --state-schedule [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "state_schedule")]
    pub timezone: Option<String>,
    /// How many snapshots of the cluster's state to keep for each rule: last, hourly, daily, weekly, monthly or yearly
    #[arg(long, value_name = "RULES", default_value = "daily=7,weekly=4", value_parser = retention)]
    #[arg(requires = "state_schedule")]
    pub state_keep: v1::Retention,
    /// Replace an existing target with the same name, including all its settings
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, ClapArgs)]
pub struct BackupListArgs {
    /// List only the snapshots of this project or volume
    #[arg(value_name = "PROJECT[/VOLUME]", value_parser = subject, add = NameKind::Backups)]
    pub subject: Option<BackupSubject>,
    /// List only the snapshots in this backup target
    #[arg(long, value_name = "NAME")]
    pub target: Option<String>,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = RESTORE_HELP)]
pub struct BackupRestoreArgs {
    /// The volume to restore, or a project to restore all its volumes
    #[arg(value_name = "PROJECT[/VOLUME]", value_parser = subject, add = NameKind::Backups)]
    pub subject: BackupSubject,
    /// The snapshot's id, or a prefix of the id [default: the newest snapshot of each volume]
    #[arg(long, value_name = "ID", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub snapshot: Option<String>,
    /// Restore a PostgreSQL volume that has `backup.wal` to this time, such as '2026-01-31 10:41', or 10m for ten minutes ago
    #[arg(long, value_name = "TIME", value_parser = crate::moment::parse_at)]
    pub at: Option<crate::moment::Moment>,
    /// Restore the snapshots of this cluster, as shown by `ctl backup list` [default: the cluster's own]
    #[arg(long, value_name = "CLUSTER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub from: Option<String>,
    /// Look for snapshots only in this backup target
    #[arg(long, value_name = "NAME")]
    pub target: Option<String>,
    /// Restore onto this node [default: the volume's current node, unless that node is lost]
    #[arg(long, value_name = "NODE", add = NameKind::Nodes)]
    pub to: Option<String>,
    /// Restore one volume under another name, and leave the original unchanged
    #[arg(long = "as", value_name = "[PROJECT/]VOLUME", value_parser = new_name)]
    pub rename: Option<BackupSubject>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    pub yes: bool,
}

/// A project and the key of a volume. A part that was left out is empty, as in the API.
#[derive(Debug, Clone, Default)]
pub struct BackupSubject {
    pub project: String,
    pub volume: String,
}

impl BackupSubject {
    pub fn list_request(&self, target: Option<&str>) -> v1::ListBackupsRequest {
        let (project, volume, target) =
            (self.project.clone(), self.volume.clone(), target.unwrap_or_default().to_owned());
        v1::ListBackupsRequest { project, volume, target, ..Default::default() }
    }

    pub fn is_in(&self, backup: &v1::BackupSnapshot) -> bool {
        (self.project.is_empty() || self.project == backup.project)
            && (self.volume.is_empty() || backup.volumes.contains_key(&self.volume))
    }
}

impl std::fmt::Display for BackupSubject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{}{}", self.project, if self.volume.is_empty() { "" } else { "/" }, self.volume)
    }
}

fn subject(text: &str) -> Result<BackupSubject, String> {
    let (project, volume) = text.split_once('/').unwrap_or((text, ""));
    project.parse::<ProjectName>().map_err(|error| error.to_string())?;
    // `shop/$UNSET` must not mean the whole project.
    if text.ends_with('/') {
        return Err("expected a volume name after the slash".to_owned());
    }
    Ok(BackupSubject { project: project.to_owned(), volume: volume.to_owned() })
}

fn new_name(text: &str) -> Result<BackupSubject, String> {
    match text {
        "" => Err("specify a volume name".to_owned()),
        _ if text.contains('/') => subject(text),
        _ => Ok(BackupSubject { project: String::new(), volume: text.to_owned() }),
    }
}

fn retention(text: &str) -> Result<v1::Retention, String> {
    let mut keep = v1::Retention::default();
    for rule in text.split(',').map(str::trim) {
        let (period, count) = rule.split_once('=').unwrap_or((rule, ""));
        let field = match period {
            "last" => &mut keep.last,
            "hourly" => &mut keep.hourly,
            "daily" => &mut keep.daily,
            "weekly" => &mut keep.weekly,
            "monthly" => &mut keep.monthly,
            "yearly" => &mut keep.yearly,
            _ => return Err(format!("`{period}` is not last, hourly, daily, weekly, monthly or yearly")),
        };
        *field = count.parse().map_err(|_| format!("expected a number, as in {period}=7"))?;
    }
    Ok(keep)
}

const BACKUP_HELP: &str = "\
EXAMPLES
  ctl backup target add offsite s3:https://s3.example.com/backups \\
      --new-password-file offsite.password --env-file s3.env
  ctl backup run shop
  ctl backup list shop/pgdata
  ctl backup test shop
  ctl backup restore shop
  ctl backup verify offsite

To schedule backups, add this setting to the volume in the Compose file:
  x-wherry: {backup: {schedule: \"0 3 * * *\", to: offsite}}";

const ADD_HELP: &str = "\
EXAMPLES
  ctl backup target add offsite s3:https://s3.example.com/backups \\
      --new-password-file offsite.password --state-schedule @daily \\
      --env AWS_ACCESS_KEY_ID --env AWS_SECRET_ACCESS_KEY
  ctl backup target add offsite s3:https://s3.example.com/backups \\
      --password-file offsite.password --env-file s3.env

Keep the password outside the cluster: no backup can be read without it.
To restore the cluster's state, you also need a server's seal.key.";

const RESTORE_HELP: &str = "\
EXAMPLES
  ctl backup restore shop               restore each volume's newest snapshot
  ctl backup restore shop/pgdata --snapshot 4f2a91c0 --to host-c
  ctl backup restore shop/pgdata --as staging/pgdata
  ctl backup restore shop/pgdata --at '2026-01-31 10:41'

Tasks keep running until the snapshot has been downloaded. On a new cluster,
add the backup target, restore the volumes, and then run `ctl apply`.";
