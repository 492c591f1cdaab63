//! The directories of mirrors, and the turns that steps take on them.
//!
//! They are in Docker's directory, so that a rename makes a copy a volume, but no prune and no manifest reaches them.
//! ```text
//! wherry-copies/NODE/MIRROR/owner
//!                           state/              the sender's
//!                           copy/root/          the receiver's
//!                           copy/restored/      or a snapshot's directories, which are whole once `restored.json` exists
//!                           copy/follower.json  a follower has changed the receiver's copy
//!                           copy/promoted.json  and does not start again
//!                           copy/install.json   the copy is used up
//! ```
//! `copy` is renamed before it is deleted, so that a half-deleted copy is never taken for a whole one.

use proto::sync::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;

use super::step::{Result, blocking, problem, unless_cancelled};

const NAME_MAX_BYTES: usize = 255;
/// No name from the leader has a dot.
const TEMPORARY: &str = "temporary.";
const OWNER: &str = "owner";

/// The mirrors that steps work on or wait for.
#[derive(Debug, Clone, Default)]
pub struct Turns(Arc<Mutex<BTreeMap<String, Queue>>>);

#[derive(Debug, Default)]
struct Queue {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Cancels the latest `receive`.
    receive: Option<CancellationToken>,
}

#[derive(Debug, Clone)]
pub struct Storage {
    dir: PathBuf,
    turns: Turns,
}

/// A mirror that no other step works on. A temporary one is deleted when this is dropped.
#[derive(Debug)]
pub struct Mirror {
    pub dir: PathBuf,
    turn: Option<OwnedMutexGuard<()>>,
    temporary_in: Option<Storage>,
}

/// A whole and consistent copy, with a directory for each volume.
#[derive(Debug)]
pub struct WholeCopy {
    pub dir: PathBuf,
    pub generation: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Receive,
    Install,
    Other,
}

impl Storage {
    /// Creates nothing.
    pub fn new(docker_dir: &Path, node: proto::id::NodeId, turns: Turns) -> Storage {
        Storage { dir: docker_dir.join("wherry-copies").join(node.to_string()), turns }
    }

    pub fn restic_cache(&self) -> PathBuf {
        self.dir.join("restic.cache")
    }

