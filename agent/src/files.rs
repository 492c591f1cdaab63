//! Writes the tasks' configs, secrets and resolv.conf to files that are bind-mounted into their containers.
//!
//! Secrets never touch a disk: they go to the tmpfs of `secret_memory`. Without it, tasks with secrets are
//! refused. Called before a container is created, and again before each start, because a reboot empties the tmpfs.

use async_trait::async_trait;
use futures_util::future::join_all;
use proto::assignment::Assignment;
use proto::digest::sha256_hex;
use proto::id::{BlobDigest, ProjectName, TaskId};
use proto::limits::BLOB_MAX_BYTES;
use proto::login::RegistryAccess;
use proto::spec::{BlobKind, ContainerSpec, FileMount};
use proto::variable::{VALUE_MAX_BYTES, fill, references};
use rustix::fs::{Gid, Uid};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::runtime::sealed::{SECRETS_DIR, SealedValues};
use crate::secret_memory::{self, SecretMemory};
use crate::task_paths::FILES_DIR;

const RESOLV_CONF: &str = "resolv.conf";
/// Sealed values that are fetched at once, so that their audit records share a write to the log.
const FETCHED_AT_ONCE: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    #[error("{kind} `{name}` cannot be fetched: {cause}")]
    Fetch {
        /// config or secret.
        kind: &'static str,
        name: String,
        cause: String,
    },
    /// The content does not match its digest.
    #[error("{kind} `{name}` arrived damaged; fetching it again")]
    Damaged {
        /// config or secret.
        kind: &'static str,
        name: String,
    },
    #[error("secret `{name}` cannot be written: mounting a tmpfs failed at {dir} ({cause}); run the agent as root")]
    NoTmpfs { name: String, dir: PathBuf, cause: String },
    #[error("secret `{name}` cannot be mounted: {why}")]
    NoRoom { name: String, why: String },
    #[error("cannot write {path}: {cause}")]
    Disk { path: PathBuf, cause: io::Error },
}

/// Fetches from the cluster what tasks need: configs, secrets, artifacts and logins.
#[async_trait]
pub trait BlobSource: Send + Sync + Debug + 'static {
    /// Returns the content with this digest, or an error message.
    async fn fetch(&self, digest: &BlobDigest) -> Result<Vec<u8>, String>;

    /// Returns once the artifact is in this node's store.
    async fn fetch_artifact(&self, _: &ProjectName, _id: &str) -> Result<(), String> {
        Err("no node has a copy".to_owned())
    }

    /// What this node may use to pull an image of the project. A public image needs nothing, and so no server.
    async fn registry_access(&self, _: &ProjectName, _image: &str) -> RegistryAccess {
        RegistryAccess::default()
    }
}

/// A task's files on this host.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct TaskFiles {
    /// Maps each path in the container to the path on the host.
    pub files: BTreeMap<String, PathBuf>,
    /// The task's own directory, which is removed when it has ended.
    pub dir: PathBuf,
    /// Host path of its resolv.conf.
    pub resolv_conf: PathBuf,
}

/// The files of this node's tasks.
#[derive(Debug)]
pub struct Files {
    plain: PathBuf,
    secret: PathBuf,
    no_tmpfs: Option<String>,
    memory: SecretMemory,
    source: Arc<dyn BlobSource>,
}

impl Files {
    /// Creates the directories for configs and secrets under `data_dir`, and mounts a tmpfs on the latter.
    pub fn open(data_dir: &Path, source: Arc<dyn BlobSource>) -> Result<Files, FilesError> {
        let (plain, secret) = (data_dir.join(FILES_DIR), data_dir.join(SECRETS_DIR));
        make_dir(&plain)?;
        make_dir(&secret)?;
        let no_tmpfs = secret_memory::mount(&secret).err().map(|e| e.to_string());
        if let Some(cause) = &no_tmpfs {
            tracing::warn!(cause, "cannot mount a tmpfs, so containers that use secrets cannot start on this node");
        }
        Ok(Files { memory: SecretMemory::open(&secret), plain, secret, no_tmpfs, source })
    }

