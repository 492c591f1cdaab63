//! `ctl doctor`.

use std::path::PathBuf;

use clap::Args as ClapArgs;

use super::options::Output;

#[derive(Debug, ClapArgs)]
#[command(after_help = DOCTOR_HELP)]
pub struct DoctorArgs {
    /// Check only this host; works without a cluster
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
    /// With --local, also check the requirements for a server
    #[arg(long, requires = "local")]
    pub server: bool,
    /// With --local: the directory that was passed as --dir to `ctl cluster init` or `ctl cluster join`
    #[arg(long, value_name = "DIR", requires = "local")]
    pub dir: Option<PathBuf>,
    /// With --local: the address of the Docker Engine [default: unix:///var/run/docker.sock]
    #[arg(long, value_name = "URL", env = "DOCKER_HOST", hide_env_values = true)]
    pub docker: Option<String>,
    /// With --local: the UDP port for encrypted traffic between nodes [default: 51877]
    #[arg(long, value_name = "PORT", requires = "local")]
    pub wireguard_port: Option<u16>,
}

const DOCTOR_HELP: &str = "\
EXAMPLES
  ctl doctor                      show problems on all hosts, and how to fix
                                  them
  ctl doctor -o wide              show the results of all checks
  ctl doctor -o json > report     save the results for a bug report; they
                                  contain names and addresses, but no secrets
  sudo wherry doctor --local      check this host, even before it is set up

The exit code is 1 if a check finds an error. Warnings do not affect the exit
code.";
