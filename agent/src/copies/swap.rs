//! Makes a directory the content of a volume in one step, and keeps what the volume had in `NAME.previous-TIME`.

use async_trait::async_trait;
use proto::id::NodeId;
use proto::inventory::PREVIOUS;
use proto::label;
use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use super::step::{Result, blocking, problem};
use crate::runtime::ContainerRuntime;

pub type Labels = BTreeMap<String, String>;

/// What this needs of Docker's plain local volumes.
#[async_trait]
pub trait Volumes: Send + Sync {
    async fn find(&self, name: &str) -> Result<Option<PathBuf>>;
    /// Creates a missing one only if it is given labels. Fails if a container runs with it.
    async fn open_idle(&self, name: &str, labels: Option<&Labels>) -> Result<PathBuf>;
    async fn remove(&self, node: NodeId, name: &str) -> Result<()>;
    fn remove_soon(&self, name: String);
}

#[async_trait]
impl Volumes for Arc<dyn ContainerRuntime> {
    async fn find(&self, name: &str) -> Result<Option<PathBuf>> {
        let Some(access) = self.access() else { return Ok(None) };
        Ok(access.plain_volume_dir(name).await?)
    }

    async fn open_idle(&self, name: &str, labels: Option<&Labels>) -> Result<PathBuf> {
        let access = self.access().ok_or_else(|| problem("this node's volumes are simulated"))?;
        Ok(access.volume_dir(name, labels).await?)
    }

    async fn remove(&self, node: NodeId, name: &str) -> Result<()> {
        self.remove_held_volume(node, name).await?;
        self.find(name).await?.map_or(Ok(()), |_| Err(problem(format!("Docker volume `{name}` cannot be removed"))))
    }

    fn remove_soon(&self, name: String) {
        let runtime = Arc::clone(self);
        tokio::spawn(async move { runtime.remove_volume(&name).await });
    }
}

/// A volume in which new content is prepared. It is removed when this is dropped, or at the agent's next start.
pub struct Incoming<'a> {
    volumes: &'a dyn Volumes,
    name: String,
    pub dir: PathBuf,
}

impl<'a> Incoming<'a> {
    pub async fn create(volumes: &'a dyn Volumes, node: NodeId, target: &str) -> Result<Incoming<'a>> {
        let name = format!("{target}.incoming-{}", proto::peer::now_ms());
        let mut incoming = Incoming { volumes, name, dir: PathBuf::new() };
        let labels = [(label::INCOMING.into(), node.to_string())].into();
        incoming.dir = volumes.open_idle(&incoming.name, Some(&labels)).await?;
        Ok(incoming)
    }
}

impl Drop for Incoming<'_> {
    fn drop(&mut self) {
        self.volumes.remove_soon(std::mem::take(&mut self.name));
    }
}

/// Identifies a directory across renames and reboots. Inode numbers alone are reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectoryId {
    inode: u64,
    born: Option<SystemTime>,
}

impl DirectoryId {
    /// `None` for anything but a directory, also for a link to one.
    pub fn of(path: &Path) -> Option<DirectoryId> {
        let metadata = path.symlink_metadata().ok().filter(|metadata| metadata.is_dir())?;
        Some(DirectoryId { inode: metadata.ino(), born: metadata.created().ok() })
    }
}

pub fn previous_name(name: &str) -> String {
    format!("{name}{PREVIOUS}{}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S"))
}

/// Returns whether the volume had content, which the volume `previous` has then. `new` is left empty.
pub async fn put_in_place(
    volumes: &dyn Volumes,
    new: &Path,
    name: &str,
    labels: &Labels,
    previous: &str,
) -> Result<bool> {
    let is_empty = |dir: &Path| std::fs::read_dir(dir).map(|mut entries| entries.next().is_none());
    // Fails if a container has started with the volume meanwhile.
    let dir = volumes.open_idle(name, Some(labels)).await?;
    if is_empty(&dir)? {
        exchange(new, &dir)?;
        return sync(dir).await.map(|()| false);
    }
    let mut labels = labels.clone();
    labels.insert(label::PREVIOUS_OF.to_owned(), name.to_owned());
    let kept = volumes.open_idle(previous, Some(&labels)).await?;
    if !is_empty(&kept)? {
        return Err(problem(format!(
            "cannot keep the old data in Docker volume `{previous}`, which already exists. Try again, and Wherry will \
             choose another name"
        )));
    }
    // In this order the previous content is never in the directory that gets removed.
    exchange(new, &kept)?;
    exchange(&kept, &dir)?;
    sync(dir).await.map(|()| true)
}

pub fn exchange(a: &Path, b: &Path) -> io::Result<()> {
    let _marks = [a, b].map(super::marked_directory::release);
    Ok(renameat_with(CWD, a, CWD, b, RenameFlags::EXCHANGE)?)
}

/// Syncs the whole file system.
pub async fn sync(dir: PathBuf) -> Result<()> {
    blocking(move || Ok(syncfs(std::fs::File::open(dir)?)?)).await
}
