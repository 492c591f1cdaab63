//! The command line of `ctl source`.

use std::path::PathBuf;

use clap::{Args as ClapArgs, Subcommand};

use super::options::DataOutput;
use super::project::SettingsListArgs;
use crate::name::kind::NameKind;

#[derive(Debug, ClapArgs)]
#[command(after_help = SOURCE_HELP, arg_required_else_help = true)]
pub struct SourceArgs {
    #[command(subcommand)]
    pub command: SourceCommand,
}

#[derive(Debug, Subcommand)]
pub enum SourceCommand {
    /// Deploy a project from a branch, now and after each push
    Add(Box<SourceAddArgs>),
    /// Change some options of a source, and keep the others
    Set(Box<SourceSetArgs>),
    /// List the sources, and say which are behind their branch
    #[command(alias = "ls")]
    List(SettingsListArgs),
    /// Deploy the branch's newest commit now, even if it has been deployed or has failed
    Sync {
        #[command(flatten)]
        of: SourceName,
        /// Deploy the commit that runs instead, with the stored variables of now; does not wait for checks
        #[arg(long)]
        keep_commit: bool,
        /// Return as soon as the cluster has accepted the request
        #[arg(long)]
        no_wait: bool,
        #[command(flatten)]
        output: DataOutput,
    },
    /// Show the log of an attempt to deploy a commit
    Logs {
        #[command(flatten)]
        of: SourceName,
        /// The attempt's number [default: the latest]
        #[arg(long, value_name = "N")]
        attempt: Option<u64>,
        /// Keep printing until the attempt has ended
        #[arg(long, short)]
        follow: bool,
    },
    /// Stop deploying new commits, and cancel a build
    Pause(SourceName),
    /// Deploy new commits again
    Resume(SourceName),
    /// Remove a source; its project keeps running
    #[command(alias = "rm")]
    Remove(SourceName),
}

#[derive(Debug, ClapArgs)]
pub struct SourceName {
    /// The source's project
    #[arg(add = NameKind::Projects)]
    pub project: String,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = SOURCE_HELP)]
pub struct SourceAddArgs {
    /// The project to deploy; it need not exist, and `name` in the Compose file is ignored
    #[arg(add = NameKind::Projects)]
    pub project: String,
    /// The repository: https://HOST/PATH, https://NAME@HOST/PATH if the token needs a user name, or USER@HOST:PATH for SSH with a generated deploy key
    #[arg(value_name = "URL")]
    pub url: String,
    #[command(flatten)]
    pub options: SourceOptionArgs,
    /// Replace the project's source. Give all options again; tokens, keys and --ca are kept for the same host
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = SET_HELP)]
pub struct SourceSetArgs {
    #[command(flatten)]
    pub of: SourceName,
    /// Another URL for the repository; tokens, keys and --ca are kept only for the same host
    #[arg(long, value_name = "URL")]
    pub url: Option<String>,
    #[command(flatten)]
    pub options: SourceOptionArgs,
    /// Return this option to its default; can be repeated
    #[arg(long, value_name = "OPTION")]
    #[arg(value_parser = ["path", "file", "profile", "directory", "submodule", "ignore", "wait-for", "host"])]
    pub unset: Vec<String>,
}

#[derive(Debug, ClapArgs)]
pub struct SourceOptionArgs {
    /// The branch to deploy [default: main if it exists, and otherwise the repository's default]
    #[arg(long, value_name = "NAME")]
    pub branch: Option<String>,
    /// Deploy the tag with the highest version instead, such as 'v*'; `*` matches no hyphen or letter, and so no prerelease
    #[arg(long, value_name = "PATTERN", conflicts_with = "branch")]
    pub tag: Option<String>,
    /// Serve this port under HTTPS instead of publishing it; without HOST, in the cluster's zone; can be repeated
    #[arg(long, value_name = "SERVICE[:PORT][=HOST]")]
    pub host: Vec<String>,
    /// The directory of the repository that has the Compose file [default: its root]
    #[arg(long, value_name = "DIR")]
    pub path: Option<String>,
    /// A Compose file, relative to --path; later files override earlier ones [default: as for `ctl apply`]
    #[arg(long, short, value_name = "FILE")]
    pub file: Vec<String>,
    /// Enable this profile; `*` enables all profiles
    #[arg(long, value_name = "NAME")]
    pub profile: Vec<String>,
    /// How to deploy a writable directory such as ./data: `send`, `fill` or `empty`, as for `ctl apply`
    #[arg(long = "directory", value_name = "[PATH=]MODE")]
    pub directories: Vec<String>,
    /// Remove the services that a commit drops, unless that would leave data behind
    #[arg(long)]
    pub prune: bool,
    /// Leave such services running, with a warning [default, unless you agree on a terminal]
    #[arg(long, conflicts_with = "prune")]
    pub no_prune: bool,
    /// Fetch this repository where a commit has it as a submodule; can be repeated
    #[arg(long, value_name = "URL")]
    pub submodule: Vec<String>,
    /// Deploy without the submodules and Git LFS files below this path of the repository, or without this missing file; can be repeated
    #[arg(long, value_name = "PATH")]
    pub ignore: Vec<String>,
    /// For HTTPS, a file with a token that may read the repository; `-` for standard input
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// For SSH, a file with the host's public keys, such as known_hosts [default: the keys that the host presents now]
    #[arg(long, value_name = "FILE")]
    pub host_key_file: Option<PathBuf>,
    /// Trust the CA certificates in this PEM file instead of the hosts' system certificates
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Accept an http:// URL, which sends the code and the tokens unencrypted
    #[arg(long)]
    pub allow_http: bool,
    /// A file with a token that may post commit statuses; `-` for standard input
    #[arg(long, value_name = "FILE")]
    pub status_token_file: Option<PathBuf>,
    /// The kind of server that gets the statuses [default: known for github.com, gitlab.com and codeberg.org]
    #[arg(long, value_name = "KIND", value_parser = ["github", "gitlab", "gitea"])]
    pub forge: Option<String>,
    /// The base URL of that server's API [default: the usual one on the repository's host]
    #[arg(long, value_name = "URL")]
    pub api_url: Option<String>,
    /// Deploy a commit only after the check with this name has passed; can be repeated
    #[arg(long, value_name = "CHECK")]
    pub wait_for: Vec<String>,
}

const SOURCE_HELP: &str = "\
EXAMPLES
  ctl source add shop https://github.com/ada/shop --token-file token.txt
  ctl source add shop git@github.com:ada/shop.git --branch production
  ctl source add shop https://github.com/ada/shop --tag 'v*' --host web=shop.example.com
  ctl source logs shop --follow
  ctl source list";

const SET_HELP: &str = "\
An option that you leave out stays as it is. One that can be repeated replaces its whole list.

EXAMPLES
  ctl source set shop --token-file new-token.txt
  ctl source set shop --prune
  ctl source set shop --unset wait-for";
