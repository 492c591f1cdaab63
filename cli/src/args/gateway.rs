//! Arguments of `ctl gateway`.

use clap::{Args as ClapArgs, Subcommand};

use super::options::{DataOutput, key_value};

#[derive(Debug, ClapArgs)]
#[command(after_help = GATEWAY_HELP)]
pub struct GatewayArgs {
    #[command(subcommand)]
    pub command: GatewayCommand,
}

#[derive(Debug, Subcommand)]
pub enum GatewayCommand {
    /// Show or change the gateway's settings
    #[command(after_help = SETTINGS_HELP)]
    Settings {
        #[arg(value_name = "NAME=VALUE", value_parser = key_value, help = "Settings to change")]
        changes: Vec<(String, String)>,
        #[command(flatten)]
        output: DataOutput,
    },
    /// Print the local authority's certificate, for clients to trust
    #[command(after_help = "EXAMPLES\n  ctl gateway root > root.pem")]
    Root,
    /// Repeat failed certificate orders now
    #[command(after_help = "EXAMPLES\n  ctl gateway retry    after a DNS record was corrected")]
    Retry,
}

const GATEWAY_HELP: &str = "\
EXAMPLES
  ctl gateway settings acme=letsencrypt
  ctl gateway root > root.pem
  ctl get routes
  ctl why shop.example.com";

const SETTINGS_HELP: &str = "\
SETTINGS
  acme               letsencrypt, letsencrypt-staging, a directory's URL, off;
                     setting it accepts that authority's terms of service
  acme-email         where the authority may write to, or off
  acme-challenge     http-01, tls-alpn-01, dns-01
  acme-roots         @FILE with the roots of a private directory, or off
  http-port          a port, or off
  https-port         a port, or off
  health-port        the port of each node's health URL, or off
  labels             auto, on, off: serve routes from other proxies' labels
  access-log         json, common, off
  trusted-proxies    addresses and ranges of load balancers, or off
  trusted-headers    further X-Forwarded- headers that they may send, or off
  proxy-protocol     on, off: trusted proxies send a PROXY header
  memory             such as 512m: above it, a node closes connections

EXAMPLES
  ctl gateway settings
  ctl gateway settings acme=letsencrypt acme-email=ops@example.com
  ctl gateway settings http-port=8080 https-port=8443";
