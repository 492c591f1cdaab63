//! `ctl env`: the variables that the cluster stores for a project.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};

use super::options::Output;
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = ENV_HELP)]
pub struct EnvArgs {
    #[command(subcommand)]
    pub command: EnvCommand,
}

#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// Store a variable, with a value from a prompt or standard input
    Set(EnvSetArgs),
    /// Store the variables of an env file, sealed wherever the Compose file allows it
    Import(EnvImportArgs),
    /// List the stored variables; sealed values are never shown
    #[command(alias = "ls")]
    List(EnvListArgs),
    /// Remove variables; existing releases keep their values
    #[command(aliases = ["rm", "remove"])]
    Unset(EnvUnsetArgs),
    /// Accept the stored variables and secrets as they are after a restore of the cluster
    Confirm(EnvProject),
}

#[derive(Debug, ClapArgs)]
pub struct EnvProject {
    /// The project [default: that of the Compose file]
    #[arg(long, short, value_name = "NAME", add = NameKind::Projects)]
    pub project: Option<String>,
    /// Compose file [default: the Compose file in this directory]
    #[arg(long, short, value_name = "FILE")]
    pub file: Vec<PathBuf>,
}

#[derive(Debug, ClapArgs)]
pub struct EnvSetArgs {
    /// The variable's name; with --plain, also one or more KEY=VALUE
    #[arg(value_name = "KEY", required = true)]
    pub keys: Vec<String>,
    /// Do not seal the value, so that it can be used in a tag, a port or a label
    #[arg(long)]
    pub plain: bool,
    /// Add the variable to those that stand in for this `env_file` of the Compose file
    #[arg(long = "for", value_name = "PATH")]
    pub env_file: Option<String>,
    #[command(flatten)]
    pub of: EnvProject,
}

#[derive(Debug, ClapArgs)]
pub struct EnvImportArgs {
    /// A file with KEY=VALUE lines; `-` for standard input
    #[arg(value_name = "FILE")]
    pub source: PathBuf,
    /// Let the variables stand in for this `env_file` of the Compose file [default: FILE, if it is one]
    #[arg(long = "for", value_name = "PATH")]
    pub env_file: Option<String>,
    #[command(flatten)]
    pub of: EnvProject,
}

#[derive(Debug, ClapArgs)]
pub struct EnvListArgs {
    #[command(flatten)]
    pub of: EnvProject,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
pub struct EnvUnsetArgs {
    /// The variables' names
    #[arg(value_name = "KEY", required = true)]
    pub keys: Vec<String>,
    #[command(flatten)]
    pub of: EnvProject,
}

const ENV_HELP: &str = "\
Stored variables fill ${KEY} in the Compose file, in place of `.env`.
A change takes effect at the next `ctl apply`.

EXAMPLES
  ctl env import production.env
  ctl env set DB_PASSWORD
  ctl env set --plain TAG=1.4
  ctl env list";
