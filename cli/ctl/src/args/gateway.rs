//! Arguments of `ctl gateway`.

use std::path::PathBuf;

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
    /// Print the root certificate of the gateway's local CA, so that you can add it to clients' trust stores
    #[command(after_help = "EXAMPLES\n  ctl gateway root > root.pem")]
    Root,
    /// Retry failed certificate requests now
    #[command(after_help = "EXAMPLES\n  ctl gateway retry    retry after you correct a DNS record")]
    Retry,
    /// Define middlewares that the routes of all projects can use
    #[command(subcommand, after_help = MIDDLEWARE_HELP)]
    Middleware(MiddlewareCommand),
}

#[derive(Debug, Subcommand)]
pub enum MiddlewareCommand {
    /// Import middlewares from Traefik's dynamic configuration, or from a Compose file's labels
    #[command(after_help = MIDDLEWARE_HELP)]
    Import(MiddlewareImportArgs),
    /// List the middlewares, with the services that use them
    #[command(alias = "ls", after_help = "EXAMPLES\n  ctl gateway middleware list")]
    List {
        #[command(flatten)]
        output: DataOutput,
    },
    /// Remove middlewares that no route uses
    #[command(alias = "rm", after_help = "EXAMPLES\n  ctl gateway middleware remove office-only")]
    Remove {
        #[arg(value_name = "NAME", required = true, help = "Middlewares to remove")]
        names: Vec<String>,
    },
}

#[derive(Debug, ClapArgs)]
pub struct MiddlewareImportArgs {
    /// YAML or TOML files; `-` reads YAML from standard input
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// Import only these middlewares
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub only: Vec<String>,
    /// Replace existing middlewares that have the same names
    #[arg(long)]
    pub replace: bool,
}

const MIDDLEWARE_HELP: &str = "\
EXAMPLES
  ctl gateway middleware import dynamic/*.yaml
  ctl gateway middleware import traefik/compose.yaml --only login
  ctl gateway middleware import middlewares.toml --replace";

const GATEWAY_HELP: &str = "\
EXAMPLES
  ctl gateway settings acme=letsencrypt
  ctl gateway root > root.pem
  ctl get routes
  ctl why shop.example.com";

const SETTINGS_HELP: &str = "\
SETTINGS
  acme               letsencrypt, letsencrypt-staging, an ACME directory URL, or
                     off; by choosing a CA, you accept its terms of service
  acme-email         a contact address for the CA, or off
  acme-challenge     http-01, tls-alpn-01, dns-01
  acme-roots         @FILE with a private ACME CA's root certificates, or off
  acme-eab-kid       the key id of an external account binding, or off
  acme-eab-key       @FILE with the HMAC key of the external account binding (@-
                     for standard input), or off
  acme-cloudflare-token
                     @FILE with a Cloudflare API token for DNS challenges, or
                     off
  zone               a subdomain that you delegate to the nodes, or off; its
                     names lead to the nodes that can serve, and routes without
                     a host get one of them
  http-port          a port, or off
  https-port         a port, or off
  http-entrypoints   extra Traefik entrypoint names to treat as HTTP, or off
  https-entrypoints  extra Traefik entrypoint names to treat as HTTPS, or off
  health-port        the port of each node's health URL, or off
  local-dns          on or off; if on, a project's containers reach its own
                     domains through their node's gateway, not public DNS
  local-dns-hosts    host names that resolve to the local node in the containers
                     of all projects, or off
  labels             auto, on or off; whether to serve routes from the labels
                     of a proxy such as Traefik. auto serves them unless such
                     a proxy runs
  access-log         json, common, off
  trusted-proxies    addresses and ranges of load balancers, or off
  trusted-headers    extra X-Forwarded- headers to accept from trusted proxies,
                     or off
  proxy-protocol     on or off; whether trusted proxies send a PROXY header
  memory             a memory limit, such as 512m; above the limit, a node's
                     gateway closes connections

EXAMPLES
  ctl gateway settings
  ctl gateway settings acme=letsencrypt acme-email=ops@example.com
  ctl gateway settings zone=apps.example.com
  ctl gateway settings http-port=8080 https-port=8443";