    fn lock_live_queues(&self) -> MutexGuard<'_, BTreeMap<String, Queue>> {
        let mut queues = self.turns.0.lock();
        queues.retain(|_, queue| Arc::strong_count(&queue.turn) > 1);
        queues
    }

    /// Waits until earlier steps have ended.
    pub async fn open(&self, name: &str, purpose: Purpose, cancel: &CancellationToken) -> Result<Mirror> {
        if !is_mirror_name(name) {
            return Err(problem(format!(
                "`{name}` is not a valid name for a volume copy; use lower-case letters, digits and `-`"
            )));
        }
        let turn = {
            let mut queues = self.lock_live_queues();
            let queue = queues.entry(name.to_owned()).or_default();
            if purpose != Purpose::Other {
                // Its sender's host may be dead.
                queue.receive.iter().for_each(CancellationToken::cancel);
                queue.receive = (purpose == Purpose::Receive).then(|| cancel.clone());
            }
            Arc::clone(&queue.turn)
        };
        let turn = Some(unless_cancelled(cancel, turn.lock_owned()).await?);
        Ok(Mirror { dir: self.dir.join(name), turn, temporary_in: None })
    }

    fn try_turn(&self, name: &str) -> Option<OwnedMutexGuard<()>> {
        Arc::clone(&self.lock_live_queues().entry(name.to_owned()).or_default().turn).try_lock_owned().ok()
    }

    pub async fn temporary(&self) -> Result<Mirror> {
        let name = format!("{TEMPORARY}{:016x}", getrandom::u64().map_err(|error| problem(error.to_string()))?);
        let mirror = Mirror { dir: self.dir.join(&name), turn: self.try_turn(&name), temporary_in: Some(self.clone()) };
        blocking(|| create_dir(&mirror.dir).map(|()| mirror)).await
    }

    /// Deletes what temporary mirrors have left, and the mirrors of `owner` that are not in `keep`. Blocks.
    pub fn sweep(&self, owner: Option<&str>, keep: &[String]) -> io::Result<()> {
        let mut result = Ok(());
        for entry in if_present(fs::read_dir(&self.dir))?.into_iter().flatten() {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let Some(_turn) = self.try_turn(&name) else { continue };
            let dir = self.dir.join(&name);
            let is_owned = || fs::read_to_string(dir.join(OWNER)).is_ok_and(|written| Some(&*written) == owner);
            if name.starts_with(TEMPORARY) || !keep.contains(&name) && is_owned() {
                result = result.and(remove_mirror(&dir));
            } else if is_mirror_name(&name) {
                let _ = fs::remove_dir(&dir);
            }
        }
        self.remove_if_empty();
        result
    }

    /// Whether each mirror has a complete copy of its generation. Those in use are left out. Blocks.
    pub fn look_up(&self, generations: BTreeMap<String, u64>) -> BTreeMap<String, bool> {
        let look = |(name, generation): (String, u64)| {
            let mirror = Mirror { dir: self.dir.join(&name), turn: Some(self.try_turn(&name)?), temporary_in: None };
            let is_unused = !mirror.install_journal().exists();
            Some((name, is_unused && agent_mirror::is_complete(&mirror.root(), generation).unwrap_or(false)))
        };
        generations.into_iter().filter(|(name, _)| is_mirror_name(name)).filter_map(look).collect()
    }

    /// The generation of each mirror's copy, or 0. It needs no turn, which a dead sender's pass may still have. Blocks.
    pub fn generations<'a>(&self, names: impl Iterator<Item = &'a String>) -> BTreeMap<String, u64> {
        names.filter(|name| is_mirror_name(name)).map(|name| (name.clone(), self.generation(name))).collect()
    }

    fn generation(&self, name: &str) -> u64 {
        let mirror = Mirror { dir: self.dir.join(name), turn: None, temporary_in: None };
        let held = agent_mirror::generation(&mirror.root()).ok().flatten();
        held.filter(|_| !mirror.install_journal().exists()).unwrap_or(0)
    }

    /// The generation of each volume in the standby copies of `owner`, by `MIRROR/VOLUME`. Blocks.
    pub fn standby_contents(&self, owner: &str) -> io::Result<BTreeMap<String, u64>> {
        let mut contents = BTreeMap::new();
        for entry in if_present(fs::read_dir(&self.dir))?.into_iter().flatten() {
            let mirror = Mirror { dir: entry?.path(), turn: None, temporary_in: None };
            let is_owned = || fs::read_to_string(mirror.dir.join(OWNER)).is_ok_and(|written| written == owner);
            if !mirror.name().starts_with("standby-") || !is_owned() {
                continue;
            }
            let Some(generation) = agent_mirror::generation(&mirror.root()).ok().flatten() else { continue };
            let is_used = mirror.install_journal().exists();
            for volume in if_present(fs::read_dir(agent_mirror::data_dir(&mirror.root())))?.into_iter().flatten() {
                let volume = volume?;
                // An install leaves an empty directory in the place of each volume that it has taken.
                if !is_used || fs::read_dir(volume.path()).is_ok_and(|mut files| files.next().is_some()) {
                    contents.insert(format!("{}/{}", mirror.name(), volume.file_name().display()), generation);
                }
            }
        }
        Ok(contents)
    }

    fn remove_if_empty(&self) {
        // While this is locked, no step begins to create its directory.
        let queues = self.lock_live_queues();
        if queues.is_empty() {
            let _ = self.dir.ancestors().take(2).try_for_each(fs::remove_dir);
        }
    }
}

