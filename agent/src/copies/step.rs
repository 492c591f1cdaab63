//! What every step has: its node, its stream to the leader, and its errors.
//!
//! A step is never dropped half-way. It watches `cancel`, and returns when its threads and processes have ended.

use proto::assignment::AssignmentSet;
use proto::streams::{Input, Output};
use proto::v1;
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::runtime::access::ContainerAccess;
use crate::runtime::{ContainerRuntime, Identity, RuntimeError};
use crate::view::View;

pub type Result<T> = std::result::Result<T, CopyError>;

#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("the copy was cancelled")]
    Cancelled,
    #[error("{0}")]
    Problem(String),
    #[error(transparent)]
    Runtime(#[from] RuntimeError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

#[derive(Debug, Clone)]
pub struct StepContext {
    pub runtime: Arc<dyn ContainerRuntime>,
    pub identity: Identity,
    /// As they were when the step began.
    pub assignments: Arc<AssignmentSet>,
    /// The node's address on its bridge, which other nodes reach through the tunnels.
    pub gateway: Ipv4Addr,
    pub data_dir: PathBuf,
    pub views: watch::Receiver<View>,
    pub cancel: CancellationToken,
}

#[derive(Debug)]
pub struct LeaderStream {
    pub inputs: mpsc::Receiver<Input>,
    pub outputs: mpsc::Sender<v1::StreamOutput>,
}

impl StepContext {
    pub fn access(&self) -> Result<&dyn ContainerAccess> {
        self.runtime.access().ok_or_else(|| problem("this node's volumes are simulated"))
    }
}

impl LeaderStream {
    pub async fn send(&self, output: Output) -> Result<()> {
        self.outputs.send(output.into()).await.map_err(|_| CopyError::Cancelled)
    }
}

/// The answer to a request of a kind that this version does not know.
pub const AGENT_TOO_OLD: &str = "the node's agent is too old for this; run `ctl cluster upgrade`";

pub fn problem(text: impl Into<String>) -> CopyError {
    CopyError::Problem(text.into())
}

/// For waits that may be dropped.
pub async fn unless_cancelled<T>(cancel: &CancellationToken, wait: impl Future<Output = T>) -> Result<T> {
    cancel.run_until_cancelled(wait).await.ok_or(CopyError::Cancelled)
}

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T> {
    Ok(tokio::task::spawn_blocking(work).await.map_err(io::Error::from)??)
}