    /// For tests: mounts no tmpfs, so that none is left behind.
    #[cfg(test)]
    pub(crate) fn without_tmpfs(data_dir: &Path, why: Option<String>, source: Arc<dyn BlobSource>) -> Files {
        let secret = data_dir.join(SECRETS_DIR);
        Files { plain: data_dir.join(FILES_DIR), memory: SecretMemory::open(&secret), secret, no_tmpfs: why, source }
    }

    /// Writes what is missing of a task's files.
    pub async fn ensure(&self, assignment: &Assignment, resolv_conf: &str) -> Result<TaskFiles, FilesError> {
        let mut placed = TaskFiles::default();
        for (index, file) in assignment.container.files.iter().enumerate() {
            let path = self.place(assignment, index, file).await?;
            placed.files.insert(file.target.clone(), path);
        }
        let dir = self.task_dir(assignment.task);
        make_dir(&dir)?;
        placed.resolv_conf = dir.join(RESOLV_CONF);
        if fs::read(&placed.resolv_conf).ok().as_deref() != Some(resolv_conf.as_bytes()) {
            write(&placed.resolv_conf, resolv_conf.as_bytes(), 0o444, None)?;
        }
        Ok(TaskFiles { dir, ..placed })
    }

    /// It is on disk, and is removed when the task has ended.
    pub fn task_dir(&self, task: TaskId) -> PathBuf {
        self.plain.join(task.to_string())
    }

    pub fn source(&self) -> &Arc<dyn BlobSource> {
        &self.source
    }

    /// Fetches those of `names` that are sealed variables of the container.
    pub async fn sealed_values(
        &self,
        container: &ContainerSpec,
        names: &BTreeSet<&str>,
    ) -> Result<SealedValues, FilesError> {
        let wanted = Vec::from_iter(container.sealed.iter().filter(|value| names.contains(value.name.as_str())));
        let (mut values, kind) = (SealedValues::default(), "variable");
        for some in wanted.chunks(FETCHED_AT_ONCE) {
            let fetches = Vec::from_iter(some.iter().map(|value| self.source.fetch(&value.digest)));
            for (content, value) in join_all(fetches).await.into_iter().zip(some) {
                let name = || value.name.clone();
                let content = content.map_err(|cause| FilesError::Fetch { kind, name: name(), cause })?;
                let text = String::from_utf8(content).ok().filter(|text| text.len() <= VALUE_MAX_BYTES);
                values.0.insert(name(), text.ok_or_else(|| FilesError::Damaged { kind, name: name() })?);
            }
        }
        Ok(values)
    }

    /// Fills the references to sealed variables in a file.
    async fn filled(
        &self,
        container: &ContainerSpec,
        file: &FileMount,
        content: Vec<u8>,
    ) -> Result<Vec<u8>, FilesError> {
        let mut text = match String::from_utf8(content) {
            Ok(text) => text,
            Err(binary) => return Ok(binary.into_bytes()),
        };
        let names = BTreeSet::from_iter(references(&text));
        let values = self.sealed_values(container, &names).await?;
        fill([&mut text], &values.0).map_err(|why| FilesError::NoRoom { name: file.name.clone(), why })?;
        Ok(text.into_bytes())
    }

    async fn place(&self, assignment: &Assignment, index: usize, file: &FileMount) -> Result<PathBuf, FilesError> {
        let task = assignment.task;
        let (root, kind) = match file.kind {
            BlobKind::Config => (&self.plain, "config"),
            BlobKind::Secret => (&self.secret, "secret"),
        };
        if let (BlobKind::Secret, Some(cause)) = (file.kind, &self.no_tmpfs) {
            return Err(FilesError::NoTmpfs {
                name: file.name.clone(),
                dir: self.secret.clone(),
                cause: cause.clone(),
            });
        }
        let dir = root.join(task.to_string());
        make_dir(&dir)?;
        let path = dir.join(index.to_string());
        if is_there(&path, file) {
            return Ok(path);
        }
        let name = || file.name.clone();
        let mut content =
            self.source.fetch(&file.digest).await.map_err(|cause| FilesError::Fetch { kind, name: name(), cause })?;
        if content.len() > BLOB_MAX_BYTES || !is_content_of(file, &content) {
            return Err(FilesError::Damaged { kind, name: name() });
        }
        if file.kind == BlobKind::Secret {
            content = self.filled(&assignment.container, file, content).await?;
            // That file is written last, and to disk.
            let is_new = !self.plain.join(task.to_string()).join(RESOLV_CONF).exists();
            let reserved = self.memory.reserve(&assignment.service.project, task, index, content.len(), is_new);
            reserved.map_err(|why| FilesError::NoRoom { name: name(), why })?;
        }
        write(&path, &content, file.mode, Some((file.uid, file.gid)))?;
        Ok(path)
    }

