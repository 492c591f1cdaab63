//! What is said on the data plane's control socket, one JSON value a line, and where its files are.
//!
//! `Attach`, `TakeOver` and `Stop` pass between different versions, and must keep their form.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use proto::discovery::Registrations;
use proto::endpoint::EndpointChanges;
use proto::id::TaskId;
use proto::node::ForwardStatus;
use proto::ranges::Ranges;
use proto::revision::Revision;
use serde::{Deserialize, Serialize};
use tokio::process::Command;

use crate::network::plan::NetworkPlan;

/// Every program that contains an agent is the data plane when it is called by this name.
pub const PROGRAM_NAME: &str = "wherry-dataplane";

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ControlRequest {
    /// An agent's first message. A data plane that runs another file than `program` starts that as its successor.
    Attach {
        program: PathBuf,
    },
    /// A plan with an empty table, and how its table differs from the previous one of this connection.
    Plan(Box<NetworkPlan>, EndpointChanges),
    /// A successor asks for the plan and the sockets.
    TakeOver,
    Stop,
    /// Is answered with the gateway's metrics as text.
    Metrics,
    /// Is answered with the gateway's `ServiceTraffic` by service, as JSON.
    Traffic,
    /// Is answered with the gateway's `RouteReading`s, as JSON. Its counts by path begin anew.
    Paths,
    /// Is answered with a `LoadReport` on each line, until the connection closes.
    Load,
    /// Is answered with one batch of the gateway's spans, as JSON. They leave the export's queue.
    Spans {
        export: String,
    },
    /// Is answered with the `Names` that were missing since the last request, and those behind these addresses.
    Names {
        /// Each with its client first.
        dialled: Vec<(Ipv4Addr, Ipv4Addr)>,
    },
}

/// Sent to the agent whenever it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DataplaneStatus {
    pub forwards: Vec<ForwardStatus>,
    /// The endpoint table that is in effect.
    pub endpoints: Revision,
    /// Tasks whose rules are in the kernel.
    pub tasks: BTreeSet<TaskId>,
    /// Tasks that get no new connections.
    pub paused: BTreeSet<Ipv4Addr>,
    /// Why the resolver is not bound, or the rules are not loaded: the node cannot take tasks.
    pub failure: String,
    /// What is wrong although the node works.
    pub warning: String,
    /// What the gateway lacks, a line for each.
    pub gateway_problem: String,
    /// The latest repair of rules or routes, in words.
    pub repair: String,
    /// The ranges that tunnels lead to, and the smallest MTU among the tunnels; `None` without any.
    pub tunnelled: Option<(Ranges, u32)>,
    /// Some service has a `LoadPolicy`, so there are reports to ask for.
    pub has_load: bool,
    /// False for version 0.4.0, which still runs if its successor could not take over.
    pub restricts_egress: bool,
    /// What this node's tasks have registered with Consul or Eureka.
    pub registrations: Registrations,
}

pub(crate) fn line(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    Ok(line)
}

/// The data plane's directory, inside the agent's. Only root can enter it, which is what protects the control socket.
#[derive(Debug)]
pub struct DataplaneDir {
    agent_dir: PathBuf,
    pub(crate) handle: File,
}

impl DataplaneDir {
    pub fn open(agent_dir: &Path) -> io::Result<DataplaneDir> {
        let agent_dir = std::path::absolute(agent_dir)?;
        let path = agent_dir.join("dataplane");
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        Ok(DataplaneDir { agent_dir, handle: File::open(path)? })
    }

    /// Whether the saved plan may be another machine's, with whose WireGuard key no tunnel must be opened.
    pub(crate) fn is_in_doubt(&self) -> bool {
        proto::machine_file::is_in_doubt(&self.agent_dir)
    }

    pub fn path(&self) -> PathBuf {
        self.agent_dir.join("dataplane")
    }

    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.path().join(name)
    }

    /// By way of the open directory, because a socket's path may have only 107 bytes.
    pub(crate) fn socket(&self) -> PathBuf {
        format!("/proc/self/fd/{}/control.sock", self.handle.as_raw_fd()).into()
    }

    /// The command that runs `program` as the data plane of this directory.
    pub(crate) fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.arg0(PROGRAM_NAME).arg("--data-dir").arg(&self.agent_dir).current_dir("/");
        command.stdin(std::process::Stdio::null());
        command
    }
}
