//! The command line of `ctl preview`.

use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand};

use super::options::{InProject, Waiting};
use super::project::SettingsListArgs;
use crate::name::kind::NameKind;
use crate::time::parse_duration;

#[derive(Debug, ClapArgs)]
#[command(after_help = PREVIEW_HELP, arg_required_else_help = true)]
pub struct PreviewArgs {
    #[command(subcommand)]
    pub command: PreviewCommand,
}

#[derive(Debug, Subcommand)]
pub enum PreviewCommand {
    /// Allow previews of a project, or change their settings; requires the admin role
    Enable(PreviewEnableArgs),
    /// List the previews, with their links
    #[command(alias = "ls")]
    List(SettingsListArgs),
    /// Delete a preview's data, and start it again on empty or seeded volumes
    Reset(PreviewName),
    /// Remove a preview with its data
    #[command(alias = "rm")]
    Remove(PreviewName),
    /// Remove all previews of a project with their data, and allow no more; requires the admin role
    Disable {
        /// The project that has the previews
        #[arg(add = NameKind::Projects)]
        project: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, ClapArgs)]
pub struct PreviewName {
    /// The preview's name, such as pr-12
    pub name: String,
    #[command(flatten)]
    pub of: InProject,
    #[command(flatten)]
    pub waiting: Waiting,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ENABLE_HELP)]
pub struct PreviewEnableArgs {
    /// The project, which does not have to exist yet
    #[arg(add = NameKind::Projects)]
    pub project: String,
    /// The previews' hosts are one label below this domain [default: the cluster's DNS zone]
    #[arg(long, value_name = "NAME")]
    pub domain: Option<String>,
    /// The maximum number of previews [default: 5]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub max: Option<u32>,
    /// Remove a preview this long after its last apply [default: 7d]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub expire_after: Option<Duration>,
    /// Let a service with a route sleep after this long without use [default: 15m]
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub sleep_after: Option<Duration>,
    /// Protect all routes with this named middleware, which must have a login; `none` removes it
    #[arg(long, value_name = "MIDDLEWARE")]
    pub login: Option<String>,
    /// Restore this project's newest backup into each new preview; needs a login. `none` starts previews empty
    #[arg(long, value_name = "PROJECT", add = NameKind::Projects)]
    pub seed: Option<String>,
    /// The service and container port that get the link if the project has no route; `none` removes the choice
    /// [default: the only published port that may be a web app's]
    #[arg(long, value_name = "SERVICE[:PORT]")]
    pub link: Option<String>,
    /// Give a preview only to pull requests with this label; `none` gives one to all
    #[arg(long, value_name = "LABEL")]
    pub label: Option<String>,
    /// Accept that another domain, login, seed or label removes existing previews with their data
    #[arg(long)]
    pub replace: bool,
}

const PREVIEW_HELP: &str = "\
EXAMPLES
  ctl preview enable shop --domain apps.example.net --max 5
  ctl apply --preview pr-12
  ctl preview list
  ctl preview remove pr-12

The preview pr-12 of the project shop is the project shop-pr-12. The variables,
secrets and quota of all its previews are stored for the name shop-previews.";

const ENABLE_HELP: &str = "\
EXAMPLES
  ctl preview enable shop --domain apps.example.net
  ctl preview enable shop --seed staging --login reviewers
  ctl preview enable shop --link web:3000 --label preview

Settings that you leave out stay as they are. If the project has a Git source
with a status token, each open pull request gets a preview. Drafts give way to
other pull requests.";