    /// Removes the files of tasks that are not in `alive`.
    pub fn retain(&self, alive: &BTreeSet<TaskId>) {
        self.memory.retain(alive);
        for root in [&self.plain, &self.secret] {
            let Ok(entries) = fs::read_dir(root) else { continue };
            for entry in entries.flatten() {
                let task = entry.file_name().to_str().and_then(|name| name.parse::<TaskId>().ok());
                if task.is_some_and(|task| !alive.contains(&task))
                    && let Err(cause) = fs::remove_dir_all(entry.path())
                {
                    tracing::warn!(path = %entry.path().display(), %cause, "cannot remove a finished task's files");
                }
            }
        }
    }
}

/// Unmounts the tmpfs and removes all task files under `data_dir`.
pub fn teardown(data_dir: &Path) -> Result<(), FilesError> {
    let (plain, secret) = (data_dir.join(FILES_DIR), data_dir.join(SECRETS_DIR));
    secret_memory::unmount(&secret).map_err(|cause| FilesError::Disk { path: secret.clone(), cause })?;
    for dir in [plain, secret] {
        match fs::remove_dir_all(&dir) {
            Err(cause) if cause.kind() != io::ErrorKind::NotFound => return Err(FilesError::Disk { path: dir, cause }),
            _ => {}
        }
    }
    Ok(())
}

fn make_dir(path: &Path) -> Result<(), FilesError> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
        .map_err(|cause| FilesError::Disk { path: path.to_owned(), cause })
}

fn is_there(path: &Path, file: &FileMount) -> bool {
    let right = |meta: fs::Metadata| {
        meta.uid() == file.uid && meta.gid() == file.gid && meta.permissions().mode() & 0o7777 == file.mode & 0o7777
    };
    fs::metadata(path).is_ok_and(right) && fs::read(path).is_ok_and(|content| is_content_of(file, &content))
}

/// Verifies a config against its SHA-256. A secret's digest is keyed, so that it reveals nothing, and only servers can
/// verify it. A secret's file is never partial, because it is renamed into place.
fn is_content_of(file: &FileMount, content: &[u8]) -> bool {
    match file.kind {
        BlobKind::Config => sha256_hex(content) == file.digest.0,
        BlobKind::Secret => true,
    }
}

