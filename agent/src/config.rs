//! The agent's configuration and its top-level error type.

use proto::needs::Permission;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use tokio_util::sync::CancellationToken;

use crate::files::FilesError;
use crate::fingerprint::Advertised;
use crate::identity::IdentityError;
use crate::ledger::LedgerError;
use crate::link::ServerAddress;
use crate::runtime::RuntimeError;
use crate::shutdown::Shutdown;
use crate::watchdog::Watchdog;

#[derive(Debug, Clone)]
pub struct Config {
    /// Directory for persistent state, locked by one agent at a time.
    pub data_dir: PathBuf,
    pub server: ServerAddress,
    /// The Docker Engine, such as `unix:///var/run/docker.sock`.
    pub docker: String,
    /// The operator's labels of this node.
    pub labels: BTreeMap<String, String>,
    pub advertised: Advertised,
    /// Privileges that containers on this node may request (`--allow`); none by default.
    pub allow: BTreeSet<Permission>,
    /// Privileges that they never get here, whatever `allow` and the cluster say (`--deny`).
    pub deny: BTreeSet<Permission>,
    /// How long and how much of rotated logs and those of removed containers is kept.
    pub log_limits: agent_archive::Limits,
    pub build_limits: crate::builds::BuildLimits,
    /// Ticked by each iteration of the worker loop.
    pub watchdog: Watchdog,
    /// Shuts the agent down and stops its containers in dependency order, with DNS still up. The containers are not
    /// removed; the next run restarts them.
    pub halt: CancellationToken,
    pub shutdown: Shutdown,
}

#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error(transparent)]
    Files(#[from] FilesError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    /// The host lacks what the network needs; the text has the remedy.
    #[error("{0}")]
    UnsupportedHost(String),
    #[error("cannot control the node's data plane")]
    Dataplane(#[source] std::io::Error),
    #[error(
        "the agent's internal task `{0}` stopped unexpectedly; this is a bug. Containers keep running; start the \
     agent again"
    )]
    TaskEnded(&'static str),
}
