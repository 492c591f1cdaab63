//! Commands for what a project has besides its releases: `registry`, `secret` and `permission`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};
use proto::needs::Permission;

use super::options::{InProject, Output};

/// One project, or all of them.
#[derive(Debug, ClapArgs)]
pub struct ForProjects {
    /// The project [default: the project of the Compose file in this directory]
    #[arg(long, short, value_name = "NAME", add = crate::name::kind::NameKind::Projects)]
    pub project: Option<String>,
    /// Apply to all projects in the cluster; requires the admin role
    #[arg(long, conflicts_with = "project")]
    pub all_projects: bool,
}

#[derive(Debug, ClapArgs)]
pub struct SettingsListArgs {
    #[command(flatten)]
    pub of: InProject,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = REGISTRY_HELP)]
pub struct RegistryArgs {
    #[command(subcommand)]
    pub command: RegistryCommand,
}

#[derive(Debug, Subcommand)]
pub enum RegistryCommand {
    /// Store a registry login; changing the password does not replace any container
    Login(LoginArgs),
    /// Remove a registry login
    Logout(LogoutArgs),
    /// List the registry logins, without their passwords
    #[command(alias = "ls")]
    List(SettingsListArgs),
}

#[derive(Debug, ClapArgs)]
pub struct LoginArgs {
    /// The registry, such as ghcr.io, docker.io or registry.example.com:5000
    #[arg(value_name = "HOST")]
    pub registry: String,
    /// The user name
    #[arg(long, short, value_name = "NAME")]
    pub username: String,
    /// Read the password or token from standard input; on a terminal, ctl asks for it
    #[arg(long)]
    pub password_stdin: bool,
    /// Use the login only for this project [default: all projects, if you are an admin]
    #[arg(long, short, value_name = "NAME", add = crate::name::kind::NameKind::Projects)]
    pub project: Option<String>,
}

#[derive(Debug, ClapArgs)]
pub struct LogoutArgs {
    /// The registry
    #[arg(value_name = "HOST")]
    pub registry: String,
    /// Remove this project's login [default: the login for all projects]
    #[arg(long, short, value_name = "NAME", add = crate::name::kind::NameKind::Projects)]
    pub project: Option<String>,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = SECRET_HELP)]
pub struct SecretArgs {
    #[command(subcommand)]
    pub command: SecretCommand,
}

#[derive(Debug, Subcommand)]
pub enum SecretCommand {
    /// Create a secret from a file, standard input or a command's output
    Create(SecretCreateArgs),
    /// List the names of secrets; their contents are never shown
    #[command(alias = "ls")]
    List(SettingsListArgs),
    /// Remove a secret; existing releases keep their copy of the secret
    #[command(alias = "rm")]
    Remove(SecretRemoveArgs),
}

#[derive(Debug, ClapArgs)]
pub struct SecretCreateArgs {
    /// The secret's name in the Compose file
    pub name: String,
    /// A file with the secret's content; `-` for standard input
    #[arg(value_name = "FILE", required_unless_present = "command", conflicts_with = "command")]
    pub file: Option<PathBuf>,
    /// A command that prints the secret's content; a single line loses its newline
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<OsString>,
    /// Replace an existing secret; the next `ctl apply` rolls out the new value
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub scope: ForProjects,
}

#[derive(Debug, ClapArgs)]
pub struct SecretRemoveArgs {
    /// The secret
    pub name: String,
    #[command(flatten)]
    pub scope: ForProjects,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = PERMISSION_HELP)]
pub struct PermissionArgs {
    #[command(subcommand)]
    pub command: PermissionCommand,
}

#[derive(Debug, Subcommand)]
pub enum PermissionCommand {
    /// Grant permissions to a project; requires the admin role
    Grant(GrantArgs),
    /// Revoke permissions from a project; running containers are not affected
    Revoke(GrantArgs),
    /// List the permissions of projects
    #[command(alias = "ls")]
    List(SettingsListArgs),
}

#[derive(Debug, ClapArgs)]
pub struct GrantArgs {
    /// Permissions, separated by commas
    #[arg(value_name = "WORDS", required = true, value_delimiter = ',', value_parser = Permission::of_project)]
    pub words: Vec<Permission>,
    /// The project [default: the project of the Compose file in this directory]
    #[arg(long, short, value_name = "NAME", add = crate::name::kind::NameKind::Projects)]
    pub project: Option<String>,
}

const REGISTRY_HELP: &str = "\
EXAMPLES
  ctl registry login ghcr.io --username ada --password-stdin <token.txt
  ctl registry login ghcr.io -u ada --password-stdin -p shop <token.txt
  ctl registry logout ghcr.io";

const SECRET_HELP: &str = "\
EXAMPLES
  ctl secret create db_password ./password.txt
  ctl secret create db_password --replace -- pass show shop/db
  ctl secret list";

const PERMISSION_HELP: &str = "\
Granted permissions apply on nodes that were started with `--allow cluster`.
The available permissions are:
privileged, devices, capabilities, net-raw, security-opt, host-paths,
engine-socket, host-pid, host-ipc, host-uts, host-userns, host-cgroup,
host-network, build, host-logins, remote-logging, runtime, cgroup-parent,
cross-project.

EXAMPLES
  ctl permission grant host-paths,devices -p media
  ctl permission list";
