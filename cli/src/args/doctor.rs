//! `ctl doctor`.

use std::path::PathBuf;

use clap::Args as ClapArgs;

use super::options::Output;

#[derive(Debug, ClapArgs)]
#[command(after_help = DOCTOR_HELP)]
pub struct DoctorArgs {
    /// Check only this host, which needs no cluster
    #[arg(long)]
    pub local: bool,
    #[command(flatten)]
    pub host: HostSelection,
    #[command(flatten)]
    pub output: Output,
}

/// What `doctor --local` is to know about this host.
#[derive(Debug, ClapArgs)]
pub struct HostSelection {
    /// With --local: the host is to become a server
    #[arg(long, requires = "local")]
    pub server: bool,
    /// With --local: the directory that `init` or `join` was given
    #[arg(long, value_name = "DIR", requires = "local")]
    pub dir: Option<PathBuf>,
    /// With --local: the Docker Engine [default: unix:///var/run/docker.sock]
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", hide_env_values = true)]
    pub docker: Option<String>,
    /// With --local: the UDP port of encrypted tunnels [default: 51877]
    #[arg(long, value_name = "PORT", requires = "local")]
    pub wireguard_port: Option<u16>,
}

const DOCTOR_HELP: &str = "\
EXAMPLES
  ctl doctor                      the problems of all hosts, with their remedies
  ctl doctor -o wide              all checks
  ctl doctor -o json > report     for a bug report: names and addresses, no secrets
  sudo wherry doctor --local      this host, also before it is set up

Exits with 1 if there is an error; warnings do not count.";
