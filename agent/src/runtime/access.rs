//! What a runtime offers for reaching into a container: processes with their standard streams, and files as tar.
//!
//! Opening has a deadline. What is opened lasts as long as its user wants. Called by `streams`.

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use proto::v1::{ExecAction, TerminalSize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use tokio::io::AsyncWrite;

use super::pauses::Pauses;
use super::sealed::SealedValues;
use super::{Identity, RuntimeError};

pub type ByteStream = BoxStream<'static, io::Result<Bytes>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProcessOutput {
    Stdout(Bytes),
    Stderr(Bytes),
}

pub struct AttachedProcess {
    pub stdin: Box<dyn AsyncWrite + Send + Unpin>,
    pub output: BoxStream<'static, io::Result<ProcessOutput>>,
    pub control: Box<dyn ProcessControl>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathKind {
    Missing,
    File,
    Directory,
    /// A symbolic link, with the absolute path in the container that it finally leads to.
    Link(String),
}

/// A container that mounts a volume, and runs or has run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeUser {
    pub id: String,
    /// `None` unless it runs or is paused.
    pub pid: Option<i64>,
    pub started_at: String,
    pub can_write: bool,
}

/// A container for one command, with the image, environment and limits of another, but without its data and network.
#[derive(Debug, Clone)]
pub struct ScratchContainer<'a> {
    /// The id of the other container.
    pub model: String,
    pub command: Vec<String>,
    pub user: Option<String>,
    /// The directory that stands in for each of these volumes.
    pub volumes: &'a BTreeMap<String, PathBuf>,
}

/// A container for one command that has no network, no capabilities, and nothing to write to but its mounts.
#[derive(Debug, Clone)]
pub struct IsolatedContainer {
    pub image: String,
    /// `None` for the engine's default.
    pub runtime: Option<String>,
    pub command: Vec<String>,
    pub user: String,
    /// Each path on the host, and where the container has it.
    pub mounts: Vec<(PathBuf, &'static str)>,
}

#[async_trait]
pub trait ProcessControl: Send + Sync {
    async fn resize(&self, size: TerminalSize) -> Result<(), RuntimeError>;
    async fn signal(&self, number: i32) -> Result<(), RuntimeError>;
    /// `None` while it runs.
    async fn exit_code(&self) -> Result<Option<i32>, RuntimeError>;
    /// Its user is gone: ends an exec, and leaves a container's own process alone.
    async fn hang_up(&self) {}
}

#[async_trait]
pub trait ContainerAccess: Send + Sync {
    async fn spawn(&self, container: &str, command: &ExecAction) -> Result<AttachedProcess, RuntimeError>;
    /// `terminal`: whether the container was created with one.
    async fn attach(&self, container: &str, terminal: bool, stdin: bool) -> Result<AttachedProcess, RuntimeError>;
    /// Returns once an `attach` to the container is open.
    async fn until_attached(&self, container: &str);
    /// What must be hidden in the output of its processes before that is reported.
    async fn sealed_values(&self, container: &str) -> Result<SealedValues, RuntimeError>;
    async fn path_kind(&self, container: &str, path: &str) -> Result<PathKind, RuntimeError>;
    /// The directory of a plain local volume that no running container has. With `create`, its labels, a missing one is made.
    async fn volume_dir(&self, name: &str, create: Option<&BTreeMap<String, String>>) -> Result<PathBuf, RuntimeError>;

    /// Where the files of a plain local volume are, whether a container runs with it or not.
    async fn plain_volume_dir(&self, name: &str) -> Result<Option<PathBuf>, RuntimeError>;
    /// Our own and foreign containers that mount one of these volumes, by its name or by a path in its directory.
    async fn volume_users(&self, volumes: &[(String, PathBuf)]) -> Result<Vec<VolumeUser>, RuntimeError>;
    fn pauses(&self) -> &Pauses;
    /// Returns its id.
    async fn create_scratch(&self, identity: &Identity, wanted: &ScratchContainer<'_>) -> Result<String, RuntimeError>;
    /// The container's OCI runtime, such as a sandbox. `None` if it is the ordinary one.
    async fn special_runtime(&self, container: &str) -> Result<Option<String>, RuntimeError>;
    /// Returns its id, for `remove_scratch`.
    async fn create_isolated(&self, identity: &Identity, wanted: &IsolatedContainer) -> Result<String, RuntimeError>;
    /// Also kills it, and removes its anonymous volumes.
    async fn remove_scratch(&self, id: &str) -> Result<(), RuntimeError>;
    /// Renames the containers of a Docker Compose project, switches their restart policy off, and stops them,
    /// dependants first. May be repeated.
    async fn retire_compose(
        &self,
        project: &str,
        depends_on: &BTreeMap<String, Vec<String>>,
    ) -> Result<(), RuntimeError>;
    /// The containers that `retire_compose` would disconnect from the project.
    async fn compose_neighbours(&self, project: &str) -> Result<proto::v1::Neighbours, RuntimeError>;
    /// Undoes `retire_compose`, also if that was interrupted.
    async fn restore_compose(&self, project: &str) -> Result<(), RuntimeError>;

    async fn read_archive(&self, container: &str, path: &str) -> Result<ByteStream, RuntimeError>;
    /// Never replaces a directory by a file, or a file by a directory.
    async fn write_archive(&self, container: &str, directory: &str, tar: ByteStream) -> Result<(), RuntimeError>;
}

impl std::fmt::Debug for AttachedProcess {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AttachedProcess").finish_non_exhaustive()
    }
}
