//! Remembers the agent's flags between runs of `cluster init` and `cluster join`, so that an upgrade by the bare command
//! does not rename a node or end its encryption.

use std::io;

use super::layout::{AgentOptions, Layout};

const FILE: &str = "flags.json";

/// `None` on a new host, and on one of the first release.
pub fn read(layout: &Layout) -> Option<AgentOptions> {
    serde_json::from_slice(&std::fs::read(layout.agent.join(FILE)).ok()?).ok()
}

pub fn write(layout: &Layout, flags: &AgentOptions) -> io::Result<()> {
    let beside = layout.agent.join(FILE).with_extension("new");
    std::fs::write(&beside, serde_json::to_vec(flags)?)?;
    std::fs::File::open(&beside)?.sync_all()?;
    std::fs::rename(beside, layout.agent.join(FILE))
}

/// Fills in what was left out. Permissions and labels are kept only while the agent runs: to stop it and start it without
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
