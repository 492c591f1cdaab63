//! The command line of `ctl console`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand};
use proto::roles::ScopedRole;
use proto::v1::GroupRole;

use crate::name::kind::NameKind;
use crate::time::parse_duration;

const ROLES: [&str; 3] = ["viewer", "deployer", "admin"];

#[derive(Debug, ClapArgs)]
#[command(after_help = CONSOLE_HELP)]
pub struct ConsoleArgs {
    #[command(subcommand)]
    pub command: Option<ConsoleCommand>,
    /// Only print the link; do not open a browser
    #[arg(long)]
    pub no_open: bool,
    /// The port to listen on at 127.0.0.1 [default: any free port]
    #[arg(long)]
    pub port: Option<u16>,
}

#[derive(Debug, Subcommand)]
pub enum ConsoleCommand {
    /// Publish the web console at a host name, through the cluster's HTTPS gateway
    Publish(PublishArgs),
    /// Print a single-use sign-in link for the published console
    Link(LinkArgs),
    /// Show where the console is published, and how people sign in
    Status,
    /// Stop publishing the console, and end all its sessions
    Unpublish,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = "This command replaces all previous settings of the published console.")]
pub struct PublishArgs {
    /// A DNS name that points to your nodes, such as console.example.com
    pub host: String,
    /// The URL of an OpenID Connect provider [default: only sign-in links can be used]
    #[arg(long, value_name = "URL", requires_all = ["client_id", "group"])]
    pub issuer: Option<String>,
    /// The console's OpenID Connect client id
    #[arg(long, value_name = "ID", requires = "issuer")]
    pub client_id: Option<String>,
    /// A file with the client secret, or `-` for standard input [default: no secret (a public client)]
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub client_secret_file: Option<PathBuf>,
    /// Assign a role to a group from the identity provider; can be repeated. A person gets all roles of the first
    /// group that matches
    #[arg(long, value_name = "GROUP=ROLE[:PROJECT]", requires = "issuer", value_parser = group_role)]
    pub group: Vec<GroupRole>,
    /// The OpenID Connect claim that lists a person's groups [default: groups]
    #[arg(long, value_name = "NAME", requires = "issuer")]
    pub groups_claim: Option<String>,
    /// The scopes to request, separated by commas [default: openid,profile,email, and groups if the provider lists it]
    #[arg(long, value_name = "SCOPES", requires = "issuer", value_delimiter = ',')]
    pub scopes: Vec<String>,
    /// The provider's CA certificate in PEM format, if the provider uses a private CA
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub issuer_ca_file: Option<PathBuf>,
}

#[derive(Debug, ClapArgs)]
pub struct LinkArgs {
    /// The person's name or email address, for the audit log
    pub name: String,
    /// The person's role; repeat it for several projects
    #[arg(long, value_name = "ROLE[:PROJECT]", default_value = "viewer", add = super::options::role_names())]
    pub role: Vec<ScopedRole>,
    /// Restrict the person to this project [default: all projects]
    #[arg(long, short, value_name = "NAME", add = NameKind::Projects, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub project: Option<String>,
    /// How long the link can be used, up to 7d
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_duration)]
    pub expires: Duration,
}

/// The name of an LDAP group has `=` in it. An empty project, as from an unset variable, must not mean all projects.
fn group_role(text: &str) -> Result<GroupRole, &'static str> {
    let (group, rights) = text.rsplit_once('=').unwrap_or_default();
    let (role, project) = rights.split_once(':').unwrap_or((rights, ""));
    if group.is_empty() || !ROLES.contains(&role) || rights.ends_with(':') {
        return Err("expected GROUP=ROLE or GROUP=ROLE:PROJECT, where the role is viewer, deployer or admin");
    }
    Ok(GroupRole { group: group.to_owned(), role: role.to_owned(), project: project.to_owned() })
}

const CONSOLE_HELP: &str = "\
EXAMPLES
  ctl console                                   open the console locally, with
                                                your own role
  ctl console publish console.example.com       give access to people without
                                                ctl
  ctl console link ada --role deployer -p shop";