impl Mirror {
    pub fn name(&self) -> String {
        self.dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub fn state(&self) -> PathBuf {
        self.dir.join("state")
    }

    pub fn root(&self) -> PathBuf {
        self.dir.join("copy/root")
    }

    pub fn restored(&self) -> PathBuf {
        self.dir.join("copy/restored")
    }

    /// Holds the generation.
    pub fn restored_mark(&self) -> PathBuf {
        self.dir.join("copy/restored.json")
    }

    /// Holds the generation.
    pub fn follower_mark(&self) -> PathBuf {
        self.dir.join("copy/follower.json")
    }

    pub fn promotion_mark(&self) -> PathBuf {
        self.dir.join("copy/promoted.json")
    }

    pub fn install_journal(&self) -> PathBuf {
        self.dir.join("copy/install.json")
    }

    /// Creates the directory, and records who writes to it.
    pub async fn claim(&self, owner: &str) -> Result<()> {
        let (dir, owner) = (self.dir.clone(), owner.to_owned());
        blocking(move || {
            if fs::read_to_string(dir.join(OWNER)).is_ok_and(|written| written == owner) {
                return Ok(());
            }
            create_dir(&dir)?;
            write_durably(&dir.join(OWNER), owner.as_bytes())?;
            dir.ancestors().skip(1).take(3).try_for_each(sync_dir)
        })
        .await
    }

    /// Leaves an empty `copy`.
    pub async fn clear(&self) -> Result<()> {
        let dir = self.dir.clone();
        blocking(move || {
            remove_copy(&dir)?;
            create_dir(&dir.join("copy"))?;
            sync_dir(&dir)
        })
        .await
    }

    /// Starts afresh unless the receiver can build on what is there.
    pub async fn prepare_to_receive(&self) -> Result<()> {
        let is_used = self.install_journal().try_exists()? || self.follower_mark().try_exists()?;
        if is_used || !self.root().try_exists()? { self.clear().await } else { Ok(()) }
    }

    pub async fn whole_copy(&self, at_least: u64) -> Result<WholeCopy> {
        if self.install_journal().try_exists()? {
            return Err(problem(
                "the data that was copied to this node has already been used by an earlier restore, move or \
                 promotion; repeat the operation",
            ));
        }
        if let Some(generation) = load(self.restored_mark()).await? {
            return WholeCopy { dir: self.restored(), generation }.at_least(at_least);
        }
        let root = self.root();
        if let Some(generation) = load(self.follower_mark()).await? {
            return WholeCopy { dir: agent_mirror::data_dir(&root), generation }.at_least(at_least);
        }
        let stamp = blocking(move || if root.try_exists()? { agent_mirror::settle(&root) } else { Ok(None) }).await?;
        let stamp =
            stamp.ok_or_else(|| problem("this node has no complete copy of the volume; repeat the operation"))?;
        if !stamp.is_consistent {
            return Err(problem(
                "the volume was copied to this node without pausing the containers, so the copy is inconsistent; \
                 repeat the operation",
            ));
        }
        WholeCopy { dir: agent_mirror::data_dir(&self.root()), generation: stamp.generation }.at_least(at_least)
    }
}

impl Drop for Mirror {
    fn drop(&mut self) {
        let Some(storage) = self.temporary_in.take() else { return };
        let (dir, turn) = (self.dir.clone(), self.turn.take());
        tokio::task::spawn_blocking(move || {
            remove_tree(&dir).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot remove a temporary copy of a volume, \
                    so it still takes up disk space")
            });
            drop(turn);
            storage.remove_if_empty();
        });
    }
}

impl WholeCopy {
    pub fn at_least(self, wanted: u64) -> Result<WholeCopy> {
        match self.generation {
            has if has >= wanted => Ok(self),
            has => Err(problem(format!(
                "this node's copy of the volume is too old (version {has} instead of {wanted}); repeat the operation"
            ))),
        }
    }
}

fn is_mirror_name(name: &str) -> bool {
    (1..=NAME_MAX_BYTES).contains(&name.len()) && name.bytes().all(|b| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

/// Accepts what Docker accepts as a volume's name. That is one path segment, and neither an option nor a pattern.
pub fn check_file_name(name: &str) -> Result<()> {
    let is_valid = name.len() <= NAME_MAX_BYTES
        && name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    is_valid
        .then_some(())
        .ok_or_else(|| problem(format!("`{name}` is not a valid name; use letters, digits and `_.-`")))
}

pub async fn load<T: DeserializeOwned + Send + 'static>(path: PathBuf) -> Result<Option<T>> {
    let read = |path: &Path| Ok(serde_json::from_slice(&fs::read(path)?)?);
    blocking(move || if_present(read(&path)).map_err(cannot("read", &path))).await
}

pub async fn save(path: PathBuf, value: &impl Serialize) -> Result<()> {
    let bytes = serde_json::to_vec(value).map_err(io::Error::from)?;
    blocking(move || write_durably(&path, &bytes)).await
}

pub fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let write = || {
        let dir = path.parent().unwrap_or(path);
        let mut file = tempfile::NamedTempFile::new_in(dir)?;
        file.write_all(bytes)?;
        file.as_file().sync_all()?;
        file.persist(path)?;
        sync_dir(dir)
    };
    write().map_err(cannot("write", path))
}

pub fn create_dir(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(cannot("create", dir))
}

pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// The owner goes last, so that the next sweep finishes an interrupted one.
fn remove_mirror(dir: &Path) -> io::Result<()> {
    remove_copy(dir)?;
    remove_tree(&dir.join("state"))?;
    remove_tree(dir)
}

fn remove_copy(dir: &Path) -> io::Result<()> {
    let trash = dir.join("trash");
    remove_tree(&trash)?;
    if if_present(fs::rename(dir.join("copy"), &trash))?.is_some() {
        sync_dir(dir)?;
    }
    remove_tree(&trash)
}

fn remove_tree(dir: &Path) -> io::Result<()> {
    agent_mirror::remove_tree(dir).map_err(cannot("remove", dir))
}

pub fn if_present<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub fn cannot(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {verb} {}: {error}", path.display()))
}
