//! The command line of `ctl alert`.

use std::time::Duration;

use clap::{Args as ClapArgs, Subcommand};

use super::project::SettingsListArgs;
use crate::name::kind::NameKind;
use crate::time::parse_duration;

const TYPES: [&str; 9] =
    ["webhook", "slack", "discord", "ntfy", "telegram", "pagerduty", "alertmanager", "email", "heartbeat"];

#[derive(Debug, ClapArgs)]
#[command(after_help = ALERT_HELP, arg_required_else_help = true)]
pub struct AlertArgs {
    #[command(subcommand)]
    pub command: AlertCommand,
}

#[derive(Debug, Subcommand)]
pub enum AlertCommand {
    /// Add a channel that is notified when alerts fire and when they are resolved
    Add(AlertAddArgs),
    /// List the alert channels, each with its last delivery error
    #[command(alias = "ls")]
    List(SettingsListArgs),
    /// Send a test message, and wait for the receiver's response
    Test(ChannelName),
    /// Silence new alerts for a while
    Silence(SilenceArgs),
    /// Remove an alert channel
    #[command(alias = "rm")]
    Remove(ChannelName),
}

#[derive(Debug, ClapArgs)]
#[command(after_help = ADD_HELP)]
pub struct AlertAddArgs {
    /// A name for the channel
    pub name: String,
    /// The URL to send alerts to. If you omit the URL or pass `-`, ctl reads it from the terminal or standard input
    #[arg(value_name = "URL")]
    pub url: Option<String>,
    /// The receiver's protocol [default: detected from the URL, or webhook if the URL is not recognised]
    #[arg(long = "type", value_name = "TYPE", value_parser = TYPES)]
    pub channel_type: Option<String>,
    /// Send only the alerts of this project [default: all alerts]
    #[arg(long, short, value_name = "NAME", add = NameKind::Projects)]
    pub project: Option<String>,
    /// Replace an existing channel with the same name
    #[arg(long)]
    pub replace: bool,
}

#[derive(Debug, ClapArgs)]
pub struct ChannelName {
    /// The channel, as shown by `ctl alert list`
    pub name: String,
}

#[derive(Debug, ClapArgs)]
pub struct SilenceArgs {
    /// A host, a project or [PROJECT/]SERVICE, as shown by `ctl get alerts`
    #[arg(add = NameKind::Anything, required_unless_present = "all", conflicts_with = "all")]
    pub subject: Option<String>,
    /// Silence all alerts; requires the admin role
    #[arg(long)]
    pub all: bool,
    /// How long to silence the alerts
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = parse_duration)]
    pub duration: Duration,
    /// End the silence, so that alerts are sent again
    #[arg(long, conflicts_with = "duration")]
    pub end: bool,
}

const ALERT_HELP: &str = "\
EXAMPLES
  ctl alert add team https://hooks.slack.com/services/T0/B0/XXXX
  ctl alert test team
  ctl alert silence beta --for 2h
  ctl get alerts                     list the current alerts";

const ADD_HELP: &str = "\
URLS
  slack         https://hooks.slack.com/services/...
  discord       https://discord.com/api/webhooks/...
  ntfy          https://ntfy.sh/TOPIC
  telegram      https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID
  pagerduty     https://events.pagerduty.com/v2/enqueue?routing_key=KEY
  alertmanager  http://HOST:9093/api/v2/alerts
  email         smtps://USER:PASSWORD@HOST?from=ADDRESS&to=ADDRESS
  heartbeat     https://hc-ping.com/UUID, called each minute by the leader
  webhook       any other URL; alerts are sent in Alertmanager's webhook format

Treat the URL as a secret. Omit it from the command line to keep it out of your
shell history and the process list.";