fn write(path: &Path, content: &[u8], mode: u32, owner: Option<(u32, u32)>) -> Result<(), FilesError> {
    let beside = path.with_extension("new");
    let written = || -> io::Result<()> {
        let mut file = fs::OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&beside)?;
        file.write_all(content)?;
        if let Some((uid, gid)) = owner {
            rustix::fs::fchown(&file, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
        }
        file.set_permissions(fs::Permissions::from_mode(mode & 0o7777))?;
        // If Docker started the container before the file existed, it created a directory at this path.
        if path.is_dir() {
            fs::remove_dir(path)?;
        }
        fs::rename(&beside, path)
    };
    written().map_err(|cause| FilesError::Disk { path: path.to_owned(), cause })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::spec::ContainerSpec;

    #[derive(Debug)]
    struct One(&'static [u8]);

    #[async_trait]
    impl BlobSource for One {
        async fn fetch(&self, _: &BlobDigest) -> Result<Vec<u8>, String> {
            Ok(self.0.to_vec())
        }
    }

    fn with_file(kind: BlobKind, content: &[u8]) -> Assignment {
        let owner = fs::metadata("/proc/self").unwrap();
        let file = FileMount {
            kind,
            name: "greeting".into(),
            digest: BlobDigest(sha256_hex(content)),
            target: "/etc/greeting".into(),
            uid: owner.uid(),
            gid: owner.gid(),
            mode: 0o440,
        };
        let mut assignment = crate::engine::world::assignment(17, "web", 1, "app");
        assignment.container = Arc::new(ContainerSpec { files: vec![file], ..ContainerSpec::default() });
        assignment
    }

    fn files(dir: &Path, no_tmpfs: Option<String>, content: &'static [u8]) -> Files {
        Files::without_tmpfs(dir, no_tmpfs, Arc::new(One(content)))
    }

    #[tokio::test]
    async fn a_config_is_written_once_with_its_mode_and_goes_with_its_task() {
        let dir = tempfile::tempdir().unwrap();
        let assignment = with_file(BlobKind::Config, b"hello");
        let files = files(dir.path(), None, b"hello");
        let placed = files.ensure(&assignment, "nameserver 10.210.0.1\n").await.unwrap();
        let path = &placed.files["/etc/greeting"];
        assert_eq!(fs::read(path).unwrap(), b"hello");
        let meta = fs::metadata(path).unwrap();
        assert_eq!(meta.permissions().mode() & 0o777, 0o440);
        assert_eq!(fs::read_to_string(&placed.resolv_conf).unwrap(), "nameserver 10.210.0.1\n");
        files.ensure(&assignment, "nameserver 10.210.0.1\n").await.unwrap();
        assert_eq!(fs::metadata(path).unwrap().ino(), meta.ino(), "a file that is right is not touched");
        files.retain(&BTreeSet::from([TaskId(17)]));
        assert!(path.exists());
        files.retain(&BTreeSet::new());
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn secrets_fill_a_share_and_then_the_node_but_what_ran_before_starts_again() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(secret_memory::SIZE_FILE), (4 * 4096).to_string()).unwrap();
        let start = async |files: &Files, project: &str, task| {
            let mut assignment = with_file(BlobKind::Secret, b"key");
            (assignment.service.project, assignment.task) = (project.parse().unwrap(), TaskId(task));
            files.ensure(&assignment, "").await.err().map(|error| error.to_string()).unwrap_or_default()
        };
        let first = files(dir.path(), None, b"key");
        assert_eq!([start(&first, "a", 1).await, start(&first, "a", 2).await], ["", ""]);
        let restarted = files(dir.path(), None, b"key");
        assert!(start(&restarted, "a", 3).await.contains("project a has used up its 8 KiB"));
        assert_eq!([start(&restarted, "b", 4).await, start(&restarted, "b", 5).await], ["", ""]);
        assert!(start(&restarted, "c", 6).await.contains("16 KiB of memory for secrets are full"));
        restarted.retain(&[1, 2, 4].map(TaskId).into());
        assert_eq!(start(&restarted, "c", 6).await, "");
        fs::remove_dir_all(dir.path().join("secrets")).unwrap();
        let rebooted = files(dir.path(), None, b"key");
        for task in [7, 8, 1, 2] {
            assert_eq!(start(&rebooted, "a", task).await, "");
        }
    }

    #[test]
    fn secrets_are_removed_from_a_data_directory_that_is_in_memory() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        fs::create_dir_all(dir.path().join("secrets/t17")).unwrap();
        teardown(dir.path()).unwrap();
        assert!(!dir.path().join("secrets").exists());
    }

    #[tokio::test]
    async fn a_secret_without_a_memory_file_system_is_refused_and_never_written() {
        let dir = tempfile::tempdir().unwrap();
        let files = files(dir.path(), Some("not permitted".into()), b"hello");
        let error = files.ensure(&with_file(BlobKind::Secret, b"hello"), "").await.unwrap_err();
        assert!(error.to_string().contains("not permitted"), "{error}");
        assert!(!dir.path().join("secrets/t17").exists());
    }

    #[tokio::test]
    async fn other_content_than_asked_for_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let error = files(dir.path(), None, b"bye").ensure(&with_file(BlobKind::Config, b"hello"), "").await;
        assert!(matches!(error, Err(FilesError::Damaged { .. })));
    }
}
