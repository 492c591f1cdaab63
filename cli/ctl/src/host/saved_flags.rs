//! Remembers the agent's flags between runs of `cluster init` and `cluster join`, so that an upgrade by the bare command
//! does not rename a node or end its encryption. Under systemd they are read from the units' configuration.

use std::io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
use std::net::IpAddr;
use std::path::Path;

use super::layout::{AgentOptions, Layout, Role};
use super::processes::Launch;
use super::supervisor::Supervisor;
use super::{files, systemd};
use crate::exit::Failure;

const FILE: &str = "flags.json";
const LISTEN_FILE: &str = "listen";

/// `None` on a new host, and on one of the first release.
fn read(path: &Path) -> Result<Option<AgentOptions>, Failure> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(serde_json::from_slice(&bytes).ok()),
        // Without root nothing can be overwritten either.
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | PermissionDenied) => Ok(None),
        Err(error) => Err(Failure::refused(format!("cannot read the agent's flags from {}: {error}", path.display()))
            .hint("try again, or delete the file and pass all flags anew")),
    }
}

pub fn write(layout: &Layout, flags: &AgentOptions) -> Result<(), Failure> {
    files::write(&layout.agent.join(FILE), &serde_json::to_vec(flags).unwrap_or_default()[..], 0o600)
}

/// The address on which this host's server listens, or last did.
pub fn listen(host: &Supervisor) -> Option<IpAddr> {
    if host.has_units {
        return systemd::read_config().ok()?.listen();
    }
    let of_running = host.pid(Role::Server).and_then(|pid| Launch::of(pid).value_of("--listen")?.parse().ok());
    of_running.or_else(|| std::fs::read_to_string(host.layout.agent.join(LISTEN_FILE)).ok()?.parse().ok())
}

pub fn write_listen(layout: &Layout, listen: IpAddr) -> Result<(), Failure> {
    files::write(&layout.agent.join(LISTEN_FILE), listen.to_string().as_bytes(), 0o600)
}

/// The flags that the agent last had.
pub fn earlier(host: &Supervisor) -> Result<Option<AgentOptions>, Failure> {
    Ok(if host.has_units {
        Some(systemd::read_config()?.agent_options())
    } else {
        read(&host.layout.agent.join(FILE))?
    })
}

/// Fills in what was left out. Without systemd, permissions and labels are kept only while the agent runs:
/// to stop it and start it without
/// them is how they have always been taken away.
pub fn merged(given: AgentOptions, earlier: AgentOptions, is_running: bool) -> AgentOptions {
    let list = |given: Vec<String>, earlier| if given.is_empty() && is_running { earlier } else { given };
    AgentOptions {
        docker: given.docker.or(earlier.docker.filter(|_| is_running)),
        allow: list(given.allow, earlier.allow),
        // A restriction is never lifted by leaving it out.
        deny: if given.deny.is_empty() { earlier.deny } else { given.deny },
        labels: list(given.labels, earlier.labels),
        name: given.name.or(earlier.name),
        advertise_ip: given.advertise_ip.or(earlier.advertise_ip),
        encrypt: given.encrypt || earlier.encrypt,
        wireguard_port: given.wireguard_port.or(earlier.wireguard_port),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_that_cannot_be_read_do_not_count_as_none() {
        let dir = tempfile::tempdir().unwrap();
        assert!(matches!(read(&dir.path().join(FILE)), Ok(None)));
        assert!(read(dir.path()).is_err());
    }
}
